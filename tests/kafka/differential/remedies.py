"""Requests that bring the brokers back to the same state after a listed difference, so that the episode can continue.

Each function gets the episode and the named groups of the difference's pattern. The states are compared again afterwards.
"""

from .generate import Assigned


def commit(episode, group, topic, partitions, **member):
    offsets = [{"PartitionIndex": index, "CommittedOffset": 0} for index in partitions]
    episode.exchange("OffsetCommit", 9, {"GroupId": episode.prefix + group, **member, "Topics": [{"Name": episode.prefix + topic, "Partitions": offsets}]})


def give_group_an_offset(episode, group):
    """Then it exists on both brokers. No other request names this topic."""
    episode.create_topic("anchor", 1)
    commit(episode, group, "anchor", [0])


def commit_new_partition(episode, group, topic, partition):
    name = episode.prefix + group
    commit(episode, group, topic, [int(partition)])
    if not episode.history[-1].endswith("-> NONE"):
        commit(episode, group, topic, [int(partition)], MemberId=Assigned(("MemberId", name), ""), GenerationIdOrMemberEpoch=Assigned(("Epoch", name), -1))


def delete_group_in_kafka(episode, group):
    episode.sides[0].call("DeleteGroups", 2, {"GroupsNames": [episode.prefix + group]})


def repeat_on_ours(episode):
    sides, *call = episode.last_call
    sides[1].call(*call)


def reset_settings(episode):
    for side in episode.sides:
        side.reset_settings()
    episode.sides[0].settle()
