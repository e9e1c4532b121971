"""A group member that reports its events until SIGTERM: ADDRESS PROTOCOL TOPIC. See ../../groups.py."""

import signal
import sys
import threading

from confluent_kafka import Consumer

address, protocol, topic = sys.argv[1:]
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())


def report(event):
    def callback(_consumer, partitions):
        for partition in partitions:
            print(event, partition.partition, flush=True)

    return callback


consumer = Consumer({
    "bootstrap.servers": address,
    "group.id": topic,
    "group.protocol": protocol,
    "auto.offset.reset": "earliest",
    "auto.commit.interval.ms": 200,
    # Otherwise librdkafka can hang when its only broker restarts.
    "metadata.recovery.strategy": "none",
})
# With the consumer protocol, the broker evaluates this regex.
consumer.subscribe([f"^{topic}"], on_assign=report("assigned"), on_revoke=report("revoked"), on_lost=report("lost"))
while not stopping.is_set():
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        print("record", record.value().decode(), flush=True)
consumer.close()
