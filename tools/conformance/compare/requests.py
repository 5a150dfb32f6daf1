"""The requests sent to both brokers, in the same order and in every version that both support."""

import time

from rig.wire import record_batch as batch

# The same for both brokers, so that they store the same bytes.
NOW = int(time.time() * 1000)
MISSING = bytes([7] * 16)
SUBSCRIPTION = b"\0\1\0\0\0\1\0\6orders\0\0\0\0\0\0\0\0"


def everything(ask):
    """`ask(api, body)` asks in every version and remembers the answers; a body may be a function of the version.
    `ask.once(api, body)` asks in the newest, for what follows from it."""
    # Kafka creates __consumer_offsets and __transaction_state on first use.
    ask.until_it_works("FindCoordinator", {"CoordinatorKeys": ["some"]}, lambda answer: answer["Coordinators"][0])
    ask.until_it_works("FindCoordinator", {"KeyType": 1, "CoordinatorKeys": ["some"]}, lambda answer: answer["Coordinators"][0])
    ask.until_it_works("DescribeTransactions", {"TransactionalIds": ["some"]}, lambda answer: answer["TransactionStates"][0], but=105)
    ask.until_it_works("DescribeGroups", {"Groups": ["some"]}, lambda answer: answer["Groups"][0], but=69)
    ask.until_it_works("InitProducerId", {"TransactionTimeoutMs": 60_000, "TransactionalId": None}, lambda answer: answer)
    cluster(ask)
    topics(ask)
    settings(ask)
    produce(ask)
    fetch(ask)
    offsets(ask)
    administration(ask)
    groups(ask)
    committed(ask)
    unusual(ask)
    deletions(ask)


def cluster(ask):
    client = {"ClientSoftwareName": "compare", "ClientSoftwareVersion": "1"}
    ask("ApiVersions", client)
    ask("ApiVersions", {**client, "ClientSoftwareName": "-no name-"})
    ask("ApiVersions", lambda version: {**client, **({"ClusterId": "another", "NodeId": 0} if version >= 5 else {})})
    ask("DescribeCluster", {"IncludeClusterAuthorizedOperations": True})
    ask("DescribeCluster", lambda version: {"EndpointType": 2} if version >= 1 else {})
    ask("Metadata", {"Topics": []})
    ask("Metadata", lambda version: {"Topics": None} if version >= 1 else {})
    ask("DescribeQuorum", {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]})
    ask("DescribeQuorum", {"Topics": [{"TopicName": "orders", "Partitions": [{"PartitionIndex": 0}]}]})
    ask("ListConfigResources", {})
    ask("DescribeAcls", {"ResourceTypeFilter": 1, "Operation": 1, "PermissionType": 1})
    ask("CreateAcls", {"Creations": [{"ResourceType": 2, "ResourceName": "t", "Principal": "User:a", "Host": "*", "Operation": 3,
                                      "PermissionType": 3}]})
    ask("DeleteAcls", {"Filters": [{"ResourceTypeFilter": 1, "Operation": 1, "PermissionType": 1}]})
    ask("DescribeClientQuotas", {"Components": [], "Strict": False})
    ask("DescribeUserScramCredentials", {"Users": None})
    ask("DescribeUserScramCredentials", {"Users": [{"Name": "nobody"}]})
    ask("ListTransactions", {"StateFilters": ["Ongoing", "Odd"], "ProducerIdFilters": []})
    ask("DescribeTransactions", {"TransactionalIds": ["none"]})
    ask("InitProducerId", {"TransactionTimeoutMs": 60_000, "TransactionalId": None})
    ask("SaslHandshake", {"Mechanism": "PLAIN"})


def topic(name, partitions=1, replicas=1, assignments=(), **configs):
    return {"Name": name, "NumPartitions": partitions, "ReplicationFactor": replicas, "Assignments": list(assignments),
            "Configs": [{"Name": key.replace("__", "."), "Value": value} for key, value in configs.items()]}


