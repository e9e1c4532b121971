"""Application and bulk traffic, on mini-broker and on a warm Kafka in turn. README.md has the method."""

import argparse
import contextlib
import itertools
import json
import os
import socket
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import history
import jit
import peers
import processes
import steal

Result = dict[str, float]


class Workload(NamedTuple):
    partitions: int
    producers: int
    groups: int
    rate: int
    codec: str
    linger_ms: int
    cleanup_policy: str = "delete"


WORKLOADS = {
    "single": Workload(1, 1, 1, 2_000, "none", 0),
    "service": Workload(12, 4, 2, 5_000, "none", 5),
    "wide": Workload(100, 4, 1, 5_000, "lz4", 5),
    "quiet": Workload(1_000, 1, 4, 200, "none", 0),
    "table": Workload(6, 1, 1, 100_000, "zstd", 20, "compact"),
}
BULK = history.Shape(1, 500, 8_000, 100)
PERF_TEST_RECORDS = 5_000_000
REPLAYED = {"16 kB": history.Shape(24, 512, 50, 300), "one record": history.Shape(24, 8_480, 1, 300)}
ROUND_TRIPS_MS = (("memory", 0), ("memory", 20), ("disk", 20))
CHECKED_AFTER_SECONDS = 60
# For so long after a read, mini-broker assumes that its records are still in memory.
RESIDENT_SECONDS = 1
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
NAMES = ("start", *WORKLOADS, "busy-disk", "bulk", "perf-test", "replay", *(f"codec-{codec}" for codec in CODECS))


@contextlib.contextmanager
def appending(directory: str, size: int, interval: float, syncs: bool) -> Iterator[list[float]]:
    """Appends to a file at a fixed rate. Yields the latencies in ms, counted from when each append was due."""
    stop, block = threading.Event(), os.urandom(size)
    latencies: list[float] = []

    def append() -> None:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            due = time.monotonic()
            while not stop.wait(due - time.monotonic()):
                file.write(block)
                if syncs:
                    os.fdatasync(file)
                latencies.append((time.monotonic() - due) * 1000)
                due += interval

    thread = threading.Thread(target=append)
    thread.start()
    try:
        yield latencies
    finally:
        stop.set()
        thread.join()


class Replay:
    """One row of `replay`, summed over its passes."""

    def __init__(self, batches: str, source: str, round_trip_ms: int, topic: str) -> None:
        self.name = f"{batches}, {source}, {round_trip_ms} ms"
        self.shape, self.source, self.round_trip_ms, self.topic = REPLAYED[batches], source, round_trip_ms, topic
        self.seconds = self.paused_seconds = self.cpu_seconds = self.last_end = 0.0
        self.fetches: list[int] = []

    def run_pass(self, peer: peers.Kafka, connection: socket.socket) -> None:
        if self.source == "disk":
            history.evict(Path(peer.directory, "data"), self.topic)
            pause = max(0, self.last_end + RESIDENT_SECONDS - time.monotonic())
            time.sleep(pause)
            self.paused_seconds += pause
        cpu, began = processes.cpu_seconds(peer.process.pid), time.monotonic()
        self.fetches.append(history.replay(connection, self.topic, self.shape, self.round_trip_ms))
        self.last_end = time.monotonic()
        self.seconds += self.last_end - began
        self.cpu_seconds += processes.cpu_seconds(peer.process.pid) - cpu

    def figures(self) -> Result:
        gigabytes = len(self.fetches) * self.shape.total_bytes / 1e9
        return {
            f"{self.name}: GB/s": gigabytes / self.seconds,
            f"{self.name}: fetches": statistics.median(self.fetches),
            f"{self.name}: CPU, s/GB": self.cpu_seconds / gigabytes,
        }


