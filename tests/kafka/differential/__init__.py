"""Sends the same seeded requests to Apache Kafka and to this broker, and compares the responses.

A run is a series of episodes. Each creates its own topics, groups and producers, then sends random requests. The APIs and versions are those of our
ApiVersions response. SEED sets the seed, and ROUNDS how often each version is sent (5). A classic group has one member, so that no request waits.
"""

import os
import random
import re
import tempfile
import time

import broker
import cluster

from . import codec, compare, generate
from .known import KNOWN

STEPS = 15
KAFKA_SETTINGS = {
    "node.id": 0,
    "group.consumer.assignment.interval.ms": 0,
    "group.share.assignment.interval.ms": 0,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
}
READ_ONLY = re.compile(r".*Describe|List|Fetch|OffsetF|Find|ApiVersions|Elect|Sasl")
# Errors after which clients retry: a partition or a coordinator is loading, or a transaction is ending.
TRANSIENT = re.compile(r"ErrorCode': (6|14|15|16|19|51)\b")
SOFTWARE = {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1"}


def run():
    seed = int(os.environ.get("SEED") or random.randrange(1 << 32))
    print(f"differential: SEED={seed}", flush=True)
    with open(os.path.join(broker.ROOT, "docs", "kafka.md"), encoding="utf-8") as file:
        page = file.read()
    undocumented = [row for row in KNOWN if f"\n| {row} |" not in page]
    assert not undocumented, f"docs/kafka.md lacks the rows {undocumented}"
    ours = broker.Broker()
    with (
        tempfile.TemporaryDirectory() as directory,
        cluster.Kafka(directory, KAFKA_SETTINGS) as kafka,
        ours,
    ):

        def restart():
            kafka.stop()
            kafka.start()
            ours.kill()
            ours.restart()

        found = Comparison(kafka.address, ours.address, seed).run(
            int(os.environ.get("ROUNDS", "5")), restart
        )
    assert not found, (
        f"differences with SEED={seed}, as Kafka / mini-broker:\n" + "\n".join(found)
    )


class Side:
    """One broker, and the ids and epochs that it has assigned."""

    def __init__(self, address):
        self.connection = codec.Connection(address, 15)
        self.learned = {}
        self.topic_names = {}

    def call(self, api, version, request, attempts=20):
        request = generate.resolve(request, self.learned)
        for _ in range(attempts):
            response = self.connection.call(api, version, request)
            if not TRANSIENT.search(repr(response)):
                break
            time.sleep(0.1)
        if api.startswith("Sasl"):
            # The login is unfinished, so the connection serves nothing else.
            self.connection.close()
        self.learn(api, request, response)
        return response

    def learn(self, api, request, response):
        if compare.ERRORS[response.get("ErrorCode", 0)] in (
            "NONE",
            "MEMBER_ID_REQUIRED",
        ):
            owner = request.get("GroupId", request.get("TransactionalId"))
            for field in (
                "MemberId",
                "GenerationId",
                "MemberEpoch",
                "ProducerId",
                "ProducerEpoch",
            ):
                if response.get(field) not in (None, "", -1):
                    self.learned[
                        "Epoch" if field in ("GenerationId", "MemberEpoch") else field,
                        owner,
                    ] = response[field]
        for topic in response.get("Topics", []) if api == "CreateTopics" else []:
            if topic.get("TopicId", codec.NO_ID) != codec.NO_ID and not request.get(
                "validateOnly"
            ):
                self.learned["TopicId", topic["Name"]] = topic["TopicId"]
                self.topic_names[topic["TopicId"]] = topic["Name"]

    def settle(self):
        """Waits for what Kafka does after its response: applying metadata and writing transaction markers."""
        quorum = self.call(
            "DescribeQuorum",
            0,
            {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]},
        )
        last = quorum["Topics"][0]["Partitions"][0]["HighWatermark"] - 1
        ending = {"StateFilters": ["PrepareCommit", "PrepareAbort"]}
        for _ in range(3000):
            is_applied = (
                self.call("ApiVersions", 3, SOFTWARE)["FinalizedFeaturesEpoch"] >= last
            )
            is_settled = (
                is_applied
                and not self.call("ListTransactions", 0, ending)["TransactionStates"]
            )
            time.sleep(0.02)
            if is_settled:
                return
        raise AssertionError("Kafka did not finish its background work")

    def await_coordinators(self):
        self.connection.close()
        for kind in (0, 1):
            self.call(
                "FindCoordinator", 3, {"Key": "any", "KeyType": kind}, attempts=600
            )
        for api in ("ListGroups", "ListTransactions"):
            self.call(api, 0, {}, attempts=600)


