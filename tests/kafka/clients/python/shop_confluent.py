"""The shop's applications with confluent-kafka: ADDRESS ROLE [ARGUMENT...].

A role changes only the settings that it cannot work without. It prints a line for each record
that it has handled, and closes its client at SIGTERM.
"""

import contextlib
import itertools
import json
import signal
import sys
import threading
import time
import uuid
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from confluent_kafka.serialization import MessageField, SerializationContext

ADDRESS, ROLE, *ARGUMENTS = sys.argv[1:]
CONNECTION = {"bootstrap.servers": ADDRESS}
FROM_START = {"auto.offset.reset": "earliest"}
NO_AUTO_COMMIT = {"enable.auto.commit": False}
STOPPING = threading.Event()
CUSTOMERS = 97


def ticks() -> Iterator[int]:
    """Counts seconds until SIGTERM."""
    for tick in itertools.count():
        if STOPPING.is_set():
            return
        yield tick
        time.sleep(1)


def report(record: Message) -> None:
    print("handled", record.partition(), record.offset(), flush=True)


def check_delivery(error: KafkaError | None, record: Message) -> None:
    if error:
        raise KafkaException(error)
    report(record)


@contextlib.contextmanager
def producing() -> Iterator[Producer]:
    producer = Producer({**CONNECTION, "on_delivery": check_delivery})
    yield producer
    producer.flush()


@contextlib.contextmanager
def consuming(group: str, topic: str, settings: dict) -> Iterator[Consumer]:
    with contextlib.closing(Consumer({**CONNECTION, "group.id": group, **settings})) as consumer:
        consumer.subscribe([topic])
        yield consumer


def records(consumer: Consumer) -> Iterator[Message]:
    while not STOPPING.is_set():
        record = consumer.poll(1)
        if record is None:
            continue
        if record.error():
            raise KafkaException(record.error())
        yield record


def event(topic: str, number: int) -> tuple[str | None, str]:
    """The key and value of a topic's nth record."""
    key = None if topic == "page-views" else f"id-{number % CUSTOMERS}"
    if topic == "searches":
        return key, f"colour-{number % 7} article-{number % 23}"
    return key, json.dumps({"event": str(uuid.uuid4()), "number": number})


def storefront(rates: str) -> None:
    """Writes to each topic at its rate, in records per second."""
    with producing() as producer:
        for tick in ticks():
            for topic, rate in json.loads(rates).items():
                for number in range(int(tick * rate), int((tick + 1) * rate)):
                    key, value = event(topic, number)
                    producer.produce(topic, value, key)
            producer.poll(0)


def send(topic: str, first: str, last: str) -> None:
    """Relays rows of an outbox table, and exits. A row always gives the same key and value."""
    with producing() as producer:
        for row in range(int(first), int(last) + 1):
            producer.produce(topic, json.dumps({"row": row}), f"id-{row % CUSTOMERS}")


def accounts(topic: str, *fields: str) -> None:
    """Writes Avro records with these required fields."""
    # These imports are slow, and no other role needs them.
    from confluent_kafka.schema_registry import SchemaRegistryClient
    from confluent_kafka.schema_registry.avro import AvroSerializer

    schema = {
        "type": "record",
        "name": "Customer",
        "fields": [{"name": name, "type": "string"} for name in fields],
    }
    registry = SchemaRegistryClient({"url": f"http://{ADDRESS}"})
    serialize = AvroSerializer(registry, json.dumps(schema))
    context = SerializationContext(topic, MessageField.VALUE)
    with producing() as producer:
        for tick in ticks():
            value = serialize({name: f"{name}-{tick}" for name in fields}, context)
            producer.produce(topic, value, f"id-{tick}")
            producer.poll(0)


def forward(group: str, source: str, sink: str, seconds_per_record: str = "0") -> None:
    with consuming(group, source, {}) as consumer, producing() as producer:
        for record in records(consumer):
            time.sleep(float(seconds_per_record))
            producer.produce(sink, record.value(), record.key())
            producer.poll(0)


def follow(group: str, topic: str) -> None:
    with consuming(group, topic, {}) as consumer:
        for record in records(consumer):
            report(record)


def cache(group: str, topic: str) -> None:
    """Never commits, because it needs the whole topic at each start."""
    with consuming(group, topic, FROM_START | NO_AUTO_COMMIT) as consumer:
        for record in records(consumer):
            report(record)


def ledger(group: str, topic: str) -> None:
    """Commits each record, except the one that it is handling at SIGTERM."""
    interrupted = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: interrupted.set())
    with consuming(group, topic, NO_AUTO_COMMIT) as consumer:
        for record in records(consumer):
            report(record)
            if interrupted.is_set():
                return
            consumer.commit(record, asynchronous=False)


def drain(group: str, topic: str) -> None:
    """Reads up to the end of each partition, and exits."""
    finished = set()
    with consuming(group, topic, FROM_START | {"enable.partition.eof": True}) as consumer:
        while not finished or len(finished) < len(consumer.assignment()):
            record = consumer.poll()
            if not record.error():
                report(record)
            elif record.error().code() == KafkaError._PARTITION_EOF:
                finished.add(record.partition())
            else:
                raise KafkaException(record.error())


ROLES = [storefront, send, accounts, forward, follow, cache, ledger, drain]

signal.signal(signal.SIGTERM, lambda *_: STOPPING.set())
{role.__name__: role for role in ROLES}[ROLE](*ARGUMENTS)
