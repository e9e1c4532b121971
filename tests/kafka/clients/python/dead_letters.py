"""Sets up dead letters in several ways, lets two jobs fail in each, and prints the letters as JSON: ADDRESS. See ../../dead_letters.py."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_BEGINNING, AcknowledgeType, Consumer, KafkaError, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

SERVERS = {"bootstrap.servers": sys.argv[1]}
MARK = {"errors.deadletterqueue.group.enable": "true"}
COPY = {"errors.deadletterqueue.copy.record.enable": "true"}
# The settings of the dead-letter topic, or None if the broker has to create it, and those of the group.
CASES = {"marked": (MARK, COPY), "created": (None, COPY), "uncopied": (MARK, {}), "named-first": (MARK, COPY), "unmarked": ({}, COPY)}

admin = AdminClient(SERVERS)


def wait(futures):
    return [future.result() for future in futures.values()]


def alter(kind, name, settings):
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    wait(admin.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=entries)]))


def fail_jobs(case):
    """Partition 2 of the source maps to partition 0 of a dead-letter topic with two."""
    producer = Producer(SERVERS)
    for job in ("bad", "retry"):
        producer.produce(case, job, "key", partition=2, headers={"own": "header"})
    producer.flush()
    worker = ShareConsumer({**SERVERS, "group.id": case, "share.acknowledgement.mode": "explicit"})
    worker.subscribe([case])
    left = 3
    while left:
        for record in worker.poll(0.1):
            worker.acknowledge(record, AcknowledgeType.REJECT if record.value() == b"bad" else AcknowledgeType.RELEASE)
            left -= 1
        worker.commit_sync()
    worker.close()


def read(topic, count):
    """Reads the topic to its end, after it has `count` records."""
    while admin.list_topics().topics.get(topic) is None:
        time.sleep(0.1)
    reader = Consumer({**SERVERS, "group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True})
    unread = set(reader.list_topics(topic).topics[topic].partitions)
    reader.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unread])
    found = []
    while unread or len(found) < count:
        if (record := reader.poll(0.1)) is None:
            continue
        if record.error():
            assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
            unread.discard(record.partition())
            continue
        key, value = (part and part.decode() for part in (record.key(), record.value()))
        headers = [[name, text.decode()] for name, text in record.headers()]
        found.append({"partition": record.partition(), "key": key, "value": value, "headers": headers})
    reader.close()
    return sorted(found, key=lambda letter: dict(letter["headers"])["__dlq.errors.offset"])


(node,) = admin.list_topics().brokers
alter(ResourceType.BROKER, str(node), {"errors.deadletterqueue.auto.create.topics.enable": "true", "errors.deadletterqueue.topic.name.prefix": "dead."})
for case, (of_topic, of_group) in CASES.items():
    topics = [NewTopic(case, 3)] + ([] if of_topic is None else [NewTopic(f"dead.{case}", 2, config=of_topic)])
    if case != "named-first":
        wait(admin.create_topics(topics))
    limits = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "2"}
    alter(ResourceType.GROUP, case, {"errors.deadletterqueue.topic.name": f"dead.{case}", **limits, **of_group})
    if case == "named-first":
        wait(admin.create_topics(topics, validate_only=True))
        wait(admin.create_topics(topics))
with ThreadPoolExecutor(len(CASES)) as pool:
    list(pool.map(fail_jobs, CASES))
# The last case may have no letters. Its jobs failed together with those whose letters are awaited before it.
print(json.dumps({case: read(f"dead.{case}", 0 if case == "unmarked" else 2) for case in CASES}))
