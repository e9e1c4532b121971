"""Starts the mini-broker program of this package for a test."""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.metadata
import subprocess
from collections.abc import Iterator

__all__ = ["Broker", "start"]

# The broker lives as long as this command, which ends with its stdin: also when Python is killed.
_COMMAND = ["/bin/sh", "-c", 'echo "$KAFKA_BOOTSTRAP_SERVERS $SCHEMA_REGISTRY_URL"; read -r _ || true']


@dataclasses.dataclass(frozen=True)
class Broker:
    """The addresses of a running broker."""

    bootstrap_servers: str
    schema_registry_url: str


def _program() -> str:
    """The installed program, whose directory need not be on the PATH."""
    files = importlib.metadata.files("mini-broker") or []
    return next((str(file.locate()) for file in files if file.name == "mini-broker"), "mini-broker")


@contextlib.contextmanager
def start(*flags: str) -> Iterator[Broker]:
    """Runs an empty broker on a free port, with the flags of `mini-broker run`. Its log goes to stderr."""
    # A session of its own keeps Ctrl-C from stopping the broker before the test's teardown.
    arguments = [_program(), "run", *flags, "--", *_COMMAND]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        assert process.stdin and process.stdout
        addresses = process.stdout.readline().split()
        if not addresses:
            raise RuntimeError(f"mini-broker did not start with the flags {list(flags)} (exit code {process.wait()}); its stderr has the cause")
        try:
            yield Broker(*addresses)
        finally:
            # A forked child of the test may hold the pipe open, so closing it is not enough.
            with contextlib.suppress(BrokenPipeError):
                process.communicate("\n")
