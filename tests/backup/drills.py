"""The loss of a machine and the outage of a store, under the applications of clients.py."""

import contextlib
import functools
import itertools
import json
import random
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import clients
import contents
from contents import Fact
from machine import Machine
from relay import Relay
from store import BUCKET, SECRET_KEY, Store, variables, wait_for

SETTINGS = ("segment.bytes=16384", "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=500", "log.retention.check.interval.ms=500")
TOPIC_SETTINGS = {"table": "cleanup.policy=compact min.cleanable.dirty.ratio=0.01", "events": "retention.bytes=20000 file.delete.delay.ms=0"}


class Site(Machine):
    """A broker that always starts with the same command, and what it has promised to its clients."""

    def __init__(self, binary: str, directory: Path, endpoint: str, *flags: str) -> None:
        directory.mkdir()
        command = [binary, "--backup", f"s3://{BUCKET}/{directory.name}", "--listen=127.0.0.1:0", "--data-dir", directory / "data"]
        command += ["--http-writes", *flags, *(f"--config={setting}" for setting in SETTINGS)]
        super().__init__(command, variables(endpoint), directory / "data", directory / "broker.log")
        self.binary, self.runs = binary, itertools.count()
        self.reports, self.client_log = directory / "reports.jsonl", directory / "clients.log"
        self.clients: subprocess.Popen[bytes] | None = None
        self.restored: set[Fact] = set()
        self.accepted: set[str] = set()

    def set_up(self) -> None:
        self.start()
        lines = self.connect()
        for topic, count in contents.PARTITIONS.items():
            lines.ok(f"CREATE {topic} partitions={count} {TOPIC_SETTINGS.get(topic, '')}")
        lines.rows("QUEUE packers share.auto.offset.reset=earliest")
        clients.add_user(self.binary, "admin", "--admin", f"--data-dir={self.data}")
        clients.add_user(self.binary, "shop", "--read=*", "--write=*", "--group=*", "--transactional-id=billing", f"--data-dir={self.data}")
        self.admin = "admin"

    @contextlib.contextmanager
    def traffic(self) -> Iterator[None]:
        """Begins when all clients, compaction and retention are at work."""
        command = [sys.executable, "-B", clients.__file__, self.binary, str(self.port), str(next(self.runs))]
        with self.reports.open("w") as reports, self.client_log.open("w") as log:
            self.clients = subprocess.Popen(command, stdout=reports, stderr=log)
        try:
            self.wait_for_clients(time.time())
            lines = self.connect()
            for topic in TOPIC_SETTINGS:
                wait_for(f"the cleanup of {topic}", lambda topic=topic: int(lines.rows(f"READ {topic} earliest max=2")[-1][0]) > 1)
            yield
        finally:
            self.clients.kill()
            self.clients.wait()

    def acknowledgements(self) -> dict[Fact, float]:
        """Those of the latest traffic, with their times."""
        whole_lines = self.reports.read_text().split("\n")[:-1]
        return {tuple(fact): moment for moment, *fact in map(json.loads, whole_lines)}

    def wait_for_clients(self, moment: float, kinds: set[str] = clients.KINDS) -> None:
        """Waits for an acknowledgement of each kind after that moment."""

        def has_progressed(kind: str) -> bool:
            assert self.clients.poll() is None, f"a client failed:\n{self.client_log.read_text()[-1500:]}"
            return time.time() > moment and any(fact[0] == kind and at > moment for fact, at in self.acknowledgements().items())

        for kind in kinds:
            wait_for(f"an acknowledgement of the kind {kind!r}", functools.partial(has_progressed, kind), max(0, moment - time.time()) + 120)

    def restore(self, safe_until: float) -> float | None:
        """Starts on the lost directory, and checks its contents. Returns the time of the oldest lost acknowledgement."""
        assert not (self.data / "orders-0").exists()
        self.start()
        acknowledged = self.acknowledgements()
        self.accepted |= {fact[1] for fact in acknowledged if fact[0] == "accepting"}
        users = subprocess.check_output([self.binary, "users", "list", "--data-dir", self.data], env={}, text=True)
        found = contents.facts(self, re.findall(r"^reader-\S+", users, re.MULTILINE), self.accepted)
        assert self.restored <= found, f"lost after an earlier restore had them: {sorted(self.restored - found)[:10]}"
        self.restored = found
        lost = sorted((at, fact) for fact, at in acknowledged.items() if fact[0] in clients.KINDS and fact not in found)
        too_old = [f"{fact} by {safe_until - at:.1f} s" for at, fact in lost if at <= safe_until]
        assert not too_old, f"{len(too_old)} lost acknowledgements are older than the limit: {too_old[:5]}"
        assert not re.search(f"X-Amz-Signature|{re.escape(SECRET_KEY)}", self.log.read_text()), "the log contains a secret"
        return lost[0][0] if lost else None


