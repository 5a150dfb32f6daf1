"""Transactions, step by step, in both protocols. Each producer has an id and a topic of its own."""

from requests import NOW, topic
from rig.wire import record_batch as batch

TRANSACTIONAL = 0x10
# Versions of Produce, EndTxn and TxnOffsetCommit by protocol; 2 is that of KIP-890.
VERSIONS = {1: (11, 4, 4), 2: (12, 5, 5)}


class Producer:
    """Its steps are named `API producer/step`; a step is asked in the version of its protocol unless it names one."""

    def __init__(self, ask, name, protocol):
        self.ask, self.name, self.protocol = ask, name, protocol
        self.id, self.epoch, self.sequence = -1, -1, 0
        ask.step("CreateTopics", f"{name}/topic", {"Topics": [topic(name, partitions=2)], "timeoutMs": 10_000})
        ask.until_it_works("ListOffsets", self._ends(0), lambda answer: answer["Topics"][0]["Partitions"][0])
        self.init("first")

    def _step(self, api, step, body, version=None):
        return self.ask.step(api, f"{self.name}/{step}", body, version)

    def _who(self, prefix="", producer=None, epoch=None, transactional_id=None):
        return {f"{prefix}TransactionalId": self.name if transactional_id is None else transactional_id,
                f"{prefix}ProducerId": self.id if producer is None else producer,
                f"{prefix}ProducerEpoch": self.epoch if epoch is None else epoch}

    def _goes_on_as(self, answer):
        if answer and answer.get("ErrorCode") == 0 and "ProducerId" in answer:
            self.id, self.epoch, self.sequence = answer["ProducerId"], answer["ProducerEpoch"], 0

    def init(self, step, version=None, timeout=60_000, producer=-1, epoch=-1, **who):
        body = {**self._who(producer=producer, epoch=epoch, **who), "TransactionTimeoutMs": timeout}
        self._goes_on_as(self._step("InitProducerId", step, body, version))

    def add(self, step, version=3, partitions=(0,), name=None, **who):
        topics = [{"Name": name or self.name, "Partitions": list(partitions)}]
        self._step("AddPartitionsToTxn", step, {**self._who("V3AndBelow", **who), "V3AndBelowTopics": topics}, version)

    def add_group(self, step, version=None, **who):
        self._step("AddOffsetsToTxn", step, {**self._who(**who), "GroupId": self.name}, version)

    def send(self, step, version=None, sequence=None, attributes=TRANSACTIONAL, **who):
        who = self._who(**who)
        sequence = self.sequence if sequence is None else sequence
        records = batch([(None, b"value")], NOW, producer=(who["ProducerId"], who["ProducerEpoch"], sequence), attributes=attributes)
        answer = self._step("Produce", step, {
            "TransactionalId": who["TransactionalId"], "Acks": -1, "TimeoutMs": 10_000,
            "TopicData": [{"Name": self.name, "PartitionData": [{"Index": 0, "Records": records}]}],
        }, version or VERSIONS[self.protocol][0])
        if answer and answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0:
            self.sequence = sequence + 1

    def write(self, step):
        """Produces a record, after any requests that the protocol version requires first."""
        if self.protocol == 1:
            self.add(step)
        self.send(step)

    def commit_offset(self, step, offset, version=None, index=0, member="", generation=-1, **who):
        version = VERSIONS[self.protocol][2] if version is None else version
        self._step("TxnOffsetCommit", step, {
            **self._who(**who), "GroupId": self.name, "MemberId": member, "GenerationIdOrMemberEpoch": generation,
            "Topics": [{"Name": self.name, "TopicId": self.ask.topic_id(self.name), "Partitions": [
                {"PartitionIndex": index, "CommittedOffset": offset, "CommittedMetadata": "m"}]}],
        }, version)

    def end(self, step, commit, version=None, **who):
        version = VERSIONS[self.protocol][1] if version is None else version
        answer = self._step("EndTxn", step, {**self._who(**who), "Committed": commit}, version)
        if not who:
            self._goes_on_as(answer)
        self.settle()

    def settle(self):
        """Both brokers write markers after they respond."""
        self.ask.until("DescribeTransactions", {"TransactionalIds": [self.name]},
                       lambda answer: not answer["TransactionStates"][0]["TransactionState"].startswith("Prepare"))

    def _ends(self, isolation, timestamp=-1):
        return {"ReplicaId": -1, "IsolationLevel": isolation,
                "Topics": [{"Name": self.name, "Partitions": [{"PartitionIndex": 0, "Timestamp": timestamp}]}]}

    def look(self, step):
        self._step("DescribeTransactions", step, {"TransactionalIds": [self.name]})
        self._step("DescribeProducers", step, {"Topics": [{"Name": self.name, "PartitionIndexes": [0]}]})
        self._step("ListTransactions", step, {"ProducerIdFilters": [self.id]})
        for isolation in (0, 1):
            self._step("ListOffsets", f"{step}-{isolation}", self._ends(isolation))
            self._step("ListOffsets", f"{step}-{isolation}-by-time", self._ends(isolation, timestamp=0))
            self.fetch(f"{step}-{isolation}", isolation, 0)

    def fetch(self, step, isolation, offset):
        self._step("Fetch", step, {
            "MaxWaitMs": 0, "MinBytes": 1, "IsolationLevel": isolation, "SessionEpoch": -1, "Topics": [{
                "TopicId": self.ask.topic_id(self.name),
                "Partitions": [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]}]})

    def look_at_offsets(self, step):
        for version in [it for it in self.ask.versions["OffsetFetch"] if it >= 7]:
            named = {"TopicId": self.ask.topic_id(self.name)} if version >= 10 else {"Name": self.name}
            topics = [{**named, "PartitionIndexes": [0, 1]}]
            for what, stable, asked in (("any", False, topics), ("stable", True, topics), ("all-stable", True, None)):
                group = {"GroupId": self.name, "Topics": asked}
                body = {"RequireStable": stable, **({"Groups": [group]} if version >= 8 else group)}
                self._step("OffsetFetch", f"{step}-{what}", body, version)