class Subject:
    """A running broker. Every measurement but `replay` uses a new topic."""

    def __init__(self, peer: peers.Kafka, durability: str, seconds: int) -> None:
        self.peer, self.durability, self.seconds = peer, durability, seconds
        self.numbers = itertools.count()
        self.directory = str(peer.directory)
        self.raw = os.path.join(self.directory, "client.log")
        self.old_topics: dict[tuple[history.Shape, str], str] = {}

    @contextlib.contextmanager
    def topic(self, partitions: int, cleanup_policy: str = "delete") -> Iterator[str]:
        name, config = f"{self.durability}{next(self.numbers)}", {"cleanup.policy": cleanup_policy}
        if self.peer.name == peers.Kafka.name and self.durability == peers.FSYNC:
            # As a topic's setting, it lets one warm JVM serve both durabilities.
            config["flush.messages"] = "1"
        self.peer.admin(lambda admin, client: client.create_topics([admin.NewTopic(name, partitions, 1, config=config)]))
        self.wait_until_idle()
        yield name
        self.peer.delete(name, partitions)
        self.wait_until_idle()

    def wait_until_idle(self) -> None:
        """Both brokers go on creating or deleting files after their response."""
        for _ in range(100):
            if self.timed(lambda: time.sleep(0.2)) < 0.02:
                break
        os.sync()

    def timed(self, work: Callable[[], object]) -> float:
        before = processes.cpu_seconds(self.peer.process.pid)
        work()
        return float(processes.cpu_seconds(self.peer.process.pid) - before)

    def traffic(self, topic: str, load: Workload, seconds: int, *options: str) -> Result:
        shape = (load.producers, load.groups, load.rate, seconds, load.codec, load.linger_ms, self.peer.process.pid, *options)
        client = os.path.join(os.path.dirname(self.peer.files["client"]), "application")
        meter = jit.Meter(self.peer.process.pid)
        output, _ = processes.client([client, self.peer.address(), topic, *map(str, shape)], self.raw, seconds=seconds + 300)
        return {**processes.last_json(output), **meter.figures()}

    def busy_disk(self) -> Result:
        load = WORKLOADS["service"]
        with self.topic(load.partitions) as topic, appending(self.directory, 1_000_000, 0.01, syncs=False):
            if self.durability == peers.FSYNC:
                return self.traffic(topic, load, self.seconds)
            with appending(self.directory, 8192, 0.005, syncs=True) as syncs:
                result = self.traffic(topic, load, self.seconds)
            return {**result, "p99 of one synced file, ms": statistics.quantiles(syncs, n=100)[-1]}

    def throughput(self, verb: str, client: Callable[[], tuple[Result, float]], least_seconds: int = 0) -> Result:
        """Runs a client once, and again until its own measurements add up to `least_seconds`."""
        millions, seconds, client_cpu, cpu = 0.0, 0.0, 0.0, processes.cpu_seconds(self.peer.process.pid)
        while not millions or seconds < least_seconds:
            done, used = client()
            millions += done["records"] / 1e6
            seconds += done["seconds"]
            client_cpu += used
        cpu = processes.cpu_seconds(self.peer.process.pid) - cpu
        return {
            f"{verb}, million records/s": millions / seconds,
            f"{verb}, CPU s per million": cpu / millions,
            f"{verb}, client's CPU s per million": client_cpu / millions,
        }

    def transfer(self, verb: str, topic: str) -> Result:
        """Repeats a write or read of the bulk records until the run is long enough."""
        arguments = (verb, self.peer.address(), topic, 1, 1, BULK.end_offset, BULK.value_bytes)
        return self.throughput(verb, lambda: self.peer.librdkafka(self.raw, *arguments), self.seconds)

    def pinned_read(self, topic: str) -> Result:
        # The consumer's two threads slow each other down on separate cores, so the rate would
        # depend on where the scheduler puts them.
        with processes.core_for_clients(self.peer.process.pid):
            return self.transfer("consume", topic)

    @contextlib.contextmanager
    def filled_topic(self, shape: history.Shape) -> Iterator[str]:
        with self.topic(shape.partitions) as topic:
            history.fill(self.peer.port, topic, shape)
            os.sync()
            yield topic

    def bulk(self) -> Result:
        with self.topic(1) as written, self.filled_topic(BULK) as read:
            meter = jit.Meter(self.peer.process.pid)
            return self.pinned_read(read) | self.transfer("produce", written) | meter.figures()

    def perf_test(self) -> Result:
        """Kafka's own tools with their default settings. The consumer reads what the producer wrote."""
        peer, records = self.peer, PERF_TEST_RECORDS
        with self.topic(1) as topic:
            meter = jit.Meter(peer.process.pid)
            result = self.throughput("produce", lambda: peer.producer_performance(topic, records, BULK.value_bytes, self.raw))
            result |= self.throughput("consume", lambda: peer.consumer_performance(topic, records, self.raw))
            return result | meter.figures()

    def prepare_replay(self, cleanup: contextlib.ExitStack) -> None:
        for shape, source in [(BULK, "memory"), *itertools.product(REPLAYED.values(), ("memory", "disk"))]:
            self.old_topics[shape, source] = cleanup.enter_context(self.filled_topic(shape))

    def replay(self) -> Result:
        meter = jit.Meter(self.peer.process.pid)
        result = self.pinned_read(self.old_topics[BULK, "memory"])
        rows = [Replay(name, source, ms, self.old_topics[shape, source]) for name, shape in REPLAYED.items() for source, ms in ROUND_TRIPS_MS]
        with socket.create_connection(("127.0.0.1", self.peer.port)) as connection:
            while unfinished := [row for row in rows if row.seconds + row.paused_seconds < self.seconds]:
                for row in unfinished:
                    row.run_pass(self.peer, connection)
        for row in rows:
            result |= row.figures()
        return result | meter.figures()

    def startup(self) -> Result:
        """Starts a second broker, so that this one stays warm."""
        self.wait_until_idle()
        peer = type(self.peer)(self.peer.files)
        seconds = peer.start(os.path.join(self.directory, "second"), self.durability)
        time.sleep(1)
        resident = processes.resident_bytes(peer.process.pid)
        peer.stop()
        return {"first response, s": seconds, "idle memory, MiB": resident / (1 << 20)}

    def measure(self, name: str) -> Result:
        if name == "start":
            return self.startup()
        if name in WORKLOADS:
            load = WORKLOADS[name]
            with self.topic(load.partitions, load.cleanup_policy) as topic:
                return self.traffic(topic, load, self.seconds)
        if name.startswith("codec-"):
            with self.topic(1) as topic:
                return self.traffic(topic, Workload(1, 1, 0, 500_000, name.removeprefix("codec-"), 20), 1)
        if name == "replay":
            return self.replay()
        if name == "perf-test":
            return self.perf_test()
        return self.bulk() if name == "bulk" else self.busy_disk()


