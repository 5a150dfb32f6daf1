"""Share groups, step by step. Each scenario has a group and a topic of its own, both with its name."""

from collections.abc import Callable, Sequence
from typing import Any

from requests import MISSING, NOW, topic
from rig.wire import record_batch as batch
from transactions import Producer

Message = dict[str, Any]
# The first offset, the last offset, and the types.
Acknowledgement = tuple[int, ...]

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP_RESOURCE = 32
BATCH_HEADER_BYTES = 61
# How long a fetch waits that should get records, and one that should get none.
LONG_MS, SHORT_MS = 10_000, 300
RENEWING: Message = {"IsRenewAck": True, "MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0}


class Queue:
    """A topic, and a share group that starts at its first record."""

    def __init__(self, ask: Any, name: str) -> None:
        self.ask, self.name = ask, name
        self.create(name)
        self.topic_id = ask.topic_id(name)
        self.configure("share.auto.offset.reset", "earliest")

    def step(self, api: str, step: str, body: Message, **options: Any) -> Any:
        return self.ask.step(api, f"{self.name}/{step}", body, **options)

    def create(self, name: str, **configs: str) -> None:
        self.ask.until("CreateTopics", {"Topics": [topic(name, **configs)], "timeoutMs": LONG_MS}, bool)
        end = {"ReplicaId": -1, "Topics": [{"Name": name, "Partitions": [{"Timestamp": -1}]}]}
        self.ask.until_it_works("ListOffsets", end, lambda it: it["Topics"][0]["Partitions"][0])

    def configure(self, name: str, value: str) -> None:
        group = {"ResourceType": GROUP_RESOURCE, "ResourceName": self.name}
        change = {"Resources": [{**group, "Configs": [{"Name": name, "Value": value}]}]}
        if not self.step("IncrementalAlterConfigs", f"{name}={value}", change)["Responses"][0]["ErrorCode"]:
            query = {"Resources": [{**group, "ConfigurationKeys": [name]}]}
            self.ask.until("DescribeConfigs", query, lambda it: it["Results"][0]["Configs"][0]["Value"] == value)

    def produce(self, *batch_sizes: int) -> None:
        for size in batch_sizes:
            data = {"TopicId": self.topic_id, "PartitionData": [{"Records": batch([(b"key", b"job")] * size, NOW)}]}
            self.ask.until("Produce", {"Acks": -1, "TimeoutMs": LONG_MS, "TopicData": [data]}, bool)

    def offsets(self, step: str, **fields: Any) -> None:
        self.step("DescribeShareGroupOffsets", step, {"Groups": [{"GroupId": self.name, "Topics": None, **fields}]})

    def reset(self, step: str, offset: int, group: str = "", name: str = "", index: int = 0) -> None:
        partitions = [{"PartitionIndex": index, "StartOffset": offset}]
        topics = [{"TopicName": name or self.name, "Partitions": partitions}]
        self.step("AlterShareGroupOffsets", step, {"GroupId": group or self.name, "Topics": topics})

    def delete_offsets(self, step: str, group: str = "", name: str = "") -> None:
        topics = [{"TopicName": name or self.name}]
        self.step("DeleteShareGroupOffsets", step, {"GroupId": group or self.name, "Topics": topics})


class Member:
    """A member with one connection, and a share session from its first fetch on."""

    def __init__(self, queue: Queue, letter: str = "a", joins: bool = True) -> None:
        self.queue, self.epoch, self.member_epoch = queue, 0, 0
        self.who = {"GroupId": queue.name, "MemberId": letter * 21 + "A"}
        self.connection = queue.ask.connect()
        if joins:
            request: Message = {**self.who, "SubscribedTopicNames": [queue.name]}

            def is_assigned(answer: Message) -> bool:
                request["MemberEpoch"] = self.member_epoch = answer["MemberEpoch"]
                return bool(answer["Assignment"] and answer["Assignment"]["TopicPartitions"])

            queue.ask.until("ShareGroupHeartbeat", request, is_assigned)

    def heartbeat(self, step: str, **fields: Any) -> None:
        self.queue.step("ShareGroupHeartbeat", step, {**self.who, "MemberEpoch": self.member_epoch, **fields})

    def fetch(self, step: str, *batches: Acknowledgement, **fields: Any) -> list[tuple[int, int]]:
        """Returns the acquired ranges."""
        limits = {"MaxWaitMs": LONG_MS, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500}
        answer = self._send("ShareFetch", step, batches, {**limits, **fields})
        partitions = [it for response in answer["Responses"] for it in response["Partitions"]]
        return [(it["FirstOffset"], it["LastOffset"]) for data in partitions for it in data["AcquiredRecords"]]

    def fetch_nothing(self, step: str, *batches: Acknowledgement, **fields: Any) -> None:
        self.fetch(step, *batches, MaxWaitMs=SHORT_MS, **fields)

    def acknowledge(self, step: str, *batches: Acknowledgement, **fields: Any) -> None:
        self._send("ShareAcknowledge", step, batches, fields)

    def _send(self, api: str, step: str, batches: Sequence[Acknowledgement], fields: Message) -> Any:
        ranges = [{"FirstOffset": it[0], "LastOffset": it[1], "AcknowledgeTypes": it[2:]} for it in batches]
        partition = {"PartitionIndex": fields.pop("index", 0), "AcknowledgementBatches": ranges}
        topics = [{"TopicId": fields.pop("topic_id", self.queue.topic_id), "Partitions": [partition]}]
        options = {"version": fields.pop("version", None), "connection": fields.pop("connection", self.connection)}
        body: Message = {**self.who, "ShareSessionEpoch": self.epoch, "Topics": topics, **fields}
        answer = self.queue.step(api, step, body, **options)
        if not answer["ErrorCode"]:
            self.epoch = body["ShareSessionEpoch"] + 1
        return answer


def everything(ask: Any) -> None:
    scenarios: list[Callable[[Queue], None]] = [
        # First, because it lists groups. The others' members stay until their sessions time out.
        members,
        deliveries,
        acquire_modes,
        window,
        poison,
        locks,
        dead_letters,
        bad_acknowledgements,
        sessions,
        administration,
        settings,
    ]
    for scenario in scenarios:
        scenario(Queue(ask, scenario.__name__))
    aborted(ask)
    session_limit(Queue(ask, "session_limit"))


def deliveries(queue: Queue) -> None:
    queue.produce(4, 4, 4)
    one, other = Member(queue), Member(queue, "b")
    one.fetch("first", MaxRecords=4)
    other.fetch("second", MaxRecords=4, version=1)
    other.acknowledge("accept", (4, 7, ACCEPT), version=1)
    queue.offsets("behind-a-lock")
    one.acknowledge("each-type", (0, 3, ACCEPT, RELEASE, REJECT, GAP))
    queue.offsets("behind-a-release")
    other.fetch("released-first")
    other.fetch_nothing("accept", (1, 1, ACCEPT), (8, 11, ACCEPT))
    queue.offsets("done")


def acquire_modes(queue: Queue) -> None:
    queue.produce(10, 10, 10, 10, 10, 10)
    member = Member(queue)
    member.fetch("whole-batch", MaxRecords=3)
    member.fetch("record-limit", MaxRecords=3, ShareAcquireMode=1)
    member.fetch("rest-of-batch", MaxRecords=7, ShareAcquireMode=1)
    member.fetch("one-byte", MaxBytes=1)
    member.fetch("batch-size", BatchSize=10)


def window(queue: Queue) -> None:
    queue.configure("share.partition.max.record.locks", "100")
    queue.produce(50, 50, 50, 50)
    member = Member(queue)
    member.fetch("to-the-limit")
    member.acknowledge("all-but-first", (1, 99, ACCEPT))
    member.fetch_nothing("full")
    member.acknowledge("first", (0, 0, ACCEPT))
    member.fetch("moved")


def poison(queue: Queue) -> None:
    queue.produce(16)
    member = Member(queue)
    for delivery in range(1, 7):
        acquired = member.fetch(f"delivery-{delivery}")
        member.acknowledge(f"release-{delivery}", *((*it, RELEASE) for it in acquired))
    queue.offsets("one-archived")


def locks(queue: Queue) -> None:
    queue.configure("share.record.lock.duration.ms", "2000")
    queue.produce(2)
    one, other = Member(queue), Member(queue, "b")
    one.fetch("first")
    one.acknowledge("renew", (0, 1, RENEW), IsRenewAck=True)
    one.fetch("renew", (0, 1, RENEW), **RENEWING)
    other.fetch("expired")
    one.acknowledge("too-late", (0, 1, ACCEPT))
    queue.configure("share.renew.acknowledge.enable", "false")
    other.acknowledge("renewals-off", (0, 1, RENEW), IsRenewAck=True)


def dead_letters(queue: Queue) -> None:
    queue.create("dlq.letters", errors__deadletterqueue__group__enable="true")
    queue.configure("errors.deadletterqueue.topic.name", "dlq.letters")
    queue.configure("errors.deadletterqueue.copy.record.enable", "true")
    queue.configure("share.delivery.count.limit", "2")
    member = Member(queue)
    for offset, outcomes in enumerate([[REJECT], [RELEASE, RELEASE]]):
        queue.produce(1)
        for outcome in outcomes:
            member.fetch(f"record-{offset}")
            member.acknowledge(f"record-{offset}", (offset, offset, outcome))
        partitions = [{"FetchOffset": offset, "PartitionMaxBytes": 1000}]
        topics = [{"TopicId": queue.ask.topic_id("dlq.letters"), "Partitions": partitions}]
        answer = queue.step("Fetch", f"letter-{offset}", {"MaxWaitMs": LONG_MS, "MinBytes": 1, "Topics": topics})
        # The batch's header has the time of the write.
        data = answer["Responses"][0]["Partitions"][0]
        data["Records"] = data["Records"][BATCH_HEADER_BYTES:].split(b"__dlq.errors.")


def bad_acknowledgements(queue: Queue) -> None:
    queue.produce(5, 5)
    member, other = Member(queue), Member(queue, "b")
    member.fetch("first", MaxRecords=5)
    other.fetch("second")
    wrong: dict[str, list[Acknowledgement]] = {
        "of-another-member": [(0, 0, ACCEPT), (5, 5, ACCEPT)],
        "out-of-order": [(2, 3, ACCEPT), (0, 1, ACCEPT)],
        "overlapping": [(0, 3, ACCEPT), (2, 4, ACCEPT)],
        "backwards": [(3, 1, ACCEPT)],
        "beyond": [(0, 0, ACCEPT), (10, 12, ACCEPT)],
        "endless": [(0, 2**63 - 1, ACCEPT)],
        "no-type": [(0, 1)],
        "too-few-types": [(0, 2, ACCEPT, ACCEPT)],
        "unknown-type": [(0, 0, ACCEPT), (1, 1, 9)],
        "renewal-without-flag": [(0, 0, RENEW)],
        "none": [],
    }
    for name, batches in wrong.items():
        member.acknowledge(name, *batches)
    member.fetch_nothing("backwards", (3, 1, ACCEPT))
    member.fetch_nothing("renewal-that-waits", (0, 0, RENEW), IsRenewAck=True)
    member.acknowledge("unknown-partition", (0, 0, ACCEPT), index=9)
    member.acknowledge("unknown-topic", (0, 0, ACCEPT), topic_id=MISSING)
    queue.offsets("nothing-counted")
    for step in "accept", "twice":
        member.acknowledge(step, (1, 4, ACCEPT))
    for step in "accept-first", "below-the-start":
        member.acknowledge(step, (0, 0, ACCEPT))


def sessions(queue: Queue) -> None:
    queue.produce(4)
    member = Member(queue)
    for epoch in 1, -1, 0:
        member.fetch_nothing(f"unopened-{epoch}", (0, 0, ACCEPT), ShareSessionEpoch=epoch)
        member.acknowledge(f"unopened-{epoch}", (0, 0, ACCEPT), ShareSessionEpoch=epoch)
    for field, value in ("GroupId", None), ("MemberId", None), ("MemberId", ""):
        missing: Message = {field: value}
        member.fetch_nothing(f"{field}-{value}", **missing)
    member.fetch("open")
    member.fetch_nothing("wrong-epoch", ShareSessionEpoch=7)
    member.acknowledge("wrong-epoch", (0, 0, ACCEPT), ShareSessionEpoch=7)
    member.acknowledge("other-connection", (0, 0, ACCEPT), connection=None)
    member.acknowledge("close", (1, 2, ACCEPT), ShareSessionEpoch=-1)
    stranger = Member(queue, "b", joins=False)
    stranger.fetch("no-member-after-close")
    stranger.connection.close()
    member.fetch("after-disconnect")
    forgotten = [{"TopicId": queue.topic_id, "Partitions": [0]}]
    queue.produce(1)
    member.fetch_nothing("forget", (3, 3, ACCEPT), ForgottenTopicsData=forgotten)
    member.fetch("remember")
    member.fetch_nothing("open-again", ShareSessionEpoch=0)
    member.fetch_nothing("unknown-partition", index=9, ShareSessionEpoch=0)
    member.fetch_nothing("unknown-topic", topic_id=MISSING, ShareSessionEpoch=0)
    member.fetch_nothing("unknown-group", GroupId="no-such-group", ShareSessionEpoch=0)


def session_limit(queue: Queue) -> None:
    """Both brokers allow fewer sessions than this opens."""
    crowd = [Member(queue, letter, joins=False) for letter in "abcdefghijklmnopqrstuvwxyz"]
    for member in crowd[1:]:
        member.connection.ask("ShareFetch", 1, member.who)
    crowd[0].fetch_nothing("refused")


def members(queue: Queue) -> None:
    member = Member(queue)
    joining: Message = {"MemberEpoch": 0, "SubscribedTopicNames": [queue.name]}
    member.heartbeat("unchanged")
    member.heartbeat("wrong-epoch", MemberEpoch=1000)
    member.heartbeat("negative-epoch", MemberEpoch=-2)
    member.heartbeat("unknown-member", MemberId="unknown")
    member.heartbeat("unknown-group", GroupId="no-such-group")
    member.heartbeat("no-topics", MemberEpoch=0)
    for field in "GroupId", "MemberId", "RackId":
        member.heartbeat(f"empty-{field}", **{**joining, field: ""})
    offsets = [{"TopicId": queue.topic_id, "Partitions": [{"CommittedOffset": 1}]}]
    for group in "other-kind", queue.name:
        queue.step("OffsetCommit", group, {"GroupId": group, "Topics": offsets})
    member.heartbeat("other-kind", GroupId="other-kind", **joining)
    queue.reset("other-kind", 0, group="other-kind")
    queue.delete_offsets("other-kind", group="other-kind")
    queue.offsets("other-kind", GroupId="other-kind")
    groups = {"GroupIds": [queue.name, "other-kind", "no-such-group"], "IncludeAuthorizedOperations": True}
    queue.step("ShareGroupDescribe", "kinds", groups)
    consumer = {**member.who, **joining, "RebalanceTimeoutMs": LONG_MS, "TopicPartitions": []}
    queue.step("ConsumerGroupHeartbeat", "share", consumer)
    queue.step("ConsumerGroupDescribe", "share", {"GroupIds": [queue.name]})
    queue.step("DescribeGroups", "share", {"Groups": [queue.name]})
    queue.step("OffsetFetch", "share", {"Groups": [{"GroupId": queue.name, "Topics": None}]})
    queue.step("OffsetDelete", "share", {"GroupId": queue.name, "Topics": [{"Name": queue.name, "Partitions": [{}]}]})
    empty_groups = {"TypesFilter": ["Share"], "StatesFilter": ["Empty"]}
    queue.step("ListGroups", "not-empty", empty_groups)
    member.heartbeat("leave", MemberEpoch=-1)
    queue.step("ListGroups", "empty", empty_groups)


def administration(queue: Queue) -> None:
    queue.produce(5, 5)
    member = Member(queue)
    member.fetch("all")
    member.acknowledge("close", (0, 9, ACCEPT), ShareSessionEpoch=-1)
    queue.reset("with-members", 0)
    queue.delete_offsets("with-members")
    queue.step("DeleteGroups", "with-members", {"GroupsNames": [queue.name]})
    member.heartbeat("leave", MemberEpoch=-1)
    # Until the last member disconnects, Kafka's leader keeps the state from before a reset.
    member.connection.close()
    queue.reset("unknown-topic", 0, name="no-such-topic")
    queue.reset("unknown-partition", 0, index=9)
    queue.reset("new-group", 3, group="made-by-reset")
    queue.reset("back", 7)
    named = [{"TopicName": it, "Partitions": [0]} for it in (queue.name, "window", "no-such-topic")]
    queue.offsets("named", Topics=named)
    queue.offsets("unknown-group", GroupId="no-such-group")
    member = Member(queue, "b")
    member.fetch("after-reset")
    member.acknowledge("close", (7, 9, ACCEPT), ShareSessionEpoch=-1)
    member.heartbeat("leave-again", MemberEpoch=-1)
    queue.delete_offsets("unknown-group", group="no-such-group")
    queue.delete_offsets("unknown-topic", name="no-such-topic")
    for step in "delete", "twice":
        queue.delete_offsets(step)
    queue.offsets("deleted")
    queue.step("DeleteGroups", "empty", {"GroupsNames": [queue.name]})


def settings(queue: Queue) -> None:
    for name, values in {
        "share.session.timeout.ms": ["44999", "60000", "60001"],
        "share.heartbeat.interval.ms": ["0", "15000", "15001"],
        "share.record.lock.duration.ms": ["999", "60000", "60001"],
        "share.delivery.count.limit": ["1", "10", "11"],
        "share.partition.max.record.locks": ["99", "4000", "4001"],
        "share.auto.offset.reset": ["none", "by_duration:PT1H", "by_duration:1h", "latest"],
        "share.isolation.level": ["committed"],
        "errors.deadletterqueue.topic.name": ["__internal", "no-prefix", "dlq.missing", ""],
    }.items():
        for value in values:
            queue.configure(name, value)
    queue.produce(3)
    member = Member(queue)
    member.fetch("latest", MaxWaitMs=1000)
    queue.produce(2)
    member.fetch("later")


def aborted(ask: Any) -> None:
    producer = Producer(ask, "aborted_jobs", 2)
    queue = Queue(ask, "aborted_jobs")
    queue.configure("share.isolation.level", "read_committed")
    for step, commits in ("aborted", False), ("committed", True):
        producer.write(step)
        producer.end(step, commits)
    producer.write("open")
    member = Member(queue)
    member.acknowledge("accept", *((*it, ACCEPT) for it in member.fetch("committed")))
    member.fetch_nothing("open")
    queue.offsets("at-the-open-transaction")
