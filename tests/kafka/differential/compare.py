"""The differences between two responses, without what each broker may choose freely."""

import gzip
import os
import re
import struct
import zlib

from broker import ROOT

from . import codec

with open(
    os.path.join(ROOT, "tests/data/kafka/wire/errors.txt"), encoding="utf-8"
) as file:
    ERRORS = {int(code): name for code, name in map(str.split, file)}

IGNORED = re.compile(r".*ErrorMessage|ThrottleTimeMs|FinalizedFeaturesEpoch")
# Compared only as set or not set.
OPAQUE = re.compile(
    r"ClusterId|Leader|LogDir|MemberId|Port|ProducerId|SessionId|TopicId|Last\w*Timestamp|TransactionStartTimeMs|(Total|Usable)Bytes"
)
# What identifies an element of an array. Kafka's order is often that of a hash table.
KEYS = "ApiKey ResourceType ResourceName GroupId TransactionalId Key Name Topic TopicName TopicId Source Index Partition PartitionId PartitionIndex User MemberId".split()
# Both brokers start a member id with the client id or the instance id.
NAMED_MEMBER = re.compile(r"member\d+")


def normalize(value, prefix, names, field=""):
    """Turns arrays of structures into dicts. Omits internal topics, topics without partitions, and what other episodes left. `names` has topic names by id."""
    if isinstance(value, dict) and "AcquiredRecords" in value:
        others = {name: inner for name, inner in value.items() if not name.endswith("Records")}
        return {**normalize(others, prefix, names), "AcquiredRecords": delivered(value)}
    if isinstance(value, dict) and value.get("GroupState") == "Empty" and "AssignmentEpoch" in value:
        # Under its own name, a pattern can tell it from the epoch of a live group.
        value = {name.replace("AssignmentEpoch", "AssignmentEpochWhileEmpty"): inner for name, inner in value.items()}
    if isinstance(value, dict):
        return {
            name: normalize(inner, prefix, names, name)
            for name, inner in value.items()
            if not IGNORED.fullmatch(name)
        }
    if isinstance(value, list) and all(isinstance(one, dict) for one in value):
        elements = {}
        for one in sorted((normalize(one, prefix, names) for one in value), key=repr):
            parts = [
                str(one[name])
                for name in KEYS
                if name in one and not (name == "TopicId" and one.get("Name", one.get("TopicName")))
            ]
            key = "[" + " ".join(parts) + "]"
            is_empty = (
                any(
                    one.get(name) == {}
                    for name in ("Partitions", "PartitionResponses", "PartitionResult")
                )
                and "ErrorCode" not in one
            )
            if not is_empty and not is_placeholder(one) and not re.search(
                r"episode\d+-|__consumer_offsets|__\w+_state", key
            ):
                while key in elements:
                    key += "+"
                elements[key] = one
        return elements
    if field == "TopicId" and value in names:
        return names[value].removeprefix(prefix)
    if field in ("MemberId", "Leader") and (name := NAMED_MEMBER.match(value or "")):
        return name[0]
    if OPAQUE.fullmatch(field):
        return (
            "unset"
            if value in (None, "", -1, codec.NO_ID)
            or (field, value) == ("SessionId", 0)
            else "set"
        )
    if field.endswith("ErrorCode"):
        return ERRORS[value]
    if field == "Records":
        return list(batches(value or b""))
    if isinstance(value, list):
        return sorted(value)
    return value.removeprefix(prefix) if isinstance(value, str) else value


def delivered(partition):
    """Offset, delivery count and batch checksum of each record that a share consumer gets. It skips markers, and records that it did not acquire."""
    found = []
    for acquired in partition["AcquiredRecords"]:
        for offset in range(acquired["FirstOffset"], acquired["LastOffset"] + 1):
            base, _, attributes, content = max(batch for batch in batches(partition["Records"]) if batch[0] <= offset)
            if not attributes & 32:
                found.append((offset, acquired["DeliveryCount"], zlib.crc32(repr((base, content)).encode())))
    return sorted(found)


def is_placeholder(partition):
    """Whether an entry of a share API tells a client no more than its absence would."""
    has_nothing = partition.get("AcquiredRecords") == [] or partition.get("StartOffset") == -1
    return has_nothing and "IsAcknowledged" not in partition and partition["ErrorCode"] == partition.get("AcknowledgeErrorCode", "NONE") == "NONE"


def whole_batches(data):
    """A response may end with part of a batch."""
    while len(data) >= (size := 12 + int.from_bytes(data[8:12])):
        yield data[:size]
        data = data[size:]


def batches(data):
    """Offset, leader epoch, attributes, timestamps and records of each whole batch. Of a transaction marker, only the first three and its type."""
    for batch in whole_batches(data):
        offset, epoch, attributes, first, last = struct.unpack_from(">q4xi5xh4xqq", batch)
        records = batch[61:]
        content = (
            records[:9]
            if attributes & 32
            else (first, last, gzip.decompress(records) if attributes & 1 else records)
        )
        yield offset, epoch, attributes, content


def differences(kafka, ours, path):
    """Lines of the form `path: Kafka's value / ours`. Clients ignore the fields beside an error code, and so does this."""
    if not (isinstance(kafka, dict) and isinstance(ours, dict)):
        if kafka != ours:
            yield f"{path}: {brief(kafka)} / {brief(ours)}"
        return
    names = {**kafka, **ours}
    failures = [
        name
        for name in names
        if name.endswith("ErrorCode") and name != "AcknowledgeErrorCode" and {kafka.get(name), ours.get(name)} != {"NONE"}
    ]
    if kafka.get("AcknowledgeErrorCode") != ours.get("AcknowledgeErrorCode"):
        failures.append("AcknowledgeErrorCode")
    for name in ["Connection"] if "Connection" in names else failures or names:
        inner = path + name if name.startswith("[") else f"{path}.{name}"
        yield from differences(
            kafka.get(name, "absent"), ours.get(name, "absent"), inner
        )


def brief(value):
    return value.get("ErrorCode", "present") if isinstance(value, dict) else value
