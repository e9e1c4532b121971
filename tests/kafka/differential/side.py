"""One of the two brokers, and the ids and epochs that it has assigned."""

import re
import time

from . import codec, compare, generate

# Errors after which clients retry: a partition or a coordinator is loading, or a transaction is ending.
TRANSIENT = re.compile(r"ErrorCode': (6|14|15|16|19|51)\b")
# The fields that a client copies from a response into later requests, and their names in `Side.learned`.
LEARNED = {"MemberId": "MemberId", "GenerationId": "Epoch", "MemberEpoch": "Epoch", "ProducerId": "ProducerId", "ProducerEpoch": "ProducerEpoch"}


class Side:
    def __init__(self, address):
        self.connection = codec.Connection(address, 15)
        self.learned = {}
        self.topic_names = {}

    def call(self, api, version, request, attempts=20):
        request = generate.resolve(request, self.learned)
        if api.startswith("Sasl"):
            # A connection with an unfinished login serves nothing else.
            connection = codec.Connection(self.connection.address)
            response = connection.call(api, version, request)
            connection.close()
            return response
        for _ in range(attempts):
            response = self.connection.call(api, version, request)
            if "ShareSessionEpoch" in request or not TRANSIENT.search(repr(response)):
                break
            time.sleep(0.1)
        self.learn(api, request, response)
        return response

    def learn(self, api, request, response):
        owner = request.get("GroupId", request.get("TransactionalId"))
        if compare.ERRORS[response.get("ErrorCode", 0)] in ("NONE", "MEMBER_ID_REQUIRED"):
            for field, name in LEARNED.items():
                if response.get(field) not in (None, "", -1):
                    self.learned[name, owner] = response[field]
            if "ShareSessionEpoch" in request:
                self.learned["ShareSessionEpoch", owner] = request["ShareSessionEpoch"] + 1
            if response.get("MemberEpoch") == -1:
                self.learned.pop(("Epoch", owner), None)
        if api == "CreateTopics" and not request.get("validateOnly"):
            for topic in response.get("Topics", []):
                if topic.get("TopicId", codec.NO_ID) != codec.NO_ID:
                    self.learned["TopicId", topic["Name"]] = topic["TopicId"]
                    self.topic_names[topic["TopicId"]] = topic["Name"]

    def settle(self):
        """Waits for what Kafka does after its response: applying metadata and writing transaction markers."""
        quorum = self.call("DescribeQuorum", 0, {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]})
        last = quorum["Topics"][0]["Partitions"][0]["HighWatermark"] - 1
        software = {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1"}
        ending = {"StateFilters": ["PrepareCommit", "PrepareAbort"]}
        for _ in range(6000):
            is_applied = self.call("ApiVersions", 3, software)["FinalizedFeaturesEpoch"] >= last
            if is_applied and not self.call("ListTransactions", 0, ending)["TransactionStates"]:
                return
            time.sleep(0.01)
        raise AssertionError("Kafka did not finish its background work")

    def await_coordinators(self):
        self.connection.close()
        for kind in (0, 1):
            self.call("FindCoordinator", 3, {"Key": "any", "KeyType": kind}, attempts=600)
        for api in ("ListGroups", "ListTransactions"):
            self.call(api, 0, {}, attempts=600)

    def await_share_assignment(self, request, response):
        """Kafka assigns a topic in a later heartbeat, once its share state is stored. Returns `response` with the final assignment."""
        group = request["GroupId"]
        (member,) = (
            one for one in self.call("ShareGroupDescribe", 1, {"GroupIds": [group]})["Groups"][0]["Members"] if one["MemberId"] == response["MemberId"]
        )
        topics = self.call("Metadata", 4, {"Topics": [{"Name": name} for name in member["SubscribedTopicNames"]], "AllowAutoTopicCreation": False})
        expected = sum(len(topic["Partitions"]) for topic in topics["Topics"])
        heartbeat = {"GroupId": group, "MemberId": response["MemberId"], "MemberEpoch": generate.Assigned(("Epoch", group), 0)}
        for _ in range(200):
            if sum(len(topic["Partitions"]) for topic in (response["Assignment"] or member["Assignment"])["TopicPartitions"]) == expected:
                break
            time.sleep(0.02)
            response["Assignment"] = self.call("ShareGroupHeartbeat", 1, heartbeat)["Assignment"] or response["Assignment"]
        return response

    def clean_up(self, prefix):
        """Deletes the topics of an episode, and the broker settings that it may have changed."""
        names = [topic["Name"] for topic in self.call("Metadata", 1, {"Topics": None})["Topics"]]
        self.call("DeleteTopics", 5, {"TopicNames": [name for name in names if name.startswith(prefix)], "TimeoutMs": 30_000})
        for setting in ("log.retention.bytes", "colour"):
            configs = [{"Name": setting, "ConfigOperation": 1}]
            self.call("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": 4, "ResourceName": name, "Configs": configs} for name in ("", "0")]})
        for entry in self.call("DescribeClientQuotas", 1, {})["Entries"]:
            removals = [{"Key": value["Key"], "Remove": True} for value in entry["Values"]]
            self.call("AlterClientQuotas", 1, {"Entries": [{"Entity": entry["Entity"], "Ops": removals}]})
