"""make.py BINARY: how `stopped` and `killed` were written, with the binary of f5c9d8a and confluent-kafka 2.16.2."""

import re
import signal
import subprocess
import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


def fill(address):
    create = "CREATE codecs retention.ms=-1 segment.bytes=4096 segment.index.bytes=1024"
    subprocess.run([sys.argv[1], "shell", "--connect", address, create], check=True)
    for codec in CODECS:
        producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "compression.type": codec, "linger.ms": 1000})
        producer.list_topics("codecs")
        for n in range(20):
            producer.produce("codecs", key=f"{codec} {n}", value=f"value {n} " * 10, headers={"n": str(n)}, partition=0)
            if n % 10 == 9:
                assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": address, "group.id": "kafka readers", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["codecs"])
    assert len(consumer.consume(42, 60)) == 42
    consumer.commit(offsets=[TopicPartition("codecs", 0, 42, "a note")], asynchronous=False)
    consumer.close()


for name, stop in [("stopped", signal.SIGTERM), ("killed", signal.SIGKILL)]:
    data = Path(__file__).parent / name
    command = [sys.argv[1], "--listen", "127.0.0.1:0", "--data-dir", data, "--config", "segment.index.bytes=1024"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
        try:
            fill(re.search(r"ready on ([^,]+)", broker.stdout.readline())[1])
        finally:
            broker.send_signal(stop)
    # Neither holds data.
    for file in ("LOCK", "spare"):
        (data / file).unlink()
