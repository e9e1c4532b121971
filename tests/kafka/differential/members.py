"""Episodes in which up to three members of a group join, rebalance, commit and leave in a random order, each on its own connection."""

from dataclasses import dataclass

from . import generate
from .episode import Episode
from .generate import Assigned

STEPS = 50
MEMBERS_MAX = 3
TIMEOUTS = {"SessionTimeoutMs": 300_000, "RebalanceTimeoutMs": 300_000}


@dataclass
class Member:
    """The name of its first incarnation is its client id, and its instance id if it is static."""

    name: str
    instance: str | None
    sides: list
    subscription: list
    # The API, version and body of a request that has no response yet.
    waiting: tuple | None = None


class Group(Episode):
    def play(self):
        self.group = self.prefix + self.NAME
        # Members that have left or were replaced stay in `everyone`, and sometimes send a request.
        self.members, self.everyone = [], []
        self.create_topic("plain", 6)
        self.create_topic("compact", 1)
        self.act(STEPS)

    def act(self, steps):
        for _ in range(steps):
            if not self.has_diverged:
                self.act_once()

    def after_restart(self):
        self.disconnect()
        for member in self.members:
            self.heartbeat(member)
            self.commit(member)
        self.act(STEPS // 2)

    def add(self, is_static, predecessor=None):
        name = f"member{len(self.everyone):02}"
        client = predecessor.instance if predecessor else name
        member = Member(name, client if is_static else None, [side.another(client) for side in self.sides], self.subscription())
        if predecessor:
            member.subscription = predecessor.subscription
            self.members.remove(predecessor)
        self.members.append(member)
        self.everyone.append(member)
        return member

    def identity(self, member, age=0):
        """The fields that name a member, in the spelling of every API. `age` makes its epoch older."""
        epoch = max(member.sides[0].learned.get(("Epoch", self.group), 0) - age, 1)
        return {"From": member.name, "GroupId": self.group, "MemberId": Assigned(("MemberId", self.group), ""), "GroupInstanceId": member.instance, "GenerationId": epoch}

    def commit(self, member, age=0):
        partition = {"PartitionIndex": self.random.randrange(6), "CommittedOffset": len(self.history)}
        request = {**self.identity(member, age), "Topics": [{"Name": self.prefix + "plain", "Partitions": [partition]}]}
        request["GenerationIdOrMemberEpoch"] = request.pop("GenerationId")
        self.step("OffsetCommit", self.random.choice([2, 7, 9, 9, 9, 9]), request, member.sides)

    def described(self):
        return self.state[self.DESCRIBE]["Groups"][f"[{self.NAME}]"]

    def state_requests(self):
        return {self.DESCRIBE: {"Groups": [self.group], "GroupIds": [self.group]}, "OffsetFetch": {"Groups": [{"GroupId": self.group, "Topics": None}]}}

    def before_restart(self):
        """Completes the rebalance."""
        for _ in range(10):
            if self.has_diverged or not self.members or self.described()["GroupState"] == "Stable":
                return
            for member in self.members.copy():
                self.advance(member)
        raise AssertionError("\n".join(["the rebalance does not end:", *self.history]))

    def disconnect(self):
        for member in self.everyone:
            for side in member.sides:
                side.disconnect()

    def clean_up(self):
        self.disconnect()
        super().clean_up()


class ClassicGroup(Group):
    NAME, DESCRIBE = "classic", "DescribeGroups"
    leader = None

    def subscription(self):
        """All members have a common protocol and the same preference: Kafka breaks a tie in the order of a hash table."""
        metadata = generate.SUBSCRIPTION + self.random.choice([b"", b"x"])
        return [{"Name": name, "Metadata": metadata} for name in self.random.choice([["range"], ["sticky", "range"], ["sticky", "range"]])]

    def act_once(self):
        action = self.random.choice(["advance"] * 8 + ["add", "add", "leave", "replace", "join", "resubscribe", "sync", "heartbeat", "commit", "commit"])
        idle = [member for member in self.everyone if not member.waiting]
        anyone = self.random.choice([member for member in idle if member in self.members] * 4 + idle or [None])
        member, age = self.random.choice(self.members or [None]), self.random.choice([0, 0, 0, 1])
        if not member or action == "add" and len(self.members) < MEMBERS_MAX:
            self.join(self.add(self.random.random() < 0.4))
        elif action == "leave":
            self.leave(member)
        elif action == "replace" and member.instance:
            self.join(self.add(True, member))
        elif action in ("join", "resubscribe"):
            anyone.subscription = self.subscription() if action == "resubscribe" else anyone.subscription
            self.join(anyone)
        elif action in ("sync", "heartbeat", "commit"):
            getattr(self, action)(anyone, age)
        else:
            self.advance(member)

    def before_restart(self):
        """Kafka stores only the chosen protocol of each member, so each first rejoins with a single one."""
        for member in self.members:
            super().before_restart()
            member.subscription = member.subscription[-1:]
            self.join(member)
        super().before_restart()

    def advance(self, member):
        """Sends what a well-behaved member would."""
        if not member.waiting:
            {"PreparingRebalance": self.join, "CompletingRebalance": self.sync}.get(self.described()["GroupState"], self.heartbeat)(member)

    def join(self, member):
        is_new = ("MemberId", self.group) not in member.sides[0].learned
        if is_new and member not in self.members:
            return
        version = self.version("JoinGroup", 5 if member.instance else 0)
        # The first attempt only gets a member id.
        for _ in range(2 if is_new and version >= 4 and not member.instance else 1):
            self.begin(member, "JoinGroup", version, {**self.identity(member), **TIMEOUTS, "ProtocolType": "consumer", "Protocols": member.subscription})

    def sync(self, member, age=0):
        # A leader may leave a member out.
        assigned = [one for one in self.members if self.random.random() < 0.9]
        assignments = [{"MemberId": self.id_of(one, member.sides), "Assignment": generate.SUBSCRIPTION + self.random.randbytes(1)} for one in assigned]
        protocol = {"ProtocolType": "consumer", "ProtocolName": self.protocol}
        self.begin(member, "SyncGroup", self.version("SyncGroup"), {**self.identity(member, age), **protocol, "Assignments": assignments})

    def id_of(self, member, sides):
        """A member's id, for a request of another client."""
        for own, other in zip(member.sides, sides, strict=True):
            other.learned["MemberId", member.name] = own.learned.get(("MemberId", self.group), "")
        return Assigned(("MemberId", member.name), "")

    def heartbeat(self, member, age=0):
        self.step("Heartbeat", self.version("Heartbeat"), self.identity(member, age), member.sides)

    def leave(self, member):
        """An admin sends it, so the member may be waiting in JoinGroup. Kafka would never respond to its SyncGroup."""
        if member.waiting and member.waiting[0] == "SyncGroup":
            return
        # Kafka would choose between two successors of a leader by their random ids.
        if len(self.members) > 2 and self.leader in (None, member.instance or member.name):
            return
        entry = {"MemberId": self.id_of(member, self.sides), "GroupInstanceId": member.instance}
        self.step("LeaveGroup", self.version("LeaveGroup"), {"GroupId": self.group, "MemberId": entry["MemberId"], "Members": [entry]})
        if self.history[-1].endswith("-> NONE"):
            self.members.remove(member)
            self.leader = None
        self.collect()

    def begin(self, member, api, version, request):
        """Sends a request whose response may wait for other members."""
        if self.has_diverged:
            return
        for side in member.sides:
            # The broker has accepted the connection before the request is sent, so no later request overtakes it.
            side.call("ApiVersions", 0, {})
            side.connection().send(api, version, generate.resolve(request, side.learned))
        member.waiting = api, version, request
        self.history.append(f"{member.name} sends {api}")
        self.collect()

    def collect(self):
        """Compares the responses that are due. Once one broker has responded, the other must too."""
        for side in self.sides:
            side.call("ApiVersions", 0, {})
        if not self.has_diverged:
            self.compare_states()
        for member in self.everyone:
            if member.waiting and not self.has_diverged:
                api, version, request = member.waiting
                may_wait = self.described()["GroupState"] == {"JoinGroup": "PreparingRebalance", "SyncGroup": "CompletingRebalance"}[api]
                if may_wait and not any(side.connection().has_response() for side in member.sides):
                    continue
                member.waiting, responses = None, [side.connection().receive(api, version) for side in member.sides]
                for side, response in zip(member.sides, responses, strict=True):
                    side.learn(api, request, response)
                kafka = self.record(api, version, request, responses)
                if api == "JoinGroup" and kafka.get("ErrorCode") == "NONE":
                    self.leader, self.protocol = kafka["Leader"], kafka["ProtocolName"]


class ConsumerGroup(Group):
    """With `range`, and ids in the order of joining, both brokers must assign the same partitions.

    `uniform` is free to choose them. There only their number is compared, which is the same if each rebalance ends before the next begins.
    """

    NAME, DESCRIBE = "consumer", "ConsumerGroupDescribe"

    def play(self):
        self.is_uniform, self.is_static = self.random.random() < 0.3, self.random.random() < 0.4
        super().play()

    def normalize(self, responses):
        return super().normalize([count_partitions(response) for response in responses] if self.is_uniform else responses)

    def subscription(self):
        names = ["plain"] if self.is_uniform else self.random.choice([["plain"], ["plain"], ["plain", "compact"], ["compact"]])
        return [self.prefix + name for name in names]

    def act_once(self):
        changes = ["add", "add", "add", "leave", "replace", "rejoin"]
        if not self.is_uniform:
            changes += ["resubscribe", "grow"]
        elif self.members and self.described()["GroupState"] != "Stable":
            changes = []
        action = self.random.choice(["advance"] * 7 + ["heartbeat", "commit"] * 3 + ["repeat", *changes])
        member, anyone = self.random.choice(self.members or [None]), self.random.choice(self.members * 4 + self.everyone or [None])
        if not member or action == "add" and len(self.members) < MEMBERS_MAX:
            self.join(self.add(self.is_static))
        elif action == "leave":
            self.heartbeat(member, MemberEpoch=-1)
            self.members.remove(member)
        elif action == "replace" and self.is_static:
            successor = self.add(True, member)
            # Refused, because the instance is still in use.
            self.join(successor)
            self.heartbeat(member, MemberEpoch=-2)
            self.advance(anyone)
            self.join(successor)
        elif action == "rejoin" and not self.is_static:
            self.join(member)
        elif action == "resubscribe":
            member.subscription = self.subscription()
            self.heartbeat(member, SubscribedTopicNames=member.subscription)
        elif action == "grow":
            self.step("CreatePartitions", 3, {"Topics": [{"Name": self.prefix + "compact", "Count": self.random.randrange(2, 6), "Assignments": None}], "TimeoutMs": 30_000})
        elif action == "repeat":
            self.repeat(anyone)
        elif action == "commit":
            # Kafka lets a static successor commit with epochs from before its time.
            self.commit(anyone, 0 if self.is_uniform or anyone.instance not in (None, anyone.name) else self.random.randrange(3))
        elif action == "heartbeat":
            self.heartbeat(anyone)
        else:
            self.advance(member)

    def join(self, member):
        assignor = "uniform" if self.is_uniform else "range"
        self.heartbeat(member, MemberEpoch=0, RebalanceTimeoutMs=300_000, SubscribedTopicNames=member.subscription, ServerAssignor=assignor, TopicPartitions=[])

    def advance(self, member, **fields):
        """Confirms the last assignment."""
        self.heartbeat(member, TopicPartitions=Assigned(("Assignment", self.group), []), **fields)

    def repeat(self, member):
        """Keeps its epoch, as after a lost response. Then tries an epoch that is older still, or too new."""
        epoch = self.identity(member)["GenerationId"]
        self.advance(member)
        has_advanced = self.identity(member)["GenerationId"] > epoch
        self.heartbeat(member, MemberEpoch=epoch)
        self.advance(member, MemberEpoch=epoch)
        self.advance(member, MemberEpoch=epoch - 1 if has_advanced else 99)

    def heartbeat(self, member, **fields):
        request = {"GroupId": self.group, "MemberId": member.name, "InstanceId": member.instance, "MemberEpoch": self.identity(member)["GenerationId"]}
        self.step("ConsumerGroupHeartbeat", self.version("ConsumerGroupHeartbeat"), request | fields, member.sides)


def count_partitions(value):
    """Replaces each list of partition numbers by its length."""
    if isinstance(value, dict):
        return {name: count_partitions(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return len(value) if value and isinstance(value[0], int) else [count_partitions(inner) for inner in value]
    return value