class Comparison:
    """Drives both brokers, and keeps one example of each difference that is not in `KNOWN`."""

    def __init__(self, kafka, ours, seed):
        self.sides = self.kafka, self.ours = Side(kafka), Side(ours)
        self.random = random.Random(seed)
        self.found = {}
        self.prefix, self.history, self.sent = "", [], 0
        messages = {
            message["apiKey"]: message
            for message in codec.definitions().values()
            if message["type"] == "request"
        }
        self.versions = {}
        for api in self.ours.call("ApiVersions", 0, {})["ApiKeys"]:
            message, advertised = (
                messages[api["ApiKey"]],
                range(api["MinVersion"], api["MaxVersion"] + 1),
            )
            self.versions[message["name"].removesuffix("Request")] = [
                one for one in advertised if codec.within(message["validVersions"], one)
            ]

    def run(self, rounds, restart):
        deck = [
            (api, version)
            for api, versions in self.versions.items()
            for version in versions
        ] * rounds
        self.random.shuffle(deck)
        restarts = [len(deck) // 3, len(deck) * 2 // 3]
        for side in self.sides:
            side.await_coordinators()
        while deck:
            self.begin_episode()
            steps = (deck.pop() for _ in range(min(STEPS, len(deck))))
            # `all` stops when the states have diverged.
            if (
                all(self.send_random(*step) for step in steps)
                and restarts
                and len(deck) <= restarts[-1]
            ):
                restarts.pop()
                restart()
                self.check_restart()
            self.end_episode()
        print(
            f"differential: {self.sent} requests, {len(self.versions)} APIs, {2 - len(restarts)} restarts",
            flush=True,
        )
        return sorted(self.found.values())

    def begin_episode(self):
        self.prefix = f"episode{self.random.randrange(10**9)}-"
        for name, partitions, policy in (
            ("plain", 2, "delete"),
            ("compact", 1, "compact"),
        ):
            topic = {
                "Name": self.prefix + name,
                "NumPartitions": partitions,
                "ReplicationFactor": 1,
            }
            self.send(
                "CreateTopics",
                7,
                {
                    "Topics": [
                        {
                            **topic,
                            "Configs": [{"Name": "cleanup.policy", "Value": policy}],
                        }
                    ]
                },
            )
            self.send(
                "Produce",
                9,
                {
                    "Acks": -1,
                    "TimeoutMs": 30_000,
                    "TopicData": [
                        {**topic, "PartitionData": [{"Records": generate.Batch()}]}
                    ],
                },
            )
        for transaction in (None, self.prefix + "txn"):
            self.send(
                "InitProducerId",
                4,
                {"TransactionalId": transaction, "TransactionTimeoutMs": 600_000},
            )
        if self.random.random() < 0.6:
            self.begin_transaction()
        self.history = []
        usual = {
            "JoinGroup": 3,
            "SyncGroup": 3,
            "ConsumerGroupHeartbeat": 1,
            "ShareGroupHeartbeat": 1,
            "OffsetCommit": 9,
        }
        for api, version in usual.items():
            if api in self.versions and self.random.random() < 0.8:
                self.send_random(api, version, odd=0)

    def begin_transaction(self):
        name, topic = self.prefix + "txn", self.prefix + "plain"
        data = {
            "Name": topic,
            "PartitionData": [
                {"Records": generate.Batch(name, sequence=0, attributes=16)}
            ],
        }
        # From version 12, Produce adds the partition itself.
        version = self.random.choice([11, 12])
        if version < 12:
            request = generate.Generator(
                self.random, self.prefix, "AddPartitionsToTxn", 3, odd=0
            ).request()
            self.send(
                "AddPartitionsToTxn",
                3,
                {**request, "V3AndBelowTopics": [{"Name": topic, "Partitions": [0]}]},
            )
        self.send(
            "Produce",
            version,
            {
                "TransactionalId": name,
                "Acks": -1,
                "TimeoutMs": 30_000,
                "TopicData": [data],
            },
        )

    def check_restart(self):
        self.history.append("restart")
        for side in self.sides:
            side.await_coordinators()
        for api in [*filter(READ_ONLY.match, self.versions)] * 3 + [
            "Heartbeat",
            "EndTxn",
            "ConsumerGroupHeartbeat",
        ]:
            self.send_random(api, self.versions[api][-1], odd=0)

    def end_episode(self):
        unset = [
            {"Name": name, "ConfigOperation": 1}
            for name in ("log.retention.bytes", "colour")
        ]
        for side in self.sides:
            topics = [
                topic["Name"]
                for topic in side.call("Metadata", 1, {"Topics": None})["Topics"]
            ]
            side.call(
                "DeleteTopics",
                5,
                {
                    "TopicNames": [
                        name for name in topics if name.startswith(self.prefix)
                    ],
                    "TimeoutMs": 30_000,
                },
            )
            for config in unset:
                side.call(
                    "IncrementalAlterConfigs",
                    1,
                    {
                        "Resources": [
                            {
                                "ResourceType": 4,
                                "ResourceName": name,
                                "Configs": [config],
                            }
                            for name in ("", "0")
                        ]
                    },
                )

    def send_random(self, api, version, odd=generate.ODD):
        return self.send(
            api,
            version,
            generate.Generator(self.random, self.prefix, api, version, odd).request(),
        )

    def send(self, api, version, request):
        """Compares the responses to a request. Returns whether both brokers still have the same state."""
        responses = [
            compare.normalize(
                side.call(api, version, request), self.prefix, side.topic_names
            )
            for side in self.sides
        ]
        self.sent += 1
        step = f"{api} {version} {request}".replace(self.prefix, "")[:700]
        lines = list(compare.differences(*responses, api))
        for line in lines:
            if not any(
                re.match(pattern, " <- ".join([line, step, *self.history]))
                for patterns in KNOWN.values()
                for pattern in patterns
            ):
                example = [
                    line,
                    f"request: {step}",
                    *(f"earlier: {earlier}" for earlier in reversed(self.history)),
                ]
                self.found.setdefault(
                    re.sub(r"\[.*?\]|-?\d+", "", line)[:150], "\n    ".join(example)
                )
        if READ_ONLY.match(api):
            return True
        self.history.append(step)
        self.kafka.settle()
        return not any(
            re.search(r"Connection|\bNONE\b|Offset:|Epoch:|^Produce|^Txn|^Join", line)
            for line in lines
        )