def topics(ask):
    def create(*topics, validate=False):
        ask("CreateTopics", lambda version: {
            "Topics": [{**it, "Name": it["Name"].replace("?", str(version))} for it in topics],
            "timeoutMs": 10_000, "validateOnly": validate})

    create(topic("plain-?"))
    create(topic("plain-?"))
    create(topic("checked-?"), validate=True)
    create(topic("two-?", partitions=2, compression__type="zstd", cleanup__policy="compact", retention__ms="1000"))
    create(topic("defaults-?", partitions=-1, replicas=-1))
    create(topic("placed-?", partitions=-1, replicas=-1, assignments=[{"PartitionIndex": 0, "BrokerIds": [1]}]))
    create(topic("displaced-?", partitions=-1, replicas=-1, assignments=[{"PartitionIndex": 0, "BrokerIds": [5]}]))
    create(topic("said-twice-?", assignments=[{"PartitionIndex": 0, "BrokerIds": [1]}]))
    create(topic("none-?", partitions=0))
    create(topic("negative-?", partitions=-7))
    create(topic("copies-?", replicas=3))
    create(topic("no-copy-?", replicas=0))
    create(topic("bad name?"))
    create(topic(""), topic("."), topic("a" * 250))
    create(topic("twice-?"), topic("twice-?"))
    create(topic("a.b-?"))
    create(topic("a_b-?"))
    for name, value in [
        ("cleanup__policy", "delete,compact"), ("cleanup__policy", "compact, delete"), ("cleanup__policy", "burn"),
        ("cleanup__policy", ""), ("cleanup__policy", "compact,compact"), ("compression__type", "none"),
        ("compression__type", "ZSTD"), ("compression__gzip__level", "0"), ("compression__gzip__level", "9"),
        ("segment__bytes", "1048576"), ("segment__bytes", "1024"), ("segment__bytes", " 2097152 "),
        ("segment__index__bytes", "4"), ("retention__ms", "-1"), ("retention__ms", "-2"), ("retention__bytes", "-5"),
        ("retention__ms", "1d"), ("retention__ms", ""), ("max__message__bytes", "0"), ("preallocate", "TRUE"),
        ("preallocate", "yes"), ("remote__storage__enable", "true"), ("remote__storage__enable", "false"),
        ("local__retention__ms", "5"), ("min__insync__replicas", "2"), ("min__insync__replicas", "0"),
        ("message__timestamp__type", "logappendtime"), ("no__such__setting", "1"), ("flush__ms", "0"),
        ("leader__replication__throttled__replicas", "*"), ("leader__replication__throttled__replicas", "0:0"),
        ("leader__replication__throttled__replicas", "x"), ("min__cleanable__dirty__ratio", "1.5"),
        ("message__timestamp__before__max__ms", "-1"), ("unclean__leader__election__enable", "true"),
    ]:
        ask.once("CreateTopics", {"Topics": [topic(f"with-{name}-{value}"[:40].replace(" ", "_").replace(",", "_")
                                                   .replace(":", "_").replace("*", "_").replace("__", "."),
                                                   **{name: value})], "timeoutMs": 10_000})
    ask.once("CreateTopics", {"Topics": [topic("orders", partitions=3)], "timeoutMs": 10_000})
    ask("CreatePartitions", lambda version: {
        "Topics": [{"Name": f"plain-{version + 2}", "Count": 3, "Assignments": None}], "TimeoutMs": 10_000})
    for count, assignments in [(3, None), (2, None), (0, None), (4, [{"BrokerIds": [1]}]), (5, [{"BrokerIds": [9]}])]:
        ask.once("CreatePartitions", {
            "Topics": [{"Name": "orders", "Count": count, "Assignments": assignments}], "TimeoutMs": 10_000})
    ask("CreatePartitions", {"Topics": [{"Name": "missing", "Count": 3, "Assignments": None}], "TimeoutMs": 10_000})
    # Kafka responds before its broker knows the new partition.
    ask.until("Metadata", {"Topics": [{"Name": "orders"}]}, lambda answer: len(answer["Topics"][0]["Partitions"]) == 4)
    # Before version 4, Metadata always auto-creates the topic.
    named = lambda name: lambda version: (
        {"Topics": [{"Name": name}], "AllowAutoTopicCreation": False} if version >= 4 else {"Topics": [{"Name": "orders"}]})
    ask("Metadata", named("orders"))
    ask("Metadata", named("missing"))
    ask("Metadata", named("bad name"))
    ask("Metadata", lambda version: {"Topics": [{"TopicId": MISSING, "Name": None}]} if version >= 12 else {"Topics": []})
    ask("DescribeTopicPartitions", {"Topics": [{"Name": "orders"}, {"Name": "missing"}]})
    ask("DescribeTopicPartitions", {"Topics": [{"Name": "orders"}], "ResponsePartitionLimit": 2})


