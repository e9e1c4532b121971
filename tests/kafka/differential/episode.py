"""A short sequence of requests on topics, groups and producers of its own.

After each request that may change something, the state of both brokers is compared too. A difference is thus attributed to the request that caused it,
and the episode ends before it has consequences.
"""

import re
import time
from dataclasses import dataclass

from . import compare, generate
from .known import HARMLESS, KNOWN

READ_ONLY = re.compile(r".*Describe|List|Fetch|OffsetF|Find|ApiVersions|Elect|Sasl")
# Differences between responses that imply different states.
DIVERGED = re.compile(r"Connection|\bNONE\b|Offset:|Epoch:|^Produce|^Txn|^Join|^Share(Fetch|Ack)")


@dataclass
class Difference:
    line: str
    request: str
    history: list

    def is_intended(self):
        return any(known.matches(self) for row in KNOWN.values() for known in row)

    def __str__(self):
        return "\n    ".join([self.line, f"request: {self.request}", *(f"earlier: {step}" for step in reversed(self.history))])


class Episode:
    def __init__(self, sides, versions, random):
        self.sides, self.versions, self.random = sides, versions, random
        self.prefix = f"episode{random.randrange(10**9)}-"
        self.history, self.differences, self.sent = [], [], []
        self.has_diverged = False

    def prepare(self, focus):
        """Creates topics with records, and the state that the APIs of `focus` need. Other state is left to chance."""
        for name, partitions, policy in (("plain", 2, "delete"), ("compact", 1, "compact")):
            topic = {"Name": self.prefix + name, "NumPartitions": partitions, "ReplicationFactor": 1}
            self.exchange("CreateTopics", 7, {"Topics": [{**topic, "Configs": [{"Name": "cleanup.policy", "Value": policy}]}]})
            self.exchange("Produce", 9, self.produce_request(name, generate.Batch()))
        for transaction in (None, self.prefix + "txn"):
            self.exchange("InitProducerId", 4, {"TransactionalId": transaction, "TransactionTimeoutMs": 600_000})
        if "ShareFetch" in focus:
            configs = [{"Name": "share.auto.offset.reset", "Value": "earliest"}]
            self.exchange("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": 32, "ResourceName": self.prefix + "share", "Configs": configs}]})
        self.history.clear()
        if self.random.random() < 0.5:
            self.begin_transaction()
        for api, version in {"JoinGroup": 3, "SyncGroup": 3, "ConsumerGroupHeartbeat": 1, "OffsetCommit": 9}.items():
            if self.random.random() < (0.9 if api in focus else 0.5):
                self.send_random(api, version, odd=0)
        if "ShareFetch" in focus and not self.has_diverged:
            self.join_share_group(stays="ShareGroupHeartbeat" not in focus or self.random.random() < 0.5)

    def join_share_group(self, stays):
        """Joins, and acquires the first records. Offsets can be altered only after the member has left."""
        member = {"GroupId": self.prefix + "share", "MemberId": generate.SHARE_MEMBER}
        names = [self.prefix + "plain", self.prefix + "compact"]
        self.exchange("ShareGroupHeartbeat", 1, {**member, "SubscribedTopicNames": names})
        for epoch, name in enumerate(names):
            topic = {"TopicId": generate.Assigned(("TopicId", name), None), "Partitions": [{}]}
            limits = {"MaxWaitMs": 5000, "MinBytes": 1, "MaxRecords": 100, "BatchSize": 100}
            self.exchange("ShareFetch", 1, {**member, **limits, "ShareSessionEpoch": epoch, "Topics": [topic]})
        if not stays:
            self.exchange("ShareAcknowledge", 1, {**member, "ShareSessionEpoch": -1})
            self.exchange("ShareGroupHeartbeat", 1, {**member, "MemberEpoch": -1})

    def produce_request(self, topic, batch):
        data = {"Name": self.prefix + topic, "PartitionData": [{"Records": batch}]}
        return {"TransactionalId": batch.producer, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [data]}

    def begin_transaction(self):
        # From version 12, Produce adds the partition itself.
        version = self.random.choice([11, 12])
        if version < 12:
            request = generate.Generator(self.random, self.prefix, "AddPartitionsToTxn", 3, odd=0).request()
            self.exchange("AddPartitionsToTxn", 3, {**request, "V3AndBelowTopics": [{"Name": self.prefix + "plain", "Partitions": [0]}]})
        self.exchange("Produce", version, self.produce_request("plain", generate.Batch(self.prefix + "txn", sequence=0, attributes=16)))

    def check_restart(self):
        self.history.append("restart")
        for side in self.sides:
            side.await_coordinators()
        self.compare_states()
        for api in [*filter(READ_ONLY.match, self.versions)] * 3 + ["Heartbeat", "ConsumerGroupHeartbeat", "EndTxn"]:
            self.send_random(api, self.versions[api][-1], odd=0)

    def send_random(self, api, version, odd=generate.ODD):
        if self.has_diverged:
            return
        self.exchange(api, version, generate.Generator(self.random, self.prefix, api, version, odd).request())
        if not self.has_diverged and not READ_ONLY.match(api):
            self.compare_states()

    def exchange(self, api, version, request):
        kafka, ours = self.responses(api, version, request)
        errors = sorted(set(re.findall(r"(?:ErrorCode|Connection)': '(\w+)", repr(kafka))) - {"NONE"})
        step = f"{api} {version} {generate.describe(request)} -> {' '.join(errors) or 'NONE'}".replace(self.prefix, "")
        lines = list(compare.differences(kafka, ours, api))
        self.sent.append((api, version, not errors))
        self.differences += [Difference(line, step, self.history.copy()) for line in lines]
        if not READ_ONLY.match(api):
            self.history.append(step)
            self.sides[0].settle()
            self.has_diverged |= any(DIVERGED.search(line) and not HARMLESS.fullmatch(line) for line in lines)

    def responses(self, api, version, request):
        for side in self.sides:
            response = side.call(api, version, request)
            if api == "ShareGroupHeartbeat" and response.get("MemberEpoch", 0) > 0:
                response = side.await_share_assignment(request, response)
            yield compare.normalize(response, self.prefix, side.topic_names)

    def compare_states(self):
        """The lines of these differences start with `then`."""
        for api, request in self.state_requests().items():
            # Kafka's coordinators learn of a change after its broker, and no request shows when.
            for pause in (0, 0.02, 0.1, 0.5):
                time.sleep(pause)
                # Version 3 of ListOffsets has no leader epoch, which differs after a restart.
                version = 3 if api == "ListOffsets" else min(9, self.versions[api][-1])
                lines = compare.differences(*self.responses(api, version, request), f"then {api}")
                found = [Difference(line, self.history[-1], self.history[:-1]) for line in lines]
                if all(difference.is_intended() for difference in found):
                    break
            self.differences += found
            if not all(HARMLESS.fullmatch(difference.line) for difference in found):
                self.has_diverged = True
                return

    def state_requests(self):
        groups = [self.prefix + name for name in ("classic", "consumer", "share", "simple", "missing")]
        offsets = {"Groups": [{"GroupId": group, "Topics": None} for group in groups]}
        ends = [{"PartitionIndex": index, "Timestamp": -1} for index in range(2)]
        return {
            "ListOffsets": {"ReplicaId": -1, "Topics": [{"Name": self.prefix + name, "Partitions": ends} for name in ("plain", "compact", "new", "missing")]},
            "OffsetFetch": offsets,
            "DescribeTransactions": {"TransactionalIds": [self.prefix + "txn", self.prefix + "missing"]},
            "DescribeGroups": {"Groups": groups},
            "ConsumerGroupDescribe": {"GroupIds": groups},
            "ShareGroupDescribe": {"GroupIds": groups},
            "DescribeShareGroupOffsets": offsets,
        }
