"""A topic of identical batches, and a bare socket that replays it with Kafka's default fetch sizes.

A client library would cut its batches differently for each broker, which changes the reads too.
"""

import functools
import os
import socket
import struct
import time
from pathlib import Path
from typing import NamedTuple

import frames

PARTITION_FETCH_BYTES = 1 << 20
FETCH_BYTES = 50 << 20
MAX_WAIT_MS = 500
TIMEOUT_SECONDS = 120
# The partitions of the responses to Produce v3 and Fetch v4.
PRODUCED = struct.Struct(">ih16x")
FETCHED = struct.Struct(">ih20xi")

BUFFER = memoryview(bytearray(FETCH_BYTES + PARTITION_FETCH_BYTES))
cached_batch = functools.cache(frames.batch)


class Shape(NamedTuple):
    partitions: int
    batches_per_partition: int
    batch_records: int
    value_bytes: int

    @property
    def batch(self) -> bytes:
        return cached_batch(self.batch_records, self.value_bytes)

    @property
    def end_offset(self) -> int:
        return self.batches_per_partition * self.batch_records

    @property
    def total_bytes(self) -> int:
        return self.partitions * self.batches_per_partition * len(self.batch)


def exchange(connection: socket.socket, request: bytes) -> memoryview:
    """The response is valid until the next call."""
    connection.sendall(request)
    size = int.from_bytes(connection.recv(4, socket.MSG_WAITALL), "big")
    if not size or connection.recv_into(BUFFER, size, socket.MSG_WAITALL) < size:
        raise RuntimeError("the broker closed the connection")
    return BUFFER[:size]


def fill(port: int, topic: str, shape: Shape) -> None:
    request = frames.produce_batch(topic.encode(), range(shape.partitions), shape.batch)
    with socket.create_connection(("127.0.0.1", port)) as connection:
        for _ in range(shape.batches_per_partition):
            for partition, error in PRODUCED.iter_unpack(exchange(connection, request)[14 + len(topic) : -4]):
                if error:
                    raise RuntimeError(f"a Produce to {topic}/{partition} got error {error}")


def replay(connection: socket.socket, topic: str, shape: Shape, round_trip_ms: int = 0) -> int:
    """Returns the number of fetches. A pause after each response stands in for the network."""
    offsets, fetches = dict.fromkeys(range(shape.partitions), 0), 0
    head = struct.pack(">iiiib", -1, MAX_WAIT_MS, 1, FETCH_BYTES, 0)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while min(offsets.values()) < shape.end_offset:
        if time.monotonic() > deadline:
            raise RuntimeError(f"the replay of {topic} is stuck at {offsets}")
        parts = [struct.pack(">iqi", partition, offset, PARTITION_FETCH_BYTES) for partition, offset in offsets.items()]
        response = exchange(connection, frames.frame(1, 4, head + frames.one_topic(topic.encode(), parts)))
        position = 18 + len(topic)
        for _ in parts:
            partition, error, length = FETCHED.unpack_from(response, position)
            position += FETCHED.size
            if error:
                raise RuntimeError(f"a Fetch of {topic}/{partition} got error {error}")
            if length >= len(shape.batch):
                if struct.unpack_from(">q", response, position)[0] != offsets[partition]:
                    raise RuntimeError(f"a Fetch of {topic}/{partition} did not begin at {offsets[partition]}")
                # As in the Java client, a partition that got records moves to the end.
                offsets[partition] = offsets.pop(partition) + length // len(shape.batch) * shape.batch_records
            position += max(length, 0)
        fetches += 1
        if round_trip_ms:
            time.sleep(round_trip_ms / 1000)
    return fetches


def evict(data: Path, topic: str) -> None:
    """Drops the topic's segments from the page cache."""
    for path in data.glob(f"{topic}-*/*.log"):
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
