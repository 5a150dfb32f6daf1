"""The allowed differences between responses, and why clients are unaffected."""

import re

import settings

# Fields whose values are specific to each broker.
OWN = {"ClusterId", "TopicId", "Host", "Port", "LogDir", "ErrorMessage", "BatchIndexErrorMessage", "Documentation",
       "ProducerId", "TotalBytes", "UsableBytes", "ReplicaDirectoryId", "FinalizedFeaturesEpoch"}

# Fields that identify a list item.
IDENTITY = ["ApiKey", "ResourceType", "ResourceName", "Name", "Topic", "TopicName", "GroupId", "PartitionIndex", "PartitionId",
            "MemberId", "User"]

# Lists whose order is significant.
ORDERED = {"Synonyms", "RecordErrors"}

# Unsupported API keys: delegation tokens (38 to 41), the share coordinator, streams groups and controller APIs.
# A missing version of any other API is a difference.
NOT_SERVED = "38|39|40|41|8[013-9]|9[34]"
OWN_VALUES = "|".join(name.replace(".", r"\.") for name in (
    "advertised.listeners", "listeners", "remote.log.storage.system.enable", "listener.security.protocol.map",
    "log.dir", "log.dirs", "background.threads", "num.io.threads", "num.network.threads",
    "num.recovery.threads.per.data.dir", "max.connections", "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.dedupe.buffer.size",
    "group.initial.rebalance.delay.ms", "group.coordinator.rebalance.protocols", "sasl.enabled.mechanisms",
    "log.retention.ms", "log.roll.ms", "log.roll.jitter.ms", "log.flush.interval.ms",
    "sasl.server.max.receive.size", "ssl.enabled.protocols",
))
SHORTER_DEFAULTS = "|".join(map(re.escape, (
    "broker.heartbeat.interval.ms", "broker.session.timeout.ms", "leader.imbalance.check.interval.seconds",
    "replica.lag.time.max.ms",
)))



def only_kafka(_, corelog):
    return corelog is None


def only_corelog(kafka, _):
    return kafka is None


def values(kafkas, corelogs):
    return lambda kafka, corelog: kafka in kafkas and corelog in corelogs


# `ConfigType`.
STRING, NUMBERS, LIST = [2], [3, 4, 5, 6], [7]
EXPLAINED = ("AlterPartitionReassignments|ConsumerGroupDescribe|CreatePartitions|DeleteGroups|DescribeConfigs|DescribeProducers|"
             "IncrementalAlterConfigs|Produce|ShareAcknowledge|ShareFetch|ShareGroupHeartbeat")

