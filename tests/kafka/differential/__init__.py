"""Sends the same seeded requests to Apache Kafka and to this broker, and compares the responses.

A run is a series of episodes. The APIs and versions are those of our ApiVersions response. SEED sets the seeds, separated by commas; SEEDS asks
for that many fresh ones (1). ROUNDS is how often each version is sent at least (3).
"""

import collections
import os
import random
import re
import tempfile

import broker
import cluster
import programs

from . import codec, security
from .episode import Episode
from .known import KNOWN
from .members import ClassicGroup, ConsumerGroup
from .side import Side

# A member is silent while other episodes run, and after a restart the two brokers start its timeout at different moments. So it must never expire.
SESSION_TIMEOUT_MS = 1_800_000
KAFKA_SETTINGS = {
    **security.KAFKA_SETTINGS,
    "node.id": 0,
    # Requests of different connections are handled in the order of their arrival.
    "num.io.threads": 1,
    "num.network.threads": 1,
    # The metadata log grows only by changes, and at once.
    "controller.quorum.append.linger.ms": 0,
    "metadata.max.idle.interval.ms": 0,
    # No empty group expires during a run.
    "offsets.retention.check.interval.ms": 86_400_000,
    "share.coordinator.append.linger.ms": 0,
    "group.consumer.assignment.interval.ms": 0,
    "group.consumer.max.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.consumer.session.timeout.ms": SESSION_TIMEOUT_MS,
    "group.coordinator.append.linger.ms": 0,
    "group.share.assignment.interval.ms": 0,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
}
# At its default level, Kafka logs all its settings after each change of one. The line that says it has started is still needed.
KAFKA_LOG_LEVELS = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info"]
# Every second request of an episode is from one of these families, so that requests build on each other.
FAMILIES = [
    r"(Join|Sync|Leave)Group|Heartbeat|Offset(Commit|Fetch|Delete)|DeleteGroups",
    r"ConsumerGroupHeartbeat|Offset(Commit|Fetch)",
    r".*Txn.*|InitProducerId|Produce|Fetch",
    r".*(Configs|Quotas)",
    r".*Share.*",
    r"Share(Fetch|Acknowledge)",
]


def run():
    seeds = [int(seed) for seed in os.environ.get("SEED", "").split(",") if seed]
    seeds = seeds or [random.randrange(1 << 32) for _ in range(int(os.environ.get("SEEDS", "1")))]
    print(f"differential: SEED={','.join(map(str, seeds))}", flush=True)
    page = ""
    for name in ("reference/kafka-differences.md", "internals/wire-differences.md"):
        with open(os.path.join(broker.ROOT, "docs", name), encoding="utf-8") as file:
            page += file.read()
    undocumented = [row for row in KNOWN if f"\n| {row} |" not in page]
    assert not undocumented, f"kafka-differences.md and wire-differences.md lack the rows {undocumented}"
    flags = ["--config", "group.initial.rebalance.delay.ms=0"]  # As in cluster.py.
    flags += ["--config", f"group.consumer.session.timeout.ms={SESSION_TIMEOUT_MS}"]
    ours, protected, sasl_address = broker.Broker(flags), broker.Broker(flags), f"127.0.0.1:{programs.free_port()}"
    failed, endings = [], collections.Counter()
    with tempfile.TemporaryDirectory() as directory, quiet_kafka(directory, sasl_address) as kafka, ours, protected:
        sides = Side(kafka.address), Side(ours.address)
        admins = security.add_admins(sides[0], sasl_address, protected)

        def learn_epochs():
            sides[1].first_epoch, admins[1].first_epoch = leader_epoch(ours), leader_epoch(protected)

        def restart():
            # Ours are down for as long as Kafka, so that no session times out on one side only.
            for step in (ours.kill, protected.kill, kafka.stop, kafka.start, ours.restart, protected.restart):
                step()
            for side in sides + admins:
                side.await_coordinators()
            learn_epochs()

        learn_epochs()
        sides[0].await_coordinators()
        for seed in seeds:
            done = []
            for episode in episodes(sides, admins, random.Random(seed), int(os.environ.get("ROUNDS", "3")), restart):
                episode.clean_up()
                done.append(episode)
            found = unknown([difference for episode in done for difference in episode.differences])
            print(f"differential: SEED={seed} {'FAILED' if found else 'passed'}: {summary(done)}", *found, sep="\n", flush=True)
            failed += [str(seed)] * bool(found)
            endings.update(episode.ended_by and (episode.ended_by.row() or "not listed") for episode in done)
    print(f"differential: {len(seeds) - len(failed)} of {len(seeds)} seeds passed; of {endings.total()} episodes, {endings.total() - endings[None]} ended early:")
    print(*(f"{count:5}  {row}" for row, count in endings.most_common() if row), sep="\n", flush=True)
    assert not failed, f"differences with SEED={','.join(failed)}, printed above as Kafka / mini-broker"


