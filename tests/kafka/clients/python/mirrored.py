"""confluent-kafka on either side of a mirror: ADDRESS ROLE TOPIC.

`write` produces committed and aborted transactions with every codec, and commits the group `midway` in the middle of each partition.
`unreplicated` creates a topic whose partition N is only on node N, with one record in each.
`read_committed` and `read_uncommitted` print all records, and `midway` those that the group has not read.
"""

import pathlib
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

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


def read():
    consumer.assign(PARTITIONS)
    records, ended = [], set()
    while len(ended) < len(PARTITIONS):
        message = consumer.poll(120)
        assert message is not None, "no record and no end of a partition"
        if not message.error():
            records.append((message.partition(), message.timestamp(), message.key(), message.value(), message.headers()))
        elif message.error().name() == "_PARTITION_EOF":
            ended.add(message.partition())
    print(*sorted(records, key=lambda record: record[0]), sep="\n")


if role == "write":
    write()
elif role == "unreplicated":
    unreplicated()
else:
    read()
consumer.close()