def settings(ask):
    def resource(kind, name, **more):
        return {"Resources": [{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None, **more}]}

    ask("DescribeConfigs", lambda version: {**resource(2, "orders"), "IncludeSynonyms": version >= 1})
    ask("DescribeConfigs", lambda version: {**resource(2, "two-7"), "IncludeSynonyms": version >= 1})
    ask("DescribeConfigs", resource(2, "orders", ConfigurationKeys=["segment.bytes", "no.such"]))
    ask("DescribeConfigs", resource(2, "missing"))
    ask("DescribeConfigs", resource(4, "1"))
    ask("DescribeConfigs", resource(4, ""))
    ask("DescribeConfigs", resource(4, "9"))
    ask("DescribeConfigs", resource(8, "1"))
    ask("DescribeConfigs", resource(16, "metrics"))
    ask("DescribeConfigs", resource(32, "some-group"))
    ask("DescribeConfigs", resource(3, "what"))

    def incrementally(kind, name, *changes, validate=False):
        ask("IncrementalAlterConfigs", {"ValidateOnly": validate, "Resources": [{
            "ResourceType": kind, "ResourceName": name,
            "Configs": [{"Name": key, "ConfigOperation": operation, "Value": value} for key, operation, value in changes]}]})

    incrementally(2, "orders", ("retention.ms", 0, "5000"))
    incrementally(2, "orders", ("retention.ms", 1, None))
    incrementally(2, "orders", ("retention.ms", 0, None))
    incrementally(2, "orders", ("cleanup.policy", 2, "compact"))
    incrementally(2, "orders", ("cleanup.policy", 3, "compact"))
    incrementally(2, "orders", ("retention.ms", 2, "1"))
    incrementally(2, "orders", ("retention.ms", 9, "1"))
    incrementally(2, "orders", ("retention.ms", 0, "x"), validate=True)
    incrementally(2, "orders", ("retention.ms", 0, "1"), ("retention.ms", 0, "2"))
    incrementally(2, "missing", ("retention.ms", 0, "1"))
    incrementally(4, "1", ("log.cleaner.threads", 0, "2"))
    incrementally(4, "", ("log.cleaner.threads", 0, "2"))
    incrementally(4, "1", ("log.dirs", 0, "/tmp"))
    incrementally(8, "1", ("kafka", 0, "INFO"))
    incrementally(32, "some-group", ("consumer.session.timeout.ms", 0, "50000"))
    incrementally(16, "metrics", ("interval.ms", 0, "100000"))
    for name, configs in [("orders", [("retention.ms", "7000")]), ("orders", []), ("missing", [])]:
        ask("AlterConfigs", {"ValidateOnly": False, "Resources": [{
            "ResourceType": 2, "ResourceName": name, "Configs": [{"Name": key, "Value": value} for key, value in configs]}]})


def produce(ask):
    now = NOW
    good = batch([(b"k", b"v"), (None, b"w")], now)

    def send(records, name="orders", index=0, acks=-1, timeout=10_000, transactional=None):
        ask("Produce", lambda version: {"TransactionalId": transactional, "Acks": acks, "TimeoutMs": timeout, "TopicData": [{
            **({"TopicId": ask.topic_id(name)} if version >= 13 else {"Name": name}),
            "PartitionData": [{"Index": index, "Records": records}]}]})

    send(good)
    send(good, acks=1)
    send(good, timeout=0)
    send(good, acks=5)
    send(good, index=9)
    send(good, index=-1)
    send(good, name="missing")
    send(good + good, name="plain-5")
    send(b"")
    send(good[:-3])
    send(good[:-1] + b"x")
    send(good[:16] + b"\1" + good[17:])
    send(batch([(b"k", b"v" * 2_000_000)], now))
    send(batch([(b"k", b"v")], -1))
    send(batch([(b"k", b"v")], now + 4_000_000))
    send(batch([(b"k", b"v")], now, codec="gzip"))
    send(batch([(b"k", b"v")], now, attributes=7))
    send(batch([(b"k", b"v")], now, attributes=32))
    send(batch([(None, b"v"), (b"k", b"v")], now), name="two-7")
    send(batch([(b"k", b"v")], now, producer=(990_000, 0, 5)))


