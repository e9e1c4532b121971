"""make.py BINARY: how `stopped`, `killed` and `torn` were written, with the binary of 1d36c5a."""

import os
import re
import signal
import socket
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def broker(data, stop):
    """Runs a broker, and yields a function that sends requests and returns the rows of the last one."""
    flags = ["--listen", "127.0.0.1:0", "--data-dir", data, "--config", "segment.index.bytes=1024", "--config", "retention.ms=-1"]
    with subprocess.Popen([sys.argv[1], *flags], stdout=subprocess.PIPE, text=True) as process:
        port = int(re.search(r":(\d+),", process.stdout.readline())[1])
        stream = socket.create_connection(("127.0.0.1", port)).makefile("rw")

        def ask(*lines, rows=0):
            print(*lines, sep="\n", file=stream, flush=True)
            for line in lines:
                response = stream.readline()
                assert response.startswith("OK"), (line, response)
            return [stream.readline().split("\t") for _ in range(rows)]

        try:
            yield ask
        finally:
            process.send_signal(stop)


def fill(ask, data):
    """Returns the sizes of the segments before the last records, which only the journal makes durable."""
    ask("CREATE wide partitions=2", "CREATE jobs record.version=3")
    ask("TXN BEGIN id=a", "PUT jobs aborted", "TXN ABORT")
    ask("TXN BEGIN id=a", "PUT jobs done", "PUT jobs waiting", "COMMIT readers jobs/0 1", "TXN COMMIT")
    ask("ACCEPT " + ask("TAKE workers jobs", rows=1)[0][0])
    for _ in range(70):
        ask("PUT wide/0 old", "PUT wide/1 old")
    time.sleep(13)  # Until the journal exists and the segments are synced.
    ask("TRIM wide/0 69", "TRIM wide/1 69")
    synced = {log: log.stat().st_size for log in data.glob("wide-*/*.log")}
    ask("PUT wide/0 left", "PUT wide/1 right")
    for user in (["root", "--admin"], ["ann", "--read", "jobs"]):
        command = [sys.argv[1], "users", "add", *user, "--password-stdin", "--data-dir", data]
        subprocess.run(command, input=f"password of {user[0]}\n", text=True, check=True)
    ask("AUTH root password of root", "TXN BEGIN id=b", "PUT jobs open")
    return synced


def tear(data):
    """Leaves a `.torn` file beside a sealed segment, whose only value is deleted in a later one."""
    with broker(data, signal.SIGKILL) as ask:
        ask("CREATE users cleanup.policy=compact segment.bytes=1024 delete.retention.ms=1 min.cleanable.dirty.ratio=0.01")
        ask("PUT users:anna home address")
    with open(data / f"users-0/{0:020}.log", "r+b") as segment:
        segment.write(segment.read()[:20])
    with broker(data, signal.SIGTERM) as ask:
        ask("PUT users:filler " + "x" * 950)
        ask("PRODUCE users 4 -1\nanna")
        ask("PUT users:filler " + "y" * 950)
        ask("PUT users:bob kept")


here = Path(__file__).parent
with broker(here / "stopped", signal.SIGTERM) as ask:
    fill(ask, here / "stopped")
with broker(here / "killed", signal.SIGKILL) as ask:
    synced = fill(ask, here / "killed")
for log, size in synced.items():
    os.truncate(log, size)
tear(here / "torn")
# The rest of these files is zeros.
for path in here.glob("killed/*/*index"):
    os.truncate(path, min(path.stat().st_size, 1008))
for path in here.glob("killed/journal.*"):
    os.truncate(path, len(path.read_bytes().rstrip(b"\0")) + 64)
for path in here.glob("*/*"):
    if path.is_socket() or path.name in ("LOCK", "spare"):
        path.unlink()
