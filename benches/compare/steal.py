"""Detects a busy host: an idle virtual machine can still lose much of its CPU time to others."""

import sys
from collections.abc import Callable
from pathlib import Path

FIGURE = "steal time, %"
QUIET_PERCENT = 3
ATTEMPTS = 3


def ticks() -> tuple[int, int]:
    """The steal time and the total time of all cores since boot."""
    # Steal time is the eighth counter. The guest times after it are already part of the first two.
    counters = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    return counters[-1], sum(counters)


def quiet_run(name: str, load: Callable[..., dict[str, float]], *arguments: object, attempts: int = ATTEMPTS) -> dict[str, float]:
    """Repeats a load while the host disturbs it. Returns the run with the least steal time."""
    runs = []
    for attempt in range(1, attempts + 1):
        stolen_before, total_before = ticks()
        result = load(*arguments)
        stolen, total = ticks()
        percent = 100 * (stolen - stolen_before) / (total - total_before)
        runs.append({**result, FIGURE: percent})
        if percent <= QUIET_PERCENT:
            break
        print(f"{name}: the host took {percent:.1f}% of the CPU time in attempt {attempt} of {attempts}", file=sys.stderr)
    return min(runs, key=lambda run: run[FIGURE])
