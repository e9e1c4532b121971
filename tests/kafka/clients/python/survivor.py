"""survivor.py ADDRESS LIBRARY: the application of tests/backup/survivors.py."""

import asyncio
import contextlib
import itertools
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

ADDRESS, NAME = sys.argv[1:]
ORDERS, DEBITS, CREDITS, AUDIT, BILLING = (f"{NAME}-{part}" for part in ("orders", "debits", "credits", "audit", "billing"))
COPIES, COPIER = f"{NAME}-copies", f"{NAME}-copier"
SETTINGS = {"bootstrap_servers": ADDRESS, "client_id": NAME}
PAUSE = 0.3


def report(event, value):
    os.write(1, f"{event} {value}\n".encode())


def exit_after(failure):
    threading.__excepthook__(failure)
    os._exit(1)


def run_threads(*loops):
    threading.excepthook = exit_after
    threads = [threading.Thread(target=loop) for loop in loops]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def librdkafka():
    from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

    settings = {"bootstrap.servers": ADDRESS, "client.id": NAME, "reconnect.backoff.max.ms": 1000}

    def send(producer, topic, number):
        results = []
        producer.produce(topic, str(number), on_delivery=lambda *result: results.extend(result))
        producer.flush()
        error, record = results
        if error:
            raise KafkaException(error)
        time.sleep(PAUSE)
        return record.offset()

    def order():
        producer = Producer(settings | {"enable.idempotence": True})
        for number in itertools.count():
            send(producer, ORDERS, number)
            report("sent", number)

    def audit():
        consumer = Consumer(settings | {"group.id": AUDIT})
        consumer.subscribe([ORDERS])
        while True:
            if (record := consumer.poll(1)) is not None and not record.error():
                report("read", record.value().decode())

    def transfer():
        numbers, group = itertools.count(), Consumer(settings | {"group.id": BILLING})
        while True:
            producer = Producer(settings | {"transactional.id": BILLING})
            try:
                producer.init_transactions()
                for number in numbers:
                    producer.begin_transaction()
                    offset = send(producer, DEBITS, number)
                    send(producer, CREDITS, number)
                    producer.send_offsets_to_transaction([TopicPartition(DEBITS, 0, offset + 1)], group.consumer_group_metadata())
                    producer.commit_transaction()
                    report("committed", number)
            except KafkaException as error:
                report("recreated", error.args[0].name())

    def copy():
        consumer = Consumer(settings | {"group.id": COPIER, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        consumer.subscribe([ORDERS])
        while True:
            producer = Producer(settings | {"transactional.id": COPIER})
            with contextlib.suppress(KafkaException):
                producer.init_transactions()
                for partition in consumer.committed(consumer.assignment()):
                    consumer.seek(TopicPartition(ORDERS, 0, max(partition.offset, 0)))
                while True:
                    if (record := consumer.poll(1)) is not None and not record.error():
                        member = consumer.consumer_group_metadata()
                        producer.begin_transaction()
                        producer.produce(COPIES, record.value())
                        producer.send_offsets_to_transaction([TopicPartition(ORDERS, 0, record.offset() + 1)], member)
                        producer.commit_transaction()

    run_threads(order, audit, transfer, copy)


def kafka_python():
    from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
    from kafka.errors import KafkaConnectionError, KafkaError

    settings = SETTINGS | {"reconnect_backoff_max_ms": 1000}

    def send(producer, topic, number):
        offset = producer.send(topic, b"%d" % number).get().offset
        time.sleep(PAUSE)
        return offset

    def order():
        producer = KafkaProducer(**settings, enable_idempotence=True)
        for number in itertools.count():
            send(producer, ORDERS, number)
            report("sent", number)

    def audit():
        consumer = KafkaConsumer(ORDERS, **settings, group_id=AUDIT)
        while True:
            try:
                for record in itertools.chain(*consumer.poll(1000).values()):
                    report("read", record.value.decode())
            except KafkaConnectionError:
                time.sleep(PAUSE)

    def transact(producer, number):
        producer.begin_transaction()
        offset = send(producer, DEBITS, number)
        send(producer, CREDITS, number)
        producer.send_offsets_to_transaction({TopicPartition(DEBITS, 0): OffsetAndMetadata(offset + 1, "", -1)}, BILLING)
        producer.commit_transaction()

    def transfer():
        numbers = itertools.count()
        while True:
            # If a connection is refused, this library drops its request to the coordinator, and then waits for the response.
            worker, producer = ThreadPoolExecutor(1), None
            try:
                producer = KafkaProducer(**settings, transactional_id=BILLING)
                worker.submit(producer.init_transactions).result(timeout=10)
                for number in numbers:
                    worker.submit(transact, producer, number).result(timeout=10)
                    report("committed", number)
            except (KafkaError, TimeoutError) as error:
                report("recreated", type(error).__name__)
                if producer:
                    with contextlib.suppress(KafkaError):
                        producer.close(timeout=0)

    run_threads(order, audit, transfer)


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
    from aiokafka.errors import KafkaError

    async def send(producer, topic, number):
        record = await producer.send_and_wait(topic, b"%d" % number)
        await asyncio.sleep(PAUSE)
        return record.offset

    async def order():
        async with AIOKafkaProducer(**SETTINGS, enable_idempotence=True) as producer:
            for number in itertools.count():
                await send(producer, ORDERS, number)
                report("sent", number)

    async def audit():
        async with AIOKafkaConsumer(ORDERS, **SETTINGS, group_id=AUDIT) as consumer:
            async for record in consumer:
                report("read", record.value.decode())

    async def transfer():
        numbers = itertools.count()
        while True:
            try:
                async with AIOKafkaProducer(**SETTINGS, transactional_id=BILLING) as producer:
                    for number in numbers:
                        await producer.begin_transaction()
                        offset = await send(producer, DEBITS, number)
                        await send(producer, CREDITS, number)
                        await producer.send_offsets_to_transaction({TopicPartition(DEBITS, 0): offset + 1}, BILLING)
                        await producer.commit_transaction()
                        report("committed", number)
            except KafkaError as error:
                report("recreated", type(error).__name__)
                await asyncio.sleep(PAUSE)

    async def copy(number):
        """Its commits name no member, and its consumer and producer have different client ids."""
        async with AIOKafkaConsumer(ORDERS, **SETTINGS, group_id=COPIER, enable_auto_commit=False, auto_offset_reset="earliest") as consumer:
            while True:
                with contextlib.suppress(KafkaError):
                    async with AIOKafkaProducer(bootstrap_servers=ADDRESS, transactional_id=f"{COPIER}-{number}") as producer:
                        for partition in consumer.assignment():
                            consumer.seek(partition, await consumer.committed(partition) or 0)
                        while True:
                            for partition, records in (await consumer.getmany(timeout_ms=1000, max_records=20)).items():
                                await producer.begin_transaction()
                                for record in records:
                                    await producer.send(COPIES, record.value)
                                await producer.send_offsets_to_transaction({partition: records[-1].offset + 1}, COPIER)
                                await producer.commit_transaction()
                await asyncio.sleep(PAUSE)

    await asyncio.gather(order(), audit(), transfer(), copy(1), copy(2))


{"librdkafka": librdkafka, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aiokafka())}[NAME]()