# Allowed differences: step, path, why clients are unaffected, and perhaps a condition on the two values.
# Each names what it allows: a pattern for all settings or all fields would hide the next difference.
REASONS: list[tuple] = [
    (f"^({EXPLAINED}) ", r"ErrorMessage$", "Corelog explains an error of which Kafka sends only the code", only_corelog),
    ("^(FindCoordinator|UpdateFeatures|AlterShareGroupOffsets) ", r"ErrorMessage$", "the code says all; Kafka sends a text even without an error", only_kafka),
    # Unsupported features.
    ("^ApiVersions", rf"ApiKeys\[({NOT_SERVED})\]$", "the share coordinator, streams groups, delegation tokens and controllers are not served: clients go by this list"),
    ("^ApiVersions", r"Features\[(streams|kraft|corelog)\.version\]$", "features of what is not served, and the feature level"),
    ("^DescribeConfigs 5", f"{settings.OF_MISSING_FEATURES}$", "settings of features that Corelog lacks", only_kafka),
    ("^DescribeConfigs 5", f"{settings.OF_LOGINS}$", "settings of Java's login modules and TLS, which clients do not need", only_kafka),
    ("^DescribeConfigs 5", f"{settings.OF_KAFKAS_INTERNALS}$", "settings of parts that Corelog does not have, or sizes by itself", only_kafka),
    ("^DescribeConfigs 5", f"{settings.CORELOGS_OWN}$", "settings of Corelog's own", only_corelog),
    ("^DescribeConfigs 5", rf"Configs\[({OWN_VALUES})\]\.Value$", "addresses, folders, cores and what each broker was started with; `null` where Kafka has the value in hours"),
    ("^DescribeConfigs 5", r"Configs\[controller\.(listener\.names|quorum\.voters)\]\.Value$", "Kafka was started with them; a single Corelog broker needs neither"),
    ("^DescribeConfigs 5", rf"Configs\[({SHORTER_DEFAULTS})\]\.Value$", "shorter defaults for a faster failover: see moving_from_kafka.md"),
    ("^DescribeConfigs 5", r"socket\.(send|receive)\.buffer\.bytes\]\.Value$", "by default the kernel sizes socket buffers"),
    ("^DescribeConfigs 5", rf"{settings.SET_AT_THE_START}\.ConfigSource$", "static for one broker, and a default for the other", values([4, 5], [4, 5])),
    ("^DescribeConfigs 5", rf"{settings.STATIC_HERE}\.ReadOnly$", "a change needs a restart: see kafka_differences.md", values([False], [True])),
    ("^DescribeConfigs 5", rf"{settings.DYNAMIC_HERE}\.ReadOnly$", "a change needs no restart", values([True], [False])),
    ("^DescribeConfigs 8", f"{settings.LOGGERS}$", "each broker has loggers of its own", lambda *both: None in both),
    ("^DescribeConfigs 8", r"Configs\[root\]\.(Value|Documentation)$", "the compared Kafka has no configuration of Log4j; no logger has a text"),
    ("^DescribeConfigs 10", f"{settings.OF_STREAMS_GROUPS}$", "there are no groups of this kind", only_kafka),
    # Settings.
    ("", r"Configs\[(durability|flush\.bytes)\]$", "settings of Corelog's own", only_corelog),
    ("", r"Configs\[min\.insync\.replicas\]\.(ConfigSource|Synonyms)$", "Kafka 4.4 sets it for all brokers when it is formatted; the value is the same"),
    ("^DescribeConfigs 6 ", r"Configs\[min\.insync\.replicas\]$", "so Kafka lists it among the settings of all brokers", only_kafka),
    ("^DescribeConfigs [12] ", rf"{settings.WITHOUT_SYNONYMS}\.Synonyms$", "Kafka leaves out a default that it has in hours, or that no broker setting supplies", lambda kafka, corelog: kafka == corelog[:-1]),
    ("^DescribeConfigs (5|9|10) ", rf"{settings.OTHER_NUMBER_TYPE}\.ConfigType$", "the type follows from the range that Corelog takes; the digits read alike", values(NUMBERS, NUMBERS)),
    ("^DescribeConfigs (5|9|10) ", rf"{settings.LISTS_AS_TEXT}\.ConfigType$", "a list is sent as text with commas either way", values(LIST, STRING)),
    ("^CreateTopics (25|34|39)|^Metadata 6|^DescribeLogDirs 1", r"gzip\.level-0|retention\.ms-1d|remote\.storage\.enable-true", "taken here, refused by Kafka"),
    ("^DescribeLogDirs 1", r"segment\.index\.bytes-4", "Kafka makes the topic and cannot open it"),
    ("^CreateTopics 3 ", r"TopicId$", "a topic that was only checked has no id yet"),
    ("^IncrementalAlterConfigs 7", r"ErrorCode$", "no client sends an operation that does not exist"),
    # Records.
    ("^Produce", r"LogStartOffset$", "of a refused batch", values([-1], [0])),
    ("^Produce 8 ", r"(BaseOffset|ErrorCode)$", "several batches for one partition are taken, as Kafka did before version 3"),
    ("^DescribeLogDirs 1 ", r"\[plain-5\]\.Partitions\[0\]\.PartitionSize$", "so that partition is not empty"),
    ("^Produce 17", r"ErrorCode$", "Kafka does not know what to say about a codec that does not exist"),
    ("^Produce 20 v3", r"ErrorCode$", "an unknown producer above sequence 0 retries once, so that its batches keep their order", values([0], [19])),
    ("^Produce 20 v3", r"BaseOffset$", "so that attempt has no offset; its retry in the next version must have Kafka's", lambda _, corelog: corelog == -1),
    ("^Produce (20|sequences-./repeated)", r"LogAppendTimeMs$", "a producer keeps the time that it gave a batch which was stored before"),
    ("^Fetch [56] ", r"AbortedTransactions$", "of an unknown partition: none, either way"),
    # Transactions.
    ("^ApiVersions", r"ApiKeys\[24\]\.MaxVersion$", "AddPartitionsToTxn from version 4 on is for brokers among themselves"),
    ("^(InitProducerId zombie-./successor|DescribeTransactions zombie-./fenced)", r"ProducerEpoch$", "Kafka raises it once to fence, and again when the successor asks anew"),
    ("^EndTxn ends-2/abort-contradicted", r"ErrorCode$", "no client commits what it has aborted; it is told what one is told whose transaction timed out"),
    ("^(EndTxn markers/abort|InitProducerId markers/before-2)", r"(ErrorCode|ProducerEpoch)$", "an operator's abort ends the whole transaction and fences its producer; Kafka's coordinator does not learn of it"),
    ("^(Fetch markers/aborted|Produce markers/open-2)", r"(Records|Offset|HighWatermark)$", "so the marker has the next epoch, and no second one follows it"),
    ("^OffsetFetch offsets-./before-commit-all-stable", r"Topics(\[[^\]]*\])?$", "a partition whose first offset is pending is unstable; Kafka leaves it out unless it is named"),
    # The cluster.
    ("^DescribeQuorum", r"(LogEndOffset|HighWatermark|Nodes)$", "the metadata log is each broker's own"),
    ("^DescribeQuorum", r"ReplicaDirectoryId$", "the compared Kafka has a static quorum, whose voters have no directory id"),
    ("^DescribeQuorum", r"LeaderEpoch$", "a new metadata log begins in term 1, and each start holds an election"),
    ("^ElectLeaders", r"ReplicaElectionResults\[[^\]]*\]$", "topics of which no partition needed an election",
     lambda kafka, corelog: corelog is None and kafka["PartitionResult"] == []),
    # Groups.
    ("^SyncGroup 1 v5", r"ErrorCode$", "the type of the protocol is missing, which no client leaves out"),
    ("^(ConsumerGroup(Heartbeat|Describe) 1|ShareGroupHeartbeat members/unchanged|ShareGroupDescribe members/kinds) ",
     r"(Member|Group|Assignment)Epoch$", "epochs mean nothing but their order", lambda kafka, corelog: min(kafka, corelog) > 0),
    ("^ListGroups", r"Groups\[empty\]$", "a refused member leaves no group behind"),
    ("^DeleteGroups", r"\[offsets\]\.ErrorCode$", "a group goes with its last offset"),
    # Share groups.
    ("^DescribeShareGroupOffsets (deliveries/(behind-a-release|done)|poison|aborted_jobs)", r"StartOffset$", "Kafka stores a start offset only with the next acknowledgement; the lag is the same"),
    ("^DescribeShareGroupOffsets bad_acknowledgements", r"(StartOffset|Lag)$", "so Kafka has none before the first acknowledgement"),
    ("^DescribeShareGroupOffsets aborted_jobs", r"Partitions\[1\]$", "a partition that no member has fetched has no offset, whether it is listed or not"),
    ("^DescribeShareGroupOffsets administration/named", r"LeaderEpoch$", "no leader has written since the reset"),
    ("^DeleteShareGroupOffsets administration/twice", r"TopicId$", "of a topic with an error"),
    ("^ShareAcknowledge bad_acknowledgements/below-the-start", r"ErrorCode$", "the member does not hold the record, which may have become a dead letter; Kafka says so only above the start offset"),
    ("^ShareFetch sessions/open-again", r"Records(\[.*)?$", "a client that starts over has dropped its acknowledgements; Kafka lets their locks expire"),
    ("^ShareFetch sessions/unknown-group", r"ErrorCode$", "Kafka has no code for it"),
    ("^ShareFetch aborted_jobs/committed", r"(Records|Offset)$", "Kafka also delivers transaction markers, which clients skip"),
]


def reason(step, path, kafka, corelog):
    for steps, paths, why, *conditions in REASONS:
        if re.search(steps, step) and re.search(paths, path) and all(it(kafka, corelog) for it in conditions):
            return why
    return None