def quiet_kafka(directory, sasl_address):
    kafka = cluster.Kafka(directory, KAFKA_SETTINGS, sasl_address)
    kafka.command[1:1] = KAFKA_LOG_LEVELS
    return kafka


def advertised(side):
    """The versions of each API that the broker advertises and Kafka still defines."""
    messages = {message["apiKey"]: message for message in codec.definitions().values() if message["type"] == "request"}
    versions = {}
    for api in side.call("ApiVersions", 0, {})["ApiKeys"]:
        message, offered = messages[api["ApiKey"]], range(api["MinVersion"], api["MaxVersion"] + 1)
        versions[message["name"].removesuffix("Request")] = [one for one in offered if codec.within(message["validVersions"], one)]
    return versions


def episodes(sides, admins, chance, rounds, restart):
    """Runs episodes until each version has been sent `rounds` times. Several of each kind span a restart."""
    versions = advertised(sides[1])
    open_versions = {api: offered for api, offered in versions.items() if api not in security.APIS}
    families = [[api for api in versions if re.fullmatch(family, api)] for family in FAMILIES]
    deck = [(api, version) for api in open_versions for version in versions[api]] * rounds
    chance.shuffle(deck)

    def play(kind, *arguments):
        brokers = (admins, versions) if kind is security.Security else (sides, open_versions)
        # With its own generator, an episode that ends early does not change the values of later ones.
        episode = kind(*brokers, random.Random(chance.random()))
        episode.play(*arguments)
        return episode

    for kind in [ClassicGroup, ConsumerGroup, security.Security] * 2 * rounds:
        yield play(kind)
    # These episodes overlap, so they must not change the broker's settings or quotas.
    local = [family for family in families if "AlterConfigs" not in family]
    plans = [(security.Security,), *[(ClassicGroup,), (ConsumerGroup,)] * 2]
    plans += [(Episode, family, [(api, versions[api][-1]) for api in chance.choices(family, k=3)]) for family in local]
    yield from across_restart((play(*plan) for plan in plans), restart)
    while deck:
        yield play(Episode, chance.choice(families), deck)


def leader_epoch(running):
    with open(os.path.join(running.directory, "data", "leader-epochs"), encoding="utf-8") as file:
        return int(re.search(r"^epoch (\d+)$", file.read(), re.MULTILINE)[1])


def across_restart(played, restart):
    waiting = []
    for episode in played:
        episode.before_restart()
        if episode.has_diverged:
            yield episode
        else:
            waiting.append(episode)
    restart()
    for episode in waiting:
        episode.history.append("restart")
        episode.compare_states()
        episode.after_restart()
        yield episode


def summary(done):
    sent = [one for episode in done for one in episode.sent]
    apis = {api for api, _, _ in sent}
    refused = sorted(apis - {api for api, _, is_success in sent if is_success})
    return (
        f"{len(sent)} requests in {len({one[:2] for one in sent})} versions of {len(apis)} APIs, "
        f"{len(done)} episodes ({sum('restart' in one.history for one in done)} across a restart, {sum(one.has_diverged for one in done)} ended by a difference); "
        f"Kafka refused all of: {', '.join(refused)}"
    )


def unknown(differences):
    """The shortest example of each kind of difference that is not intended."""
    found = {}
    for difference in sorted(differences, key=lambda one: len(one.history)):
        if not difference.is_intended():
            kind = re.sub(r"\[.*?\]|-?\d+", "", difference.line)[:150]
            found.setdefault(kind, difference)
    return [found[kind] for kind in sorted(found)]