def fetch(ask):
    def read(offset, name="orders", index=0, most=1 << 20, epoch=-1, last_epoch=-1, **more):
        ask("Fetch", lambda version: {
            "MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": most, **more, "SessionEpoch": -1, "Topics": [{
                **({"TopicId": ask.topic_id(name)} if version >= 13 else {"Topic": name}),
                "Partitions": [{"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": most,
                                **({"CurrentLeaderEpoch": epoch} if version >= 9 else {}),
                                **({"LastFetchedEpoch": last_epoch} if version >= 12 else {})}]}]})

    read(0)
    read(3, most=0)
    read(1 << 40)
    read(-5)
    read(0, index=9)
    read(0, name="missing")
    read(0, epoch=90)
    read(0, last_epoch=90)
    read(0, IsolationLevel=1)


def offsets(ask):
    def at(timestamp, name="orders", index=0, epoch=-1):
        ask("ListOffsets", lambda version: {"ReplicaId": -1, "Topics": [{"Name": name, "Partitions": [{
            "PartitionIndex": index, "Timestamp": timestamp,
            **({"CurrentLeaderEpoch": epoch} if version >= 4 else {})}]}]})

    for timestamp in [-1, -2, -3, -4, -5, -6, -7, 0, 1 << 50]:
        at(timestamp)
    at(-1, index=9)
    at(-1, name="missing")
    at(-1, epoch=90)
    at(-1, name="plain-7")
    at(0, name="plain-7")
    for name, index, epoch in [("orders", 0, 0), ("orders", 0, 90), ("orders", 9, 0), ("missing", 0, 0)]:
        ask("OffsetForLeaderEpoch", {"ReplicaId": -1, "Topics": [{"Topic": name, "Partitions": [{
            "Partition": index, "CurrentLeaderEpoch": -1, "LeaderEpoch": epoch}]}]})


def administration(ask):
    ask("DescribeLogDirs", {"Topics": None})
    ask("DescribeLogDirs", {"Topics": [{"Topic": "orders", "Partitions": [0, 9]}, {"Topic": "missing", "Partitions": [0]}]})
    ask("DescribeProducers", {"Topics": [{"Name": "orders", "PartitionIndexes": [0, 9]}, {"Name": "missing", "PartitionIndexes": [0]}]})
    ask("ListPartitionReassignments", {"Topics": None})
    ask("ListPartitionReassignments", {"Topics": [{"Name": "missing", "PartitionIndexes": [0]}]})
    for name, index, replicas in [("orders", 0, [1]), ("orders", 0, None), ("orders", 0, [5]), ("orders", 0, []),
                                  ("orders", 0, [1, 1]), ("orders", 9, [1]), ("missing", 0, [1]), ("missing", 0, None)]:
        ask("AlterPartitionReassignments", {"Topics": [{"Name": name, "Partitions": [{"PartitionIndex": index, "Replicas": replicas}]}]})
    for wanted in [None, [], [{"Topic": "orders", "Partitions": [0, 9]}], [{"Topic": "missing", "Partitions": [0]}]]:
        for kind in (0, 1):
            ask("ElectLeaders", lambda version: {**({"ElectionType": kind} if version >= 1 else {}), "TopicPartitions": wanted})
    ask("AlterReplicaLogDirs", {"Dirs": [{"Path": "/elsewhere", "Topics": [{"Name": "orders", "Partitions": [0, 9]}]}]})
    ask("UnregisterBroker", {"BrokerId": 1234})
    for feature, version in [("metadata.version", 33), ("metadata.version", 34), ("group.version", 1), ("no.such", 1)]:
        ask("UpdateFeatures", lambda asked: {**({"ValidateOnly": True} if asked >= 1 else {}), "FeatureUpdates": [
            {"Feature": feature, "MaxVersionLevel": version, **({"UpgradeType": 1} if asked >= 1 else {"AllowDowngrade": False})}]})
    for name, index, offset in [("orders", 0, 1), ("orders", 0, 0), ("orders", 0, -1), ("orders", 0, 1 << 40),
                                ("orders", 0, -9), ("orders", 9, 0), ("missing", 0, 0), ("two-7", 0, 0)]:
        ask("DeleteRecords", {"TimeoutMs": 0, "Topics": [{"Name": name, "Partitions": [{"PartitionIndex": index, "Offset": offset}]}]})


