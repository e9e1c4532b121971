"""Each trouble begins with its `with`, gives the finding to expect, and is repaired at the end."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import installs

from .services import SERVICES, Shop


@dataclass
class Expected:
    causes: list[str]
    # Patterns that the finding's sentences must all contain.
    mentions: list[str]
    group: str | None = None

    def matches(self, finding: dict) -> bool:
        words = " ".join(finding[key] or "" for key in ("text", "evidence", "advice", "command"))
        return (
            finding["cause"] in self.causes
            and finding["group"] == self.group
            and all(re.search(pattern, words) for pattern in self.mentions)
        )


@contextmanager
def service_exits(shop: Shop) -> Iterator[Expected]:
    shop.stop("mailer")
    yield Expected(["no_members"], ["mailer"], group="mailer")
    shop.start("mailer")


@contextmanager
def topic_is_misspelt(shop: Shop) -> Iterator[Expected]:
    shop.run_job("send", "giftcards", "1", "5")
    yield Expected(["never_written", "no_readers"], ["giftcards", "gift-cards"])
    shop.run_job("send", "gift-cards", "1", "5")
    shop.server.ask("DELETE giftcards")


@contextmanager
def consumer_is_too_slow(shop: Shop) -> Iterator[Expected]:
    seconds_per_record = "0.25"
    shop.restart("recommender", seconds_per_record)
    yield Expected(["falling_behind"], ["recommender"], group="recommender")
    shop.restart("recommender")


@contextmanager
def record_crashes_consumer(shop: Shop) -> Iterator[Expected]:
    shop.server.ask("PUT reviews/1 {}")
    yield Expected(["stuck_at_record", "rebalance_loop"], ["reviews/1"], group="moderation")
    shop.restart("moderation", "skip-invalid")


@contextmanager
def schema_is_refused(shop: Shop) -> Iterator[Expected]:
    """A new release adds a field without a default, and exits at the first refusal."""
    release = installs.finish(shop.command(*SERVICES["accounts"], "phone"), seconds=120)
    assert "409" in release.stderr, f"the registry did not refuse the schema: {release.stderr}"
    yield Expected(["refused"], ["customers", "compatible"])


REPAIRABLE = [service_exits, topic_is_misspelt, consumer_is_too_slow, record_crashes_consumer]
