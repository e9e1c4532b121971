#!/usr/bin/env python3
"""make.py BROKER DIRECTORY: writes a directory as after a power cut, with transactions, a queue, a trim, and records that only the journal has."""

import os
import pathlib
import socket
import subprocess
import sys
import time

data = pathlib.Path(sys.argv[2])
flags = ["--listen", "127.0.0.1:0", "--config", "segment.index.bytes=1024"]
broker = subprocess.Popen([sys.argv[1], "--data-dir", data, *flags], stdout=subprocess.PIPE, text=True)
assert broker.stdout
port = int(broker.stdout.readline().split("127.0.0.1:")[1].split(",")[0])
stream = socket.create_connection(("127.0.0.1", port)).makefile("rw")


def ask(*lines: str) -> None:
    print(*lines, sep="\n", file=stream, flush=True)
    for line in lines:
        response = stream.readline()
        assert response.startswith("OK"), (line, response)


try:
    ask("CREATE wide partitions=2", "CREATE jobs record.version=3")
    ask("TXN BEGIN id=a", "PUT jobs aborted", "TXN ABORT", "TXN BEGIN id=a", "PUT jobs done", "PUT jobs waiting", "TXN COMMIT")
    ask("TAKE workers jobs")
    ask("ACCEPT " + stream.readline().split("\t")[0])
    for _ in range(70):
        ask("PUT wide/0 old", "PUT wide/1 old")
    time.sleep(13)  # Until the journal exists and the segments are synced.
    ask("TRIM wide/0 69", "TRIM wide/1 69")
    synced = {log: log.stat().st_size for log in data.glob("wide-*/*.log")}
    ask("PUT wide/0 left", "PUT wide/1 right")
finally:
    broker.kill()
    broker.wait()
for log, size in synced.items():
    os.truncate(log, size)
# The rest of these files is zeros.
for path in [*data.glob("journal.*"), *data.glob("*/*index")]:
    os.truncate(path, min(path.stat().st_size, 1008))
for path in data.iterdir():
    if path.is_socket() or path.name in ("LOCK", "spare"):
        path.unlink()