def groups(ask):
    for key, kind in [("some", 0), ("", 0), ("some", 1), ("some", 7)]:
        ask("FindCoordinator", lambda version: {
            **({"KeyType": kind} if version >= 1 else {}), **({"CoordinatorKeys": [key]} if version >= 4 else {"Key": key})})
    join = {"ProtocolType": "consumer", "SessionTimeoutMs": 30_000, "Protocols": [{"Name": "range", "Metadata": SUBSCRIPTION}]}
    timed = lambda version: {"RebalanceTimeoutMs": 30_000} if version >= 1 else {}
    ask("JoinGroup", lambda version: {**join, **timed(version), "GroupId": f"joined-{version}", "MemberId": ""})
    ask("JoinGroup", lambda version: {**join, **timed(version), "GroupId": "", "MemberId": ""})
    ask("JoinGroup", lambda version: {**join, **timed(version), "GroupId": "unknown", "MemberId": "nobody"})
    ask("JoinGroup", lambda version: {**join, **timed(version), "GroupId": "short", "MemberId": "", "SessionTimeoutMs": 1})
    ask("JoinGroup", lambda version: {**join, **timed(version), "GroupId": "empty", "MemberId": "", "Protocols": []})
    ask("SyncGroup", {"GroupId": "unknown", "GenerationId": 1, "MemberId": "nobody", "Assignments": []})
    ask("Heartbeat", {"GroupId": "unknown", "GenerationId": 1, "MemberId": "nobody"})
    ask("LeaveGroup", lambda version: {"GroupId": "unknown", **(
        {"Members": [{"MemberId": "nobody"}]} if version >= 3 else {"MemberId": "nobody"})})
    member = {"MemberId": "member", "MemberEpoch": 0, "RebalanceTimeoutMs": 30_000, "SubscribedTopicNames": ["orders"],
              "TopicPartitions": []}
    ask("ConsumerGroupHeartbeat", lambda version: {**member, "GroupId": f"new-{version}"})
    ask("ConsumerGroupHeartbeat", lambda version: {**member, "GroupId": f"idle-{version}", "SubscribedTopicNames": []})
    ask("ConsumerGroupHeartbeat", {**member, "GroupId": "", "MemberEpoch": 0})
    ask("ConsumerGroupHeartbeat", {**member, "GroupId": "new-1", "MemberEpoch": 9})
    ask("ConsumerGroupHeartbeat", {**member, "GroupId": "new-1", "ServerAssignor": "none"})
    ask("ConsumerGroupDescribe", {"GroupIds": ["new-1", "missing", "joined-2", ""], "IncludeAuthorizedOperations": True})
    ask("DescribeGroups", lambda version: {"Groups": ["new-1", "missing", "joined-2", ""], **(
        {"IncludeAuthorizedOperations": True} if version >= 3 else {})})
    ask("ListGroups", {})
    ask("ListGroups", lambda version: {"StatesFilter": ["Stable"]} if version >= 4 else {})
    ask("ListGroups", lambda version: {"TypesFilter": ["consumer"]} if version >= 5 else {})
    ask("LeaveGroup", lambda version: {"GroupId": "new-0", **(
        {"Members": [{"MemberId": "member"}]} if version >= 3 else {"MemberId": "member"})})


def committed(ask):
    def commit(group, offset, name="orders", index=0, member="", epoch=-1):
        ask("OffsetCommit", lambda version: {
            "GroupId": group, "MemberId": member, "GenerationIdOrMemberEpoch": epoch, "Topics": [{
                **({"TopicId": ask.topic_id(name)} if version >= 10 else {"Name": name}),
                "Partitions": [{"PartitionIndex": index, "CommittedOffset": offset, "CommittedMetadata": "m"}]}]})

    def look(group, name="orders", partitions=(0, 1), all_topics=False):
        def body(version):
            names = {"TopicId": ask.topic_id(name)} if version >= 10 else {"Name": name}
            topics = None if all_topics and version >= 2 else [{**names, "PartitionIndexes": list(partitions)}]
            return {"Groups": [{"GroupId": group, "Topics": topics}]} if version >= 8 else {"GroupId": group, "Topics": topics}
        ask("OffsetFetch", body)

    for offset in (5, -1, -2):
        commit("offsets", offset)
        look("offsets")
    commit("", 7)
    look("")
    commit("offsets", 1, index=9)
    commit("offsets", 1, name="missing")
    commit("offsets", 1, member="nobody", epoch=3)
    commit("new-1", 1)
    look("offsets", all_topics=True)
    look("missing")
    look("offsets", name="missing")
    ask("OffsetDelete", {"GroupId": "offsets", "Topics": [{"Name": "orders", "Partitions": [{"PartitionIndex": 0}, {"PartitionIndex": 9}]}]})
    ask("OffsetDelete", {"GroupId": "missing", "Topics": []})