def everything(ask):
    for protocol in (1, 2):
        for story in (life, ends, strangers, zombie, sequences, offsets):
            story(Producer(ask, f"{story.__name__}-{protocol}", protocol))
    identities(Producer(ask, "identities", 1))
    markers(Producer(ask, "markers", 1))


def life(it):
    it.look("new")
    it.write("first")
    it.send("second")
    it.look("open")
    it.fetch("behind-the-stable-end", 1, 1)
    it.end("commit", True)
    it.look("committed")
    it.write("third")
    it.end("abort", False)
    it.look("aborted")
    it.fetch("from-the-marker", 1, 4)
    it.write("fourth")
    it.look("open-again")
    it.end("last", True)


def ends(it):
    it.end("empty-commit", True)
    it.end("empty-abort", False)
    for outcome, commit in (("commit", True), ("abort", False)):
        it.write(f"before-{outcome}")
        epoch = it.epoch
        it.end(outcome, commit)
        it.end(f"{outcome}-repeated", commit, epoch=epoch)
        it.end(f"{outcome}-contradicted", not commit, epoch=epoch)
        it.send(f"late-after-{outcome}", epoch=epoch, sequence=it.sequence if it.protocol == 1 else 1)
    it.look("at-last")


def in_every_version(it, step, **who):
    """Every request that names a producer, in the versions of its protocol."""
    def of(api, first_of_protocol_2):
        return [version for version in it.ask.versions[api] if (version >= first_of_protocol_2) == (it.protocol == 2)]

    # Versions 4 and later are inter-broker only.
    for version in of("AddPartitionsToTxn", 4) if it.protocol == 1 else ():
        it.add(step, version, **who)
    for version in of("AddOffsetsToTxn", 5):
        it.add_group(step, version, **who)
    for version in of("Produce", 12):
        if 3 <= version <= 12:
            it.send(step, version, sequence=0, **who)
    for version in of("TxnOffsetCommit", 5):
        it.commit_offset(step, 1, version, **who)
    for version in of("EndTxn", 5):
        it.end(step, True, version, **who)


def strangers(it):
    in_every_version(it, "unknown-id", transactional_id="unknown")
    in_every_version(it, "other-producer", producer=it.id + 100_000)
    in_every_version(it, "later-epoch", epoch=it.epoch + 5)
    if it.protocol == 1:
        for version in range(3, 12):
            it.send("not-added", version)
        for version in range(5):
            it.commit_offset("not-added", 1, version)
        it.add("unknown-partition", partitions=(0, 9))
        it.add("unknown-topic", name="missing")
        it.add("empty-id", transactional_id="")
    it.end("empty-id", True, transactional_id="")
    it.look("at-last")


def zombie(it):
    it.write("open")
    epoch = it.epoch
    it.init("successor")
    it.look("fenced")
    in_every_version(it, "fenced", epoch=epoch)
    for version in (3, 4, 5):
        it.init("fenced", version, producer=it.id, epoch=epoch)


def sequences(it):
    if it.protocol == 1:
        it.add("first")
    it.send("first")
    it.send("repeated", sequence=0)
    it.send("gap", sequence=5)
    it.send("plain-within", attributes=0)
    it.end("commit", True)
    if it.protocol == 1:
        it.add("next")
    it.send("gap-at-the-next", sequence=5)
    it.send("next")
    it.end("abort", False)


def offsets(it):
    for outcome, commit, offset in (("commit", True, 5), ("abort", False, 9)):
        if it.protocol == 1:
            it.add_group(outcome)
        it.commit_offset(outcome, offset)
        it.commit_offset(f"{outcome}-unknown-partition", offset, index=9)
        it.commit_offset(f"{outcome}-unknown-member", offset, member="nobody", generation=3)
        it.look_at_offsets(f"before-{outcome}")
        it.end(outcome, commit)
        it.look_at_offsets(f"after-{outcome}")


def identities(it):
    for version in it.ask.versions["InitProducerId"]:
        it.init("again", version)
        it.init("empty-id", version, transactional_id="")
        for timeout in (0, -1, 900_001):
            it.init(f"time-out-{timeout}", version, timeout=timeout)
    epoch = it.epoch
    it.init("own", producer=it.id, epoch=epoch)
    it.init("own-repeated", producer=it.id, epoch=epoch)
    it.init("older", producer=it.id, epoch=epoch - 1)
    it.init("other-producer", producer=it.id + 100_000, epoch=it.epoch)
    it.init("half", producer=it.id)
    it.init("unknown-id", producer=0, epoch=0, transactional_id="new")


def markers(it):
    """As operators abort a transaction."""
    def abort(step, version, name=it.name, index=0):
        it.ask.step("WriteTxnMarkers", f"{it.name}/{step}", {"Markers": [{
            "ProducerId": it.id, "ProducerEpoch": it.epoch, "TransactionResult": False, "CoordinatorEpoch": 0,
            "Topics": [{"Name": name, "PartitionIndexes": [index]}]}]}, version)

    for version in it.ask.versions["WriteTxnMarkers"]:
        it.init(f"before-{version}")
        it.write(f"open-{version}")
        abort("unknown-partition", version, index=9)
        abort("unknown-topic", version, name="missing")
        abort("open", version)
        it.settle()
        it.fetch(f"aborted-{version}", 1, 0)
        it.end(f"abort-{version}", False)
