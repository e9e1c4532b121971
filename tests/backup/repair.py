"""`repair --from` a store: what it downloads, and that it can be killed at any step."""

import itertools
import random
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from machine import TIMEOUT, Machine
from relay import Relay
from store import BUCKET, Store, Unavailable, variables

TRANSACTIONS = 6
# A batch with a value of one byte, and a marker.
BATCH_BYTES, MARKER_BYTES = 69, 78
BALLAST_BYTES = 16_000_000
# Every change of a name, and the syncs that follow the writes.
CALLS = ("/^rename", "/^unlink", "fsync", "fdatasync")


def fill(machine: Machine, ballast_bytes: int) -> None:
    """Commits the even numbers, and aborts the odd ones."""
    machine.start()
    lines = machine.connect()
    lines.ok(f"CREATE orders record.version=3 index.interval.bytes=1 segment.bytes={2 * (BATCH_BYTES + MARKER_BYTES)}")
    for number in range(TRANSACTIONS):
        for request in ("TXN BEGIN id=shop", f"PUT orders {number}", "TXN ABORT" if number % 2 else "TXN COMMIT"):
            lines.ok(request)
    for _ in range(ballast_bytes // 500_000):
        lines.ok("PRODUCE ballast -1 500000", random.randbytes(500_000) + b"\n")
    machine.stop()


def segments(machine: Machine) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in sorted(machine.data.glob("orders-0/*.log"))}


def committed(machine: Machine) -> set[int]:
    """Starts the broker, and reads from each transaction on."""
    machine.start()
    lines, values = machine.connect(), set()
    for offset in range(0, 2 * TRANSACTIONS, 2):
        status, count, *_ = lines.request(f"READ orders {offset} as=value").split()
        if status == "OK":
            values.update(int(lines.stream.readline()) for _ in range(int(count)))
    machine.stop()
    return values


def damage(machine: Machine) -> None:
    """Destroys an aborted batch and a segment, and has the broker store a producer snapshot that lacks them."""
    first, second, *_ = segments(machine)
    with first.open("r+b") as file:
        file.seek(BATCH_BYTES + MARKER_BYTES)
        file.write(bytes(BATCH_BYTES))
    second.unlink()
    first.with_name("producers").unlink()
    assert committed(machine) == {0, 4}


def from_store(binary: str, store: Store, directory: Path, kills: bool) -> Iterator[str]:
    if kills and not shutil.which("strace"):
        raise Unavailable("strace is not installed")
    directory.mkdir()
    data, damaged, location = directory / "data", directory / "damaged", f"s3://{BUCKET}/{directory.name}"
    serve = [binary, "--listen=127.0.0.1:0", "--data-dir", data]
    repair = [binary, "repair", data, "--from", location, "--yes"]
    with Relay(store.port) as relay, Machine(serve, variables(relay.endpoint), data, directory / "broker.log") as machine:

        def run(*command: str | Path, codes: tuple[int, ...] = (0,)) -> int:
            result = subprocess.run(command, env=machine.env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
            assert result.returncode in codes, result
            return result.returncode

        def finish() -> None:
            run(*repair)
            repaired = segments(machine)
            assert {path: repaired.pop(path) for path in intact} == intact
            # A start on the damaged log repeats the marker of a stored commit, in a new segment.
            assert all(len(added) % MARKER_BYTES == 0 for added in repaired.values())
            assert committed(machine) == {0, 2, 4}

        fill(machine, 0 if kills else BALLAST_BYTES)
        run(binary, "backup", data, location)
        intact = segments(machine)
        damage(machine)
        if not kills:
            before = relay.down.bytes
            finish()
            downloaded = relay.down.bytes - before
            assert downloaded < BALLAST_BYTES / 2, f"downloaded {downloaded} bytes"
            yield f"downloaded {downloaded:,} of {BALLAST_BYTES:,} bytes"
            return
        shutil.copytree(data, damaged)
        for call in CALLS:
            for number in itertools.count(1):
                shutil.rmtree(data)
                shutil.copytree(damaged, data)
                if not run(shutil.which("strace"), f"--trace={call}", f"--inject={call}:signal=KILL:when={number}", *repair, codes=(0, -9)):
                    break
                assert {0, 4} <= committed(machine) <= {0, 2, 4}, f"after a kill at {call} number {number}"
                finish()
            assert number > 1, f"the repair never called {call}"
            yield f"survived a kill at each of {number - 1} calls of {call}"
