"""Kafka requests, built without a client library."""

import struct
import time
from collections.abc import Iterable

TOPIC = b"orders"
# Positions in a frame of `produce` and in its response, size included.
PRODUCE_PARTITION_AT = 32 + len(TOPIC)
PRODUCE_ERROR_AT = 22 + len(TOPIC)
PRODUCE_RESPONSE_BYTES = 44 + len(TOPIC)


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def varint(value: int) -> bytes:
    """Encodes a number from 0 to 8,191."""
    return bytes([2 * value] if value < 64 else [2 * value & 0x7F | 0x80, value >> 6])


def frame(key: int, version: int, body: bytes) -> bytes:
    return struct.pack(">ihhih", 10 + len(body), key, version, 1, 0) + body


def batch(records: int, size: int, prefix: bytes = b"") -> bytes:
    """Its values begin with the prefix."""
    bodies = (b"\0\0" + varint(delta) + b"\1" + varint(size) + prefix.ljust(size, b"x") + b"\0" for delta in range(records))
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, records - 1, now, now, -1, -1, -1, records) + b"".join(varint(len(body)) + body for body in bodies)
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def one_topic(name: bytes, partitions: list[bytes]) -> bytes:
    return struct.pack(">ih", 1, len(name)) + name + struct.pack(">i", len(partitions)) + b"".join(partitions)


def produce_batch(topic: bytes, partitions: Iterable[int], data: bytes) -> bytes:
    """Produce v3 with acks=all and the same batch for each partition."""
    parts = [struct.pack(">ii", partition, len(data)) + data for partition in partitions]
    return frame(0, 3, struct.pack(">hhi", -1, -1, 30000) + one_topic(topic, parts))


def produce(records: int, size: int, partition: int = 0, prefix: bytes = b"") -> bytes:
    return produce_batch(TOPIC, [partition], batch(records, size, prefix))


def fetch(offset: int) -> bytes:
    """Fetch v11 without a session, which waits for one byte."""
    head = struct.pack(">iiiibiiih", -1, 60000, 1, 1 << 20, 1, 0, -1, 1, len(TOPIC))
    return frame(1, 11, head + TOPIC + struct.pack(">iiiqqiih", 1, 0, -1, offset, -1, 1 << 20, 0, 0))
