"""Intended differences. Each key is the first cell of a row in docs/kafka.md; its patterns match the start of
`<line of compare.differences> <- <request> <- <earlier requests of the episode>`.
"""

KNOWN = {
    "APIs and features": [
        r"ApiVersions\.\w+\[.*\]: present / absent",
        r"ApiVersions\.ApiKeys\[(24|66)\]\.MaxVersion",
        r"ApiVersions\.SupportedFeatures\S+(MinVersion:|: absent / present)",
    ],
    "Replication factor": [
        r"CreateTopics.*: INVALID_REPLICATION_FACTOR / [^<]*<- [^<]*'ReplicationFactor': 3"
    ],
    "Controller quorum": [
        r"DescribeQuorum\S*(Listeners|LogEndOffset|ReplicaDirectoryId|HighWatermark|LeaderEpoch)"
    ],
    "Misspelt topic": [r"Metadata.*: UNKNOWN_TOPIC_OR_PARTITION / NONE"],
    "Impossible topic name": [
        r"[^<]*bad name.*: UNKNOWN_TOPIC_OR_PARTITION / INVALID_TOPIC_EXCEPTION"
    ],
    "Request with several faults": [
        r"[^<]*ErrorCode: (UNKNOWN_TOPIC_OR_PARTITION|TOPIC_ALREADY_EXISTS|UNSUPPORTED_VERSION) / (?!NONE|absent)",
        r"[^<]*: INVALID_\w+ / UNKNOWN_TOPIC_OR_PARTITION",
        r"Produce.*: (INVALID_TXN_STATE|TRANSACTION_ABORTABLE) / (CORRUPT|INVALID_RE|INVALID_TI|MESSAGE)",
    ],
    "Request that Kafka fails on": [r"[^<]*ErrorCode: UNKNOWN_SERVER_ERROR / "],
    "Batch with offset deltas other than 0, 1, 2 …": [
        r"Produce.*: NONE / INVALID_RECORD[^<]*<- [^<]*flaw='deltas'"
    ],
    "Partition or group named twice in a request": [
        r"\w*AlterConfigs.*\]\+: INVALID_REQUEST / absent"
    ],
    "Size of a partition": [r"DescribeLogDirs.*PartitionSize: [1-9]\d* / 0 "],
    "Logins on a broker without users": [
        r"Sasl\w+\.ErrorCode: ILLEGAL_SASL_STATE / ",
        r"AlterUserScram.* / CLUSTER_AUTHORIZATION_FAILED",
    ],
    "Group without members or offsets": [
        r"(ListGroups.*: present / absent|.*: Empty / Dead|.*: NONE / GROUP_ID_NOT_FOUND).* <- (DeleteTopics|OffsetDelete|TxnOffsetCommit|OffsetCommit [^<]*xxx)",
    ],
    "`DescribeGroups` during a rebalance": [
        r"DescribeGroups.*MemberAssignment: .* / b'' .* <- SyncGroup.* <- JoinGroup"
    ],
    "[Consumer protocol](groups.md#the-consumer-protocol)": [r"ConsumerGroupHeartbeat\.HeartbeatIntervalMs"],
    "ConsumerGroupHeartbeat to an unknown group": [r"ConsumerGroupHeartbeat\.ErrorCode: GROUP_ID_NOT_FOUND / UNKNOWN_MEMBER_ID"],
    "Change of a member's assignor": [
        r"ConsumerGroupHeartbeat\.MemberEpoch: \d+ / \d"
    ],
    "Group settings": [
        r"DescribeConfigs\.Results\[32 \w+\]\.Configs\[(share|streams|consumer\.(assign|heartbeat))"
    ],
    "`InitProducerId` without a transactional id": [
        r"InitProducerId.*: INVALID_REQUEST / NONE <- [^<]*'TransactionalId': None"
    ],
    "Transactional batch without a producer id": [
        r"Produce.* / INVALID_PRODUCER_ID_MAPPING <- [^<]*producer='missing'"
    ],
    "`TxnOffsetCommit`": [
        r"TxnOffsetCommit.*: NONE / INVALID_TXN_STATE.* <- (AddOffsetsToTxn|TxnOffsetCommit 5)",
        r"EndTxn.*: INVALID_TXN_STATE / NONE.* <- TxnOffsetCommit 5",
    ],
    "Partition of a transaction that gets no record": [
        r"[^<]*(Offset|Watermark|Records|Size|Timestamp|OUT_OF_RANGE|ActiveProducers).* <- (AddPartitionsToTxn|Produce 1[23]).* <- (EndTxn|InitProducerId)",
    ],
    "`InitProducerId` during a transaction": [
        r"InitProducerId\.ProducerEpoch: [1-9]\d* / [1-9]"
    ],
    "Commit with a generation to a group that never had members": [
        r"\w*OffsetCommit[^<]*: (UNKNOWN_MEMBER_ID|GROUP_ID_NOT_FOUND) / ILLEGAL_GENERATION"
    ],
    "`ConsumerGroupDescribe` after a topic is deleted": [
        r"ConsumerGroupDescribe.*TopicPartitions[^<]*: absent / present.* <- DeleteTopics"
    ],
    "Leader epoch": [r"[^<]*(LeaderEpoch: [1-9]\d* / 0|: FENCED_LEADER_EPOCH / |NodeEndpoints: present).* <- restart"],
    "`ConsumerGroupDescribe` during a revocation": [
        r"ConsumerGroupDescribe[^<]*\.Assignment\.[^<]*: present / absent(.* <- ConsumerGroupHeartbeat){2}",
    ],
    "Deleting an unknown setting": [r"Incremental[^<]*: NONE / INVALID_CONFIG <- [^<]*'colour', 'ConfigOperation': 1"],
    "`ListOffsets` by time": [r"ListOffsets[^<]*: \d+ / -1 .* <- (EndTxn|InitProducerId)"],
    "Response to a duplicate batch": [r"Produce[^<]*LogAppendTimeMs: \d+ / -1"],
    "Broker settings": [
        r"DescribeConfigs\.Results\[4 0?\]\.Configs\[(?!log\.retention\.bytes)",
        r"\w*AlterConfigs\.Responses\[4 .*: NONE / INVALID_REQUEST[^<]*<- [^<]*'(colour|num\.partitions)'",
        r"ListConfigResources\.ConfigResources\[8 0\]",
    ],
    "`min.insync.replicas`": [
        r"[^<]*\[min\.insync\.replicas\]\.(ConfigSource: 3|Synonyms)",
        r"AlterConfigs\.Responses\[4 \]\.ErrorCode: INVALID_CONFIG / ",
    ],
    "Descriptions of settings": [
        r"DescribeConfigs.*\.Documentation: ",
        r"[^<]*\.Synonyms\[\S+ 5\]: ",
        r"[^<]*\.Configs\[record\.version\]: absent",
    ],
    "Response to `CreateTopics`": [
        r"CreateTopics.*\.Value: (\S*,? \S+|[+.]\d+|1|1e-4|False) / ",
        r"CreateTopics\S+TopicId: set / unset[^<]*<- [^<]*'validateOnly': True",
    ],
    "Null as the value of a setting": [
        r"(CreateTopics|AlterConfigs).*: INVALID_(CONFIG|REQUEST) / [^<]*<- [^<]*'Value': None"
    ],
}
