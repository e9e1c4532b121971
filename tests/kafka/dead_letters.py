"""Kafka's setup of dead letters for share groups, applied to Apache Kafka and to this broker. The letters are compared, headers included.

In each case, a worker rejects the job `bad`, and releases the job `retry` until it reaches the delivery limit.
"""

import json
import os
import tempfile

import broker
import cluster
import installs
from transactions import expect

KAFKA_SETTINGS = {
    "auto.create.topics.enable": "false",
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
}
PREFIX = "__dlq.errors."
OUR_MESSAGES = {
    "Offset rejected by client.": "rejected",
    "Offset delivery count exceeded the threshold.": "the delivery limit was reached",
}


def run():
    ours = broker.Broker(["--config", "auto.create.topics.enable=false"])
    with tempfile.TemporaryDirectory() as directory, cluster.Kafka(directory, KAFKA_SETTINGS) as kafka, ours:
        compare(letters(kafka.address), letters(ours.address))


def letters(address):
    """For each case, the partition, key, value and headers of its dead letters."""
    program = os.path.join(installs.HERE, "clients", "python", "dead_letters.py")
    return json.loads(installs.call([installs.python("confluent-kafka==2.16.2"), program, address], seconds=300))


def compare(kafkas, ours):
    for case in ("marked", "created", "named-first"):
        expect(len(kafkas[case]), 2, f"the number of Kafka's letters in the case {case}")
        expect(ours[case], [with_our_headers(letter) for letter in kafkas[case]], f"the letters in the case {case}")
    # By default, Kafka writes only the headers.
    expect([(letter["key"], letter["value"]) for letter in kafkas["uncopied"]], [(None, None)] * 2, "Kafka's letters without copies")
    copied = [{**with_our_headers(letter), "key": "key", "value": job} for letter, job in zip(kafkas["uncopied"], ("bad", "retry"), strict=True)]
    expect(ours["uncopied"], copied, "the letters without a setting for copies")
    expect(kafkas["unmarked"], [], "Kafka's letters in a topic without the mark")
    expect([letter["value"] for letter in ours["unmarked"]], ["bad", "retry"], "the letters in a topic without the mark")


def with_our_headers(letter):
    """This broker keeps the record's own headers, and words the reason differently."""
    headers = [[name, OUR_MESSAGES[value] if name == PREFIX + "message" else value] for name, value in letter["headers"]]
    return {**letter, "headers": [["own", "header"], *headers]}
