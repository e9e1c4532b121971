"""Copies `in` to `out` in transactions, aborts every third, and checks the copy: ADDRESS COUNT [PROTOCOL]. With a protocol it joins its group."""

import itertools
import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

COUNT = int(sys.argv[2])
# With its default strategy, librdkafka 2.16 can hang when its only broker restarts.
COMMON = {"bootstrap.servers": sys.argv[1], "metadata.recovery.strategy": "none", "reconnect.backoff.max.ms": 200}

MEMBER = {"group.protocol": sys.argv[3]} if sys.argv[3:] else {}

consumer = Consumer(COMMON | MEMBER | {"group.id": "copy", "enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
producer = Producer(COMMON | {"transactional.id": "copy"})
producer.init_transactions()


def poll():
    return [message for message in consumer.consume(20, 0.1) if not message.error()]


def copy(messages, commits):
    """Returns whether the transaction committed."""
    producer.begin_transaction()
    try:
        for message in messages:
            producer.produce("out", message.value(), message.value())
        producer.send_offsets_to_transaction([TopicPartition("in", 0, messages[-1].offset() + 1)], consumer.consumer_group_metadata())
        producer.flush()
        if commits:
            producer.commit_transaction()
            return True
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
    producer.abort_transaction()
    return False


def rewind():
    """Continues at the committed offset."""
    if MEMBER:
        (position,) = consumer.committed([TopicPartition("in", 0)])
        consumer.seek(TopicPartition("in", 0, max(position.offset, 0)))
    else:
        consumer.assign([TopicPartition("in", 0)])


if MEMBER:
    consumer.subscribe(["in"])
else:
    rewind()
for number, batch in enumerate(filter(None, iter(poll, None))):
    if not copy(batch, number % 3 != 2):
        rewind()
    elif batch[-1].offset() == COUNT - 1:
        break

consumer.close()
consumer = Consumer(COMMON | {"group.id": "check"})
consumer.assign([TopicPartition("out", 0, 0), TopicPartition("out", 1, 0)])
copied = itertools.islice(itertools.chain.from_iterable(iter(poll, None)), COUNT)
assert sorted(int(message.value()) for message in copied) == list(range(COUNT))
print("exact copy", flush=True)
