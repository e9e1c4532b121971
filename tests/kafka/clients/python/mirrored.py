"""confluent-kafka on either side of a mirror: ADDRESS ROLE TOPIC.

`write` produces committed and aborted transactions with every codec, and commits the group `midway` in the middle of each partition.
`unreplicated` creates a topic whose partition N is only on node N, with one record in each.
`history` writes a record of 2 MB with the broker's timestamp, and then lowers the topic's limit; `settings` prints what a finished copy must have.
`table` creates a compacted topic with the key `gone`, `tombstone` deletes that key, and `fill` writes another one.
`read_committed` and `read_uncommitted` print all records, and `midway` those that the group has not read.
"""

import pathlib
import sys

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

address, role, topic = sys.argv[1:]
connection = {"bootstrap.servers": address}
if address.startswith("file:"):
    lines = pathlib.Path(address.removeprefix("file:")).read_text(encoding="utf-8").splitlines()
    connection = dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
PARTITIONS = [TopicPartition(topic, number) for number in range(3)]
consumer = Consumer({
    **connection,
    "group.id": "midway" if role in ("write", "midway") else "none",
    "isolation.level": role if role.startswith("read_") else "read_committed",
    "enable.partition.eof": True,
    "enable.auto.commit": False,
    "auto.offset.reset": "earliest",
})


def write():
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        producer = Producer({**connection, "transactional.id": codec, "compression.type": codec, "batch.num.messages": 10})
        producer.list_topics(topic, 120)
        producer.init_transactions(120)
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            for n in range(1500):
                producer.produce(topic, f"{codec} {end.__name__} {n}" if n % 9 else None, str(n), n % 3, headers=[("n", str(n)), ("null", None)])
            producer.flush(120)
            end(120)
    consumer.commit(offsets=[TopicPartition(topic, number, 2400 + 150 * number) for number in range(3)], asynchronous=False)


def unreplicated():
    admin = AdminClient(connection)
    admin.create_topics([NewTopic(topic, 3, replica_assignment=[[0], [1], [2]], config={"min.insync.replicas": "1"})])[topic].result()
    producer = Producer({**connection, "enable.idempotence": True})
    for number in range(3):
        producer.produce(topic, str(number), partition=number)
    producer.flush(120)


def create(admin, config):
    if topic not in admin.list_topics(timeout=120).topics:
        admin.create_topics([NewTopic(topic, 3, config=config)])[topic].result()


def send(key, value):
    """Repeats a record that is too large, because a raised limit takes a moment to reach every node."""
    producer = Producer({**connection, "message.max.bytes": 5_000_000})
    errors = []
    while len(errors) < 1000:
        producer.produce(topic, value, key, 0, on_delivery=lambda error, _: errors.append(error))
        producer.flush(120)
        if errors[-1] is None or errors[-1].code() != KafkaError.MSG_SIZE_TOO_LARGE:
            break
    assert errors[-1] is None, errors[-1]


def history():
    admin = AdminClient(connection)
    create(admin, {"message.timestamp.type": "LogAppendTime", "segment.bytes": "4000000", "compression.type": "uncompressed"})

    def set_limit(value):
        entry = ConfigEntry("max.message.bytes", value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result()

    set_limit("3000000")
    send("large", "x" * 2_000_000)
    send("small", "y")
    set_limit("5000")
    while "max.message.bytes=5000" not in settings():
        pass


def settings():
    admin, resource = AdminClient(connection), ConfigResource("topic", topic)
    found = admin.describe_configs([resource])[resource].result()
    names = ("max.message.bytes", "segment.bytes", "compression.type", "message.timestamp.type", "message.timestamp.after.max.ms")
    return [f"{name}={found[name].value}" for name in names]


def table():
    create(AdminClient(connection), {"cleanup.policy": "compact", "segment.ms": "100", "delete.retention.ms": "100", "min.cleanable.dirty.ratio": "0"})
    send("gone", "1")


def read():
    consumer.assign(PARTITIONS)
    records, ended = [], set()
    while len(ended) < len(PARTITIONS):
        message = consumer.poll(120)
        assert message is not None, "no record and no end of a partition"
        if not message.error():
            records.append((message.partition(), message.timestamp()[1], message.key(), message.value(), message.headers()))
        elif message.error().name() == "_PARTITION_EOF":
            ended.add(message.partition())
    print(*sorted(records, key=lambda record: record[0]), sep="\n")


ROLES = {
    "write": write,
    "unreplicated": unreplicated,
    "history": history,
    "settings": lambda: print(*settings(), sep="\n"),
    "table": table,
    "tombstone": lambda: send("gone", None),
    "fill": lambda: send("stays", "1"),
}
ROLES.get(role, read)()
consumer.close()