def unusual(ask):
    """Requests that look like mistakes, but that real clients and tools send."""
    ask.step("InitProducerId", "names-an-id", {"TransactionalId": None, "ProducerId": 0, "ProducerEpoch": 0})
    repeated = topic("repeated", retention__ms="1000")
    repeated["Configs"].append({"Name": "retention.ms", "Value": "2000"})
    ask.step("CreateTopics", "repeated", {"Topics": [repeated, topic("__consumer_offsets")], "timeoutMs": 10_000})
    reserved = {"Name": "__cluster_metadata"}
    ask.step("CreateTopics", "reserved", {"Topics": [topic(reserved["Name"])], "timeoutMs": 10_000})
    ask.step("Metadata", "reserved", {"Topics": [reserved], "AllowAutoTopicCreation": False})
    ask.step("Metadata", "reserved-created", {"Topics": [reserved], "AllowAutoTopicCreation": True})
    rates = ["leader.replication.throttled.rate", "follower.replication.throttled.rate",
             "replica.alter.log.dirs.io.max.bytes.per.second"]
    throttles = {"Resources": [{"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": rates}]}
    for name, operation, value in [("throttled", 0, "5000000"), ("unthrottled", 1, None)]:
        ask.step("IncrementalAlterConfigs", name, {"Resources": [{"ResourceType": 4, "ResourceName": "1", "Configs": [
            {"Name": rate, "ConfigOperation": operation, "Value": value} for rate in rates]}]})
        ask.until("DescribeConfigs", throttles,
                  lambda answer: sum(it["ConfigSource"] == 2 for it in answer["Results"][0]["Configs"]) == (3 if value else 0))
        ask.step("DescribeConfigs", name, throttles)
    ask.step("DescribeConfigs", "many", {"Resources": [
        {"ResourceType": 2, "ResourceName": name, "ConfigurationKeys": []} for name in [*map(str, range(2100)), "two-7"]]})
    for name, key, operation, value in [("orders", "message.format.version", 1, None),
                                        ("__consumer_offsets", "cleanup.policy", 0, "compact"),
                                        ("__consumer_offsets", "max.message.bytes", 0, "20000000")]:
        ask.step("IncrementalAlterConfigs", key, {"Resources": [{
            "ResourceType": 2, "ResourceName": name, "Configs": [{"Name": key, "ConfigOperation": operation, "Value": value}]}]})
    offsets = [{"PartitionIndex": index, "CommittedOffset": offset} for index, offset in [(0, 9), (1, 1), (0, 5)]]
    ask.step("OffsetCommit", "repeated", {"GroupId": "repeated", "Topics": [{"Name": "orders", "Partitions": offsets}]}, 9)
    ask.step("OffsetDelete", "repeated", {
        "GroupId": "repeated", "Topics": [{"Name": "orders", "Partitions": [{"PartitionIndex": 1}]}] * 2})
    ask.step("OffsetFetch", "repeated", {"Groups": [{"GroupId": "repeated", "Topics": None}]})
    ask.step("DeleteGroups", "repeated", {"GroupsNames": ["repeated"] * 2})
    ask.step("OffsetFetch", "epoch-0", {"Groups": [{"GroupId": "missing", "MemberId": "", "MemberEpoch": 0, "Topics": None}]})
    ask.step("DescribeTransactions", "many", {"TransactionalIds": [str(it) for it in range(2100)]})
    ask.step("DescribeUserScramCredentials", "many", {"Users": [{"Name": str(it)} for it in range(2100)]})
    ask.step("ConsumerGroupHeartbeat", "re2", {
        "GroupId": "re2", "MemberId": "member", "RebalanceTimeoutMs": 30_000, "TopicPartitions": [],
        "SubscribedTopicRegex": r"\Qno.such\E[\w-.]{1,200}"})


def deletions(ask):
    ask("DeleteGroups", {"GroupsNames": ["offsets", "missing", "new-1", ""]})
    ask("DeleteTopics", lambda version: {"TimeoutMs": 10_000, **(
        {"Topics": [{"Name": f"plain-{version}"}, {"Name": "missing"}, {"Name": None, "TopicId": MISSING}]} if version >= 6
        else {"TopicNames": [f"plain-{version}", "missing"]})})
