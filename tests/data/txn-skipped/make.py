#!/usr/bin/env python3
"""make.py BINARY: writes `data`, whose producer snapshot has a line `txn skipped`, and its `backup`. 0.7.0 wrote them."""

import re
import socket
import subprocess
import sys
from pathlib import Path

BINARY = sys.argv[1]
LOG = Path("data/orders-0/00000000000000000000.log")


def run(*requests: str) -> int:
    """Sends the requests to a new broker, stops it, and returns the size of the log."""
    flags = ["--data-dir=data", "--listen=127.0.0.1:0", "--fsync=never", "--config=retention.ms=-1"]
    with subprocess.Popen([BINARY, *flags], stdout=subprocess.PIPE, text=True) as broker:
        try:
            port = int(re.search(r"127\.0\.0\.1:(\d+)", broker.stdout.readline())[1])
            with socket.create_connection(("127.0.0.1", port)) as link:
                for request in requests:
                    link.sendall(f"{request}\n".encode())
                    assert link.recv(200).startswith(b"OK")
        finally:
            broker.terminate()
    return LOG.stat().st_size


def zero(start: int, end: int) -> None:
    with LOG.open("r+b") as log:
        log.seek(start)
        log.write(bytes(end - start))


start = run("CREATE orders record.version=3 index.interval.bytes=1", "PUT orders first")
end = run("TXN BEGIN", "PUT orders aborted", "TXN ABORT")
copied = run("PUT orders second")
subprocess.run([BINARY, "backup", "data", "backup"], check=True)
zero(start, end)
LOG.with_name("producers").unlink()
# Damage that the backup cannot repair, so that only the line makes a repair drop the snapshot.
newer = run("PUT orders lost")
run("PUT orders last")
zero(copied, newer)
for name in ("data/LOCK", "data/spare", "backup/spare"):
    Path(name).unlink()
