"""A share consumer that runs until SIGTERM: ADDRESS GROUP TOPIC. See ../../share.py."""

import signal
import sys
import threading

from confluent_kafka import AcknowledgeType, ShareConsumer

address, group, topic = sys.argv[1:]
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

# With its default recovery strategy, librdkafka can hang when its only broker restarts.
consumer = ShareConsumer({"bootstrap.servers": address, "group.id": group, "share.acknowledgement.mode": "explicit", "metadata.recovery.strategy": "none"})
consumer.subscribe([topic])
while not stopping.is_set():
    for record in consumer.poll(0.1):
        value, delivery = record.value().decode(), record.delivery_count()
        print("record", value, delivery, flush=True)
        if value.startswith("retry") and delivery == 1:
            consumer.acknowledge(record, AcknowledgeType.RELEASE)
        else:
            consumer.acknowledge(record, AcknowledgeType.REJECT if value.startswith("bad") else AcknowledgeType.ACCEPT)
consumer.close()
