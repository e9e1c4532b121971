"""Sends the same seeded requests to Apache Kafka and to this broker, and compares the responses.

A run is a series of episodes. The APIs and versions are those of our ApiVersions response. SEED sets the seed, and ROUNDS how often each version
is sent at least (5). A classic group has one member, so that no request waits.
"""

import os
import random
import re
import tempfile

import broker
import cluster

from . import codec
from .episode import Episode
from .known import KNOWN
from .side import Side

STEPS = 15
KAFKA_SETTINGS = {
    "node.id": 0,
    "group.consumer.assignment.interval.ms": 0,
    "group.coordinator.append.linger.ms": 0,
    "group.share.assignment.interval.ms": 0,
    "share.coordinator.state.topic.min.isr": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
}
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
    seed = int(os.environ.get("SEED") or random.randrange(1 << 32))
    print(f"differential: SEED={seed}", flush=True)
    with open(os.path.join(broker.ROOT, "docs", "kafka.md"), encoding="utf-8") as file:
        page = file.read()
    undocumented = [row for row in KNOWN if f"\n| {row} |" not in page]
    assert not undocumented, f"docs/kafka.md lacks the rows {undocumented}"
    ours = broker.Broker()
    with tempfile.TemporaryDirectory() as directory, cluster.Kafka(directory, KAFKA_SETTINGS) as kafka, ours:

        def restart():
            kafka.stop()
            kafka.start()
            ours.kill()
            ours.restart()

        sides = Side(kafka.address), Side(ours.address)
        done = list(episodes(sides, random.Random(seed), int(os.environ.get("ROUNDS", "5")), restart))
    print(f"differential: {summary(done)}", flush=True)
    found = unknown([difference for episode in done for difference in episode.differences])
    assert not found, f"differences with SEED={seed}, as Kafka / mini-broker:\n" + "\n".join(map(str, found))


def advertised(side):
    """The versions of each API that the broker advertises and Kafka still defines."""
    messages = {message["apiKey"]: message for message in codec.definitions().values() if message["type"] == "request"}
    versions = {}
    for api in side.call("ApiVersions", 0, {})["ApiKeys"]:
        message, offered = messages[api["ApiKey"]], range(api["MinVersion"], api["MaxVersion"] + 1)
        versions[message["name"].removesuffix("Request")] = [one for one in offered if codec.within(message["validVersions"], one)]
    return versions


def episodes(sides, chance, rounds, restart):
    """Runs episodes until each version has been sent `rounds` times. Restarts the brokers twice."""
    versions = advertised(sides[1])
    families = [apis for family in FAMILIES if (apis := [api for api in versions if re.fullmatch(family, api)])]
    deck = [(api, version) for api in versions for version in versions[api]] * rounds
    chance.shuffle(deck)
    restarts = [len(deck) // 3, len(deck) * 2 // 3]
    for side in sides:
        side.await_coordinators()
    while deck:
        episode, focus = Episode(sides, versions, chance), chance.choice(families)
        episode.prepare(focus)
        for api in chance.choices(focus, k=STEPS):
            if deck and not episode.has_diverged:
                episode.send_random(*deck.pop())
                episode.send_random(api, chance.choice(versions[api]))
        if restarts and len(deck) <= restarts[-1] and not episode.has_diverged:
            restarts.pop()
            restart()
            episode.check_restart()
        for side in sides:
            side.clean_up(episode.prefix)
        yield episode


def summary(done):
    sent = [one for episode in done for one in episode.sent]
    apis = {api for api, _, _ in sent}
    refused = sorted(apis - {api for api, _, is_success in sent if is_success})
    return (
        f"{len(sent)} requests in {len({one[:2] for one in sent})} versions of {len(apis)} APIs, "
        f"{sum('restart' in episode.history for episode in done)} restarts; Kafka refused all of: {', '.join(refused)}"
    )


def unknown(differences):
    """The shortest example of each kind of difference that is not intended."""
    found = {}
    for difference in sorted(differences, key=lambda one: len(one.history)):
        if not difference.is_intended():
            kind = re.sub(r"\[.*?\]|-?\d+", "", difference.line)[:150]
            found.setdefault(kind, difference)
    return [found[kind] for kind in sorted(found)]
