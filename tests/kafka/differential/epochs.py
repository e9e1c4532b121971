"""Kafka counts the leader epochs of a partition from 0, and ours follow the clock. An episode counts from the epoch in which it began."""

from .compare import whole_batches


def absolute(value, first, field=""):
    """A request as it goes to a broker whose new partitions had epoch `first`."""
    if isinstance(value, dict):
        return {name: absolute(inner, first, name) for name, inner in value.items()}
    if isinstance(value, list):
        return [absolute(inner, first) for inner in value]
    return value + first if field in ("CurrentLeaderEpoch", "LeaderEpoch") and value >= 0 else value


def relative(value, first, field=""):
    """A response with 0 for epoch `first`, and 1 for any later one."""
    if isinstance(value, dict):
        return {name: relative(inner, first, name) for name, inner in value.items()}
    if isinstance(value, list):
        return [relative(inner, first, field) for inner in value]
    if field == "Records" and value:
        return b"".join(relative_batch(batch, first) for batch in whole_batches(value))
    return min(value - first, 1) if field == "LeaderEpoch" and value >= first else value


def relative_batch(batch, first):
    epoch = relative(int.from_bytes(batch[12:16], signed=True), first, "LeaderEpoch")
    return batch[:12] + epoch.to_bytes(4, signed=True) + batch[16:]
