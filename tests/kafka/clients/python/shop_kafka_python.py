"""A consumer of the shop with kafka-python: ADDRESS TOPIC [GROUP].

Without a group it is a cache, which reads the whole topic at each start.
"""

import signal
import sys
import threading

from kafka import KafkaConsumer


def main(address: str, topic: str, group: str | None = None) -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    settings = {"group_id": group} if group else {"auto_offset_reset": "earliest"}
    consumer = KafkaConsumer(topic, bootstrap_servers=address, **settings)
    while not stopping.is_set():
        for records in consumer.poll(timeout_ms=1000).values():
            for record in records:
                print("handled", record.partition, record.offset, flush=True)
    consumer.close()


main(*sys.argv[1:])