def drill(binary: str, store: Store, directory: Path, rounds: int, seed: int, max_loss: float, every: int) -> Iterator[str]:
    """Each round continues with the directory that the previous one restored. The link to the store is slow."""
    chance = random.Random(seed)
    with Relay(store.port, is_slow=True) as relay, Site(binary, directory, relay.endpoint, f"--backup-every={every}s") as site:
        site.set_up()
        for number in range(1, rounds + 1):
            with site.traffic():
                site.wait_for_clients(time.time() + max_loss + chance.uniform(0, every), {"order"})
                assert not site.backup_warnings(), site.backup_warnings()
                killed = time.time()
                site.lose()
            oldest_lost = site.restore(killed - max_loss) or killed
            yield f"round {number} lost the last {max(0, killed - oldest_lost):.1f} s, and kept {len(site.restored)} acknowledgements"


def shutdown(binary: str, store: Store, directory: Path) -> Iterator[str]:
    """A clean stop loses nothing. While the store is down, a broker starts with its directory, but not without it."""
    with Relay(store.port) as relay, Site(binary, directory, relay.endpoint) as site:
        site.set_up()
        site.stop()
        relay.fault = "closed"
        site.start()
        with site.traffic():
            relay.fault = None
            site.wait_for_backup(time.time())
            site.wait_for_clients(time.time())
            site.stop()
        site.lose()
        relay.fault = "closed"
        assert not site.try_start() and site.process.returncode == 1, "an empty broker must exit with 1 while the store is down"
        relay.fault = None
        site.restore(time.time())
        yield f"kept all {len(site.restored)} acknowledgements"


def slow_shutdown(binary: str, store: Store, directory: Path) -> Iterator[str]:
    """A stop waits for an upload that takes longer than a stall may, but not for a silent store."""
    # The relay carries these in 48 s.
    records, size = 240, 500_000
    with Relay(store.port, is_slow=True) as relay, Site(binary, directory, relay.endpoint) as site:
        site.start()
        site.wait_for_backup(0)
        lines = site.connect()
        for _ in range(records):
            lines.ok(f"PRODUCE import -1 {size}", random.randbytes(size) + b"\n")
        site.stop()
        site.lose()
        relay.is_slow = False
        site.start()
        assert site.connect().rows("OFFSETS import") == [["0", "0", str(records)]]
        yield "waited for the whole upload"
        relay.fault = "silent"
        site.process.terminate()
        assert site.process.wait(120) == 1 and "no progress" in site.output()
        yield "gave up on a silent store, and exited with 1"


def outage(binary: str, store: Store, directory: Path, fault: str, seconds: float) -> Iterator[str]:
    """Clients and retention continue while the store fails, and the backup catches up by itself."""
    with Relay(store.port) as relay, Site(binary, directory, relay.endpoint) as site:
        site.set_up()
        with site.traffic():
            site.wait_for_backup(0)
            relay.fault, began = fault, time.time()
            wait_for("a request to the store", lambda: relay.failed_requests)
            first_failure, lines = time.time(), site.connect()
            log_start = lines.rows("OFFSETS events")[0][1]
            site.wait_for_clients(first_failure + seconds)
            assert lines.rows("OFFSETS events")[0][1] != log_start, "retention was paused during the outage"
            # A silent store is noticed only after the timeouts.
            if fault != "silent":
                wait_for("a warning", site.backup_warnings)
            assert site.backup_time() < first_failure, "the metric reports a backup that the store never confirmed"
            relay.fault, ended = None, time.time()
            site.wait_for_backup(ended)
            caught_up = time.time()
            wait_for("the end of the warnings", lambda: not site.backup_warnings())
            site.lose()
        site.restore(ended)
        times = [at for fact, at in site.acknowledgements().items() if fact[0] == "order" and at > began]
        pause = max(later - earlier for earlier, later in itertools.pairwise(times))
        # A broker that waited for the store would pause for the whole outage. Short delays are a subject for the benchmark.
        assert pause < seconds / 2, f"a producer waited for {pause:.1f} s"
        yield f"failed requests: {relay.failed_requests}; longest time between two orders: {pause:.2f} s; caught up in {caught_up - ended:.0f} s"
