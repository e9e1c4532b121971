"""`explain` is quiet in a healthy shop, and puts each of five troubles first within two minutes.

Real clients run on their default settings. The test asks `explain` about once a second, from the
first client's start. Every finding fails it, except a single one for the current trouble. A run
continues after a wrong answer, so that it reports all of them.
"""

import contextlib
import dataclasses
import json
import time
from collections.abc import Callable

from broker import Broker

from . import troubles
from .services import BUSY_SERVICES, SERVICES, STREAMS_TOPICS, Shop, install_clients

TOPICS = 31
GROUPS = 17
DEADLINE_SECONDS = 120
# Longer than the broker waits before it reports a group without members or commits.
HEALTHY_SECONDS = 75
# A trouble must stay first for so long, which also gives a duplicate the time to appear.
STEADY_SECONDS = 10


class Observer:
    """Polls `explain`, and collects its wrong answers."""

    def __init__(self, shop: Shop) -> None:
        self.shop = shop
        self.begin = time.monotonic()
        self.expected: troubles.Expected | None = None
        self.answer: dict = {}
        self.failures: list[str] = []

    def log(self, text: str) -> None:
        print(f"  {time.monotonic() - self.begin:3.0f} s  {text}", flush=True)

    def fail(self, failure: str, evidence: dict) -> None:
        if failure not in self.failures:
            self.failures.append(failure)
            self.log(f"WRONG: {failure}: {json.dumps(evidence)}")

    def poll(self) -> None:
        self.shop.check_running()
        self.answer = json.loads("".join(self.shop.server.run("explain", "--json")))
        wanted = self.expected_finding()
        for finding in self.answer["findings"]:
            if finding is not wanted:
                subject = finding["group"] or finding["topic"] or "the broker"
                self.fail(f"unexpected {finding['cause']} for {subject}", finding)

    def expected_finding(self) -> dict | None:
        if self.expected is None:
            return None
        return next(filter(self.expected.matches, self.answer["findings"]), None)

    def is_first(self) -> bool:
        return self.answer["findings"][:1] == [self.expected_finding()]

    def watch(self, until: Callable[[], bool], seconds: int = DEADLINE_SECONDS) -> bool:
        """Polls until the condition holds. Returns false if the time runs out first."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.poll()
            if until():
                return True
            time.sleep(1)
        return False

    def await_progress(self, *names: str) -> None:
        """Waits until each of these services has handled another record."""
        before = {name: len(self.shop.handled(name)) for name in names}

        def stalled() -> list[str]:
            return [name for name in names if len(self.shop.handled(name)) == before[name]]

        assert self.watch(lambda: not stalled()), f"no progress in {stalled()}"

    def expect_first(self, name: str, expected: troubles.Expected) -> None:
        self.log(name)
        self.expected = expected
        if not self.watch(self.is_first):
            self.fail(f"{name} did not come first", self.answer)
            return
        self.log(f"first: {self.answer['findings'][0]['text']}")
        if self.watch(lambda: not self.is_first(), STEADY_SECONDS):
            self.fail(f"{name} did not stay first", self.answer)

    def expect_recovery(self, name: str) -> None:
        # The finding must go, and not only lose its details.
        self.expected = dataclasses.replace(self.expected, mentions=[])
        self.await_progress(*BUSY_SERVICES)
        if not self.watch(lambda: self.expected_finding() is None):
            self.fail(f"{name} is still reported after its repair", self.answer)
        self.expected = None


def open_shop(shop: Shop, observer: Observer) -> None:
    shop.create_topics()
    # The mailer is older than this run of the broker. A new group that closes within ten minutes
    # is taken for a look at its topics, and is no finding.
    for partition in range(3):
        shop.server.ask(f"COMMIT mailer shipments/{partition} 0")
    shop.server.kill()
    shop.server.restart()
    # A retired group has only offsets.
    for partition in range(3):
        shop.server.ask(f"COMMIT legacy-export orders/{partition} 0")
    for name in SERVICES:
        shop.start(name)
        observer.poll()
    observer.await_progress(*BUSY_SERVICES)
    # Streams begins with a backlog, so timestamps go backwards in its repartition topic.
    shop.start_streams()
    has_counted = observer.watch(lambda: bool(shop.server.run("consume", "search-counts")))
    assert has_counted, "Kafka Streams wrote no counts"


def do_routine_work(shop: Shop, observer: Observer) -> None:
    """All of this is healthy, but resembles a trouble."""
    assert shop.run_job("drain", "nightly-report", "orders"), "the nightly job had no backlog"

    equal_lines = "".join(f"{18 + number % 7}\n" for number in range(500))
    shop.server.run("produce", "temperatures", text=equal_lines)

    # An outbox relay restarts, and sends its last row again.
    shop.run_job("send", "supplier-orders", "1", "40")
    shop.run_job("send", "supplier-orders", "40", "80")

    for name in ("billing-1", "shipping", "ledger", "price-cache-1", "product-cache"):
        shop.restart(name)
        observer.await_progress(name)


def check_shop(shop: Shop, observer: Observer) -> None:
    """A quiet answer means nothing unless the whole shop is at work."""
    observer.await_progress(*BUSY_SERVICES)
    names = [row.split("\t")[0] for row in shop.server.ask("TOPICS")]
    topics = {name for name in names if not name.startswith("_")}
    assert len(topics) == TOPICS and topics.issuperset(STREAMS_TOPICS), topics
    groups = shop.server.ask("GROUPS")
    assert len(groups) == GROUPS, groups
    entries = shop.handled("ledger")
    assert len(entries) == len(set(entries)) + 1, "the ledger must repeat exactly one record"


def run() -> None:
    clients = install_clients()
    # With syncs, a busy machine would rightly get the warning about a slow disk.
    server = Broker(["--schema-writes", "--fsync", "never"])
    with server, contextlib.closing(Shop(server, clients)) as shop:
        observer = Observer(shop)
        open_shop(shop, observer)
        observer.log("the shop is open")
        do_routine_work(shop, observer)
        observer.watch(lambda: False, HEALTHY_SECONDS)
        check_shop(shop, observer)
        observer.log(observer.answer["summary"])
        # After ten minutes, the broker reports a group whose consumer it has never seen.
        server.ask("FORGET legacy-export")

        for trouble in troubles.REPAIRABLE:
            with trouble(shop) as expected:
                observer.expect_first(trouble.__name__, expected)
            observer.expect_recovery(trouble.__name__)
        # This one is last, because a refusal stays in the answer for 15 minutes.
        with troubles.schema_is_refused(shop) as expected:
            observer.expect_first("schema_is_refused", expected)

        assert not observer.failures, f"{'; '.join(observer.failures)}; logs in {server.directory}"
