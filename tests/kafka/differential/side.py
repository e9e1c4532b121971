"""One of the two brokers, and the ids and epochs that it has assigned."""

import re
import time

from . import codec, compare, generate, scram

# Errors after which clients retry: a partition or a coordinator is loading, or a transaction is ending.
TRANSIENT = re.compile(r"ErrorCode': (6|14|15|16|19|51)\b")
# The fields that a client copies from a response into later requests, and their names in `Side.learned`.
LEARNED = {"MemberId": "MemberId", "GenerationId": "Epoch", "MemberEpoch": "Epoch", "ProducerId": "ProducerId", "ProducerEpoch": "ProducerEpoch"}


def wait_until(condition):
    for _ in range(12_000):
        if condition():
            return
        time.sleep(0.005)
    raise AssertionError("Kafka did not finish its background work")


class Side:
    def __init__(self, address, client="test", login=None):
        """`login` is a user and a password."""
        self.address, self.client, self.login = address, client, login
        self.connections = {}
        self.learned = {}
        self.topic_names = {}
        self.metadata_offset = None
        # The leader epoch of a new partition.
        self.first_epoch = 0

    def another(self, client="test", login=None):
        """A client with connections of its own, which starts with what this one has learned."""
        other = Side(self.address, client, login)
        other.learned, other.topic_names, other.first_epoch = self.learned.copy(), self.topic_names, self.first_epoch
        return other

    def connection(self, share_group=None):
        """Each share session has its own connection, with which it ends."""
        connection = self.connections.setdefault(share_group, codec.Connection(self.address, 15, self.client))
        if not connection.socket and self.login:
            response = scram.log_in(connection, *self.login)
            assert response == {"ErrorCode": 0}, f"{self.login[0]} cannot log in at {self.address}: {response}"
        return connection

    def disconnect(self):
        while self.connections:
            self.connections.popitem()[1].close()

    def call(self, api, version, request, attempts=20):
        request = generate.resolve(request, self.learned)
        if api.startswith("Sasl"):
            # A connection with an unfinished login serves nothing else.
            connection = codec.Connection(self.address)
            response = connection.call(api, version, request)
            connection.close()
            return response
        for _ in range(attempts):
            share_group = request["GroupId"] if "ShareSessionEpoch" in request else None
            response = self.connection(share_group).call(api, version, request)
            if share_group or not TRANSIENT.search(repr(response)):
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
            if api == "ConsumerGroupHeartbeat" and response.get("Assignment"):
                self.learned["Assignment", owner] = response["Assignment"]["TopicPartitions"]
            if response.get("MemberEpoch") == -1:
                self.learned.pop(("Epoch", owner), None)
        if api == "CreateTopics" and not request.get("validateOnly"):
            for topic in response.get("Topics", []):
                if topic.get("TopicId", codec.NO_ID) != codec.NO_ID:
                    self.learned["TopicId", topic["Name"]] = topic["TopicId"]
                    self.topic_names[topic["TopicId"]] = topic["Name"]

    def settle(self):
        """Waits for what Kafka does after its response: applying metadata and writing transaction markers."""
        wait_until(lambda: not self.call("ListTransactions", 0, {"StateFilters": ["PrepareCommit", "PrepareAbort"]})["TransactionStates"])
        if (offset := self.await_metadata()) != self.metadata_offset:
            # Kafka shows a change before its coordinators and its authorizer have it, but starts on the next change only after that.
            configs = [{"Name": "consumer.session.timeout.ms", "Value": str(45_000 + offset % 15_000)}]
            self.call("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": 32, "ResourceName": "episode0-barrier", "Configs": configs}]})
            self.metadata_offset = self.await_metadata()

    def show_new_groups(self):
        """A refused request can leave an empty group in Kafka's memory. It becomes visible with the coordinator's next write, whichever that is."""
        self.call("OffsetCommit", 2, {"GroupId": "episode0-barrier", "Topics": [{"Name": "__consumer_offsets", "Partitions": [{}]}]})

    def await_metadata(self):
        """Returns the last offset of Kafka's metadata log, once its broker has begun to apply it."""
        quorum = self.call("DescribeQuorum", 0, {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]})
        last = quorum["Topics"][0]["Partitions"][0]["HighWatermark"] - 1
        software = {"ClientSoftwareName": "test", "ClientSoftwareVersion": "1"}
        wait_until(lambda: last == self.metadata_offset or self.call("ApiVersions", 3, software)["FinalizedFeaturesEpoch"] >= last)
        return last

    def await_coordinators(self):
        self.disconnect()
        self.call("FindCoordinator", 6, {"CoordinatorKeys": [f"any:{generate.SHARE_MEMBER}:0"], "KeyType": 2}, attempts=600)
        for kind in (0, 1):
            self.call("FindCoordinator", 3, {"Key": "any", "KeyType": kind}, attempts=600)
        for api in ("ListGroups", "ListTransactions"):
            self.call(api, 0, {}, attempts=600)

    def clean_up(self, prefix):
        """Deletes the topics of an episode."""
        self.disconnect()
        names = [topic["Name"] for topic in self.call("Metadata", 1, {"Topics": None})["Topics"]]
        self.call("DeleteTopics", 5, {"TopicNames": [name for name in names if name.startswith(prefix)], "TimeoutMs": 30_000})

    def reset_settings(self):
        """Deletes the broker settings and quotas that an episode may have set."""
        for setting in (*generate.SETTINGS[4], "colour"):
            configs = [{"Name": setting, "ConfigOperation": 1}]
            self.call("IncrementalAlterConfigs", 1, {"Resources": [{"ResourceType": 4, "ResourceName": name, "Configs": configs} for name in ("", "0")]})
        for entry in self.call("DescribeClientQuotas", 1, {})["Entries"]:
            removals = [{"Key": value["Key"], "Remove": True} for value in entry["Values"]]
            self.call("AlterClientQuotas", 1, {"Entries": [{"Entity": entry["Entity"], "Ops": removals}]})
