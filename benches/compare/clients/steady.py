"""steady.py ADDRESS TOPIC: a producer with default settings sends the time every 10 ms, and prints each result."""

import sys
import time

from confluent_kafka import KafkaError, Message, Producer


def report(error: KafkaError | None, message: Message) -> None:
    print(f"failed {error}" if error else f"sent {message.value().decode()}", flush=True)


producer = Producer({"bootstrap.servers": sys.argv[1]})
while True:
    producer.produce(sys.argv[2], str(time.time_ns() // 10**6), on_delivery=report)
    producer.poll(0)
    time.sleep(0.01)