def table(results: dict[str, dict[str, list[Result]]], labels: list[str]) -> str:
    lines = [["Workload", "Median of", *labels], ["---", "---", *["---:"] * len(labels)]]
    for name, runs in results.items():
        for figure in dict.fromkeys(figure for rounds in runs.values() for figure in rounds[0]):
            values = [[run[figure] for run in runs.get(label, []) if figure in run] for label in labels]
            lines.append([name, figure, *(f"{statistics.median(found):.3g}" if found else "" for found in values)])
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def measure(out: str, arguments: argparse.Namespace, files: dict[str, str], with_kafka: bool) -> None:
    """Writes applications.md, and every single run to applications.json, after each workload."""
    brokers: dict[str, tuple[peers.Kafka, str]] = {"Kafka": (peers.Kafka(files), peers.NONE)} if with_kafka else {}
    brokers["never"] = (peers.MiniBrokerForKafka(files), peers.NONE)
    brokers["always"] = (peers.MiniBrokerForKafka(files), peers.FSYNC)
    if arguments.baseline:
        brokers["baseline"] = (peers.MiniBrokerForKafka({**files, "broker": arguments.baseline}), peers.NONE)
    results: dict[str, dict[str, list[Result]]] = {}
    with contextlib.ExitStack() as running:
        subjects = {}
        for label, (peer, durability) in brokers.items():
            peer.start(os.path.join(out, label), durability)
            running.callback(peer.stop)
            subjects[label] = Subject(peer, durability, arguments.workload_seconds)
        if with_kafka:
            kafka = subjects["Kafka"].peer
            subjects["Kafka, fsync"] = Subject(kafka, peers.FSYNC, arguments.workload_seconds)
            warm_up = jit.WarmUp(kafka.process.pid, arguments.warm_up_seconds)
        names = arguments.workloads or NAMES
        for label, subject in subjects.items():
            if "replay" in names and takes_part(label, "replay"):
                subject.prepare_replay(running)
        records_are_old_at = time.monotonic() + CHECKED_AFTER_SECONDS
        for name in names:
            labels = [label for label in subjects if takes_part(label, name)]
            if name == "replay":
                time.sleep(max(0, records_are_old_at - time.monotonic()))
            for label in labels:
                if subjects[label].peer.needs_jit_warm_up and name != "start":
                    warm_up.repeat(f"{name}: {label}", subjects[label].measure, name)
            for label in labels * arguments.repeats:
                result = steal.quiet_run(f"{name}: {label}", subjects[label].measure, name, attempts=arguments.attempts)
                results.setdefault(name, {}).setdefault(label, []).append(result)
                print(f"{name}: {label}: {result}", file=sys.stderr)
            save(out, results, list(subjects))
    print(f"{files['version']}\n\n{table(results, list(subjects))}")


def save(out: str, results: dict[str, dict[str, list[Result]]], labels: list[str]) -> None:
    for suffix, content in (("md", table(results, labels)), ("json", json.dumps(results))):
        Path(out, f"applications.{suffix}").write_text(content, encoding="utf-8")


def takes_part(label: str, name: str) -> bool:
    """Whether a goal needs this broker's result for the workload."""
    if label == "baseline":
        return name in ("service", "wide", "replay")
    if label == "Kafka, fsync":
        return name in ("single", "bulk")
    if name == "replay":
        return label != "always"
    if name == "busy-disk":
        return label != "Kafka"
    return label != "always" or not name.startswith("codec-")
