"""LIBRARY CLIENT.CONF TOPIC: produces the topic's name, consumes it in the group of that name, and prints it."""

import logging
import os
import sys
from pathlib import Path

library, file, topic = sys.argv[1:]
conf = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())


def fail(error, _message=None):
    if error:
        print(error, file=sys.stderr, flush=True)
        os._exit(1)


def confluent(protocol="classic"):
    from confluent_kafka import Consumer, Producer

    producer = Producer({**conf, "error_cb": fail, "broker.address.family": "v4"})
    producer.produce(topic, topic, callback=fail)
    producer.flush()
    consumer = Consumer({**conf, "group.id": topic, "group.protocol": protocol, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll()
    fail(message.error())
    print(message.value().decode())
    consumer.close()


def share():
    """Produces until a record arrives, because the group starts at the end of the topic."""
    from confluent_kafka import Producer, ShareConsumer

    producer = Producer({**conf, "error_cb": fail, "broker.address.family": "v4"})
    consumer = ShareConsumer({**conf, "group.id": topic})
    consumer.subscribe([topic])
    while not (messages := list(consumer.poll(0.2))):
        producer.produce(topic, topic, callback=fail)
        producer.flush()
    for error in [messages[0].error(), *consumer.commit_sync().values()]:
        fail(error)
    print(messages[0].value().decode())
    consumer.close()


def kafka_python():
    from kafka import KafkaConsumer, KafkaProducer

    logging.basicConfig(level=logging.WARNING)
    renamed = {"sasl.username": "sasl_plain_username", "sasl.password": "sasl_plain_password", "ssl.ca.location": "ssl_cafile"}
    settings = {renamed.get(name, name.replace(".", "_")): value for name, value in conf.items()}
    KafkaProducer(**settings).send(topic, topic.encode()).get()
    consumer = KafkaConsumer(topic, **settings, group_id=topic, auto_offset_reset="earliest")
    print(next(consumer).value.decode())
    consumer.close()


{"confluent": confluent, "consumer": lambda: confluent("consumer"), "share": share, "kafka-python": kafka_python}[library]()
