#!/usr/bin/env python3
"""make.py BINARY DIRECTORY: writes a directory whose file `rollback` uses every field. 0.7.0 wrote `data` this way."""

import re
import socket
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

BINARY, DATA = sys.argv[1:]


def start(data: str) -> tuple[subprocess.Popen[str], tuple[str, int]]:
    flags = ["--data-dir", data, "--listen=127.0.0.1:0", "--fsync=never", "--config=retention.ms=-1"]
    broker = subprocess.Popen([BINARY, *flags], stdout=subprocess.PIPE, text=True)
    return broker, ("127.0.0.1", int(re.search(r"127\.0\.0\.1:(\d+)", broker.stdout.readline())[1]))


def put(value: str) -> None:
    with socket.create_connection(address) as link:
        link.sendall(f"PUT orders {value}\n".encode())
        assert link.recv(100).startswith(b"OK")


def encode(field: str | int | bytes) -> bytes:
    if isinstance(field, str):
        return struct.pack(">h", len(field)) + field.encode()
    return struct.pack(">i", field) if isinstance(field, int) else field


def call(api: int, version: int, *fields: str | int | bytes) -> bytes:
    request = struct.pack(">hhi", api, version, 1) + b"".join(map(encode, ("app", *fields)))
    with socket.create_connection(address) as link, link.makefile("rb") as reader:
        link.sendall(encode(len(request)) + request)
        return reader.read(int.from_bytes(reader.read(4)))[4:]


OFFSET_FETCH, JOIN_GROUP, HEARTBEAT, INIT_PRODUCER_ID, ADD_OFFSETS, TXN_OFFSET_COMMIT = 9, 11, 12, 22, 25, 28

with tempfile.TemporaryDirectory() as original:
    broker, address = start(original)
    put("old")
    broker.terminate()
    broker.wait()
    subprocess.run([BINARY, "restore", original, DATA], check=True)
broker, address = start(DATA)
try:
    put("new")
    call(HEARTBEAT, 0, "evicted", 1, "old-id")
    call(JOIN_GROUP, 0, "unknown", 60_000, "", "fixture", 1, "all", 0)
    call(OFFSET_FETCH, 1, "unknown", 1, "orders", 1, 0)
    call(ADD_OFFSETS, 0, "fenced", struct.pack(">qh", 1, 0), "evicted")
    producer = call(INIT_PRODUCER_ID, 0, "stale", 60_000)[6:]
    call(ADD_OFFSETS, 0, "stale", producer, "evicted")
    call(TXN_OFFSET_COMMIT, 0, "stale", "evicted", producer, 1, "orders", 1, 0, struct.pack(">q", 2), "")
finally:
    broker.terminate()
    broker.wait()
for name in ("LOCK", "spare"):
    Path(DATA, name).unlink()
