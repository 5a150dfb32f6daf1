# mypy: allow-untyped-calls
"""A load of librdkafka that remembers every acknowledged record, and its comparison with what brokers serve."""

import hashlib
import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from threading import Event, Thread
from typing import NamedTuple

from clusters import Corelog
from confluent_kafka import KafkaError, Message, Producer
from launcher import START, Failed, run, until

PAUSE_S = 0.005
READ_S = 30
IN_FLIGHT = 16
PROGRESS_RECORDS = 10
# The largest bypass the journal.
MOSTLY_SMALL = (20, 100, 300, 5000) * 12 + (60_000,)


class Topic(NamedTuple):
    name: str
    settings: tuple[str, ...] = ()
    partitions: int = 4
    value_bytes: tuple[int, ...] = MOSTLY_SMALL
    # Records that were acknowledged less than this long before a power cut may be lost.
    unsynced_s: float | None = None
    retention_bytes: int | None = None


Log = tuple[Topic, int]
# By log, the offset below which no record may be missing.
Ends = dict[Log, int]


class Record(NamedTuple):
    key: int
    acknowledged_at: float


def logs_of(topics: Sequence[Topic]) -> list[Log]:
    return [(topic, partition) for topic in topics for partition in range(topic.partitions)]


def value_of(log: Log, key: int) -> str:
    topic, partition = log
    digest = hashlib.shake_128(f"{topic.name} {partition} {key}".encode())
    return digest.hexdigest(topic.value_bytes[int(digest.hexdigest(2), 16) % len(topic.value_bytes)] // 2)


class VerifiedLoad:
    """Keys count up, and a value follows from its key and partition."""

    def __init__(self, cluster: Corelog, seed: int) -> None:
        self.topics: list[Topic] = []
        self.compared = 0
        self._cluster, self._random, self._keys = cluster, random.Random(seed), itertools.count()
        self._records: dict[Log, dict[int, Record]] = {}
        self._gaps: dict[Log, set[int]] = {}
        self._loaded: list[Log] = []
        self._errors: list[str] = []

    def create(self, *topics: Topic, replicas: int | None = None) -> None:
        for topic in topics:
            settings = (*topic.settings, f"retention.bytes={topic.retention_bytes or -1}")
            self._cluster.corelog(
                "topic", "create", topic.name, f"--partitions={topic.partitions}",
                f"--replication-factor={replicas or len(self._cluster.ids)}", *(f"--config={it}" for it in settings),
            )
        self.topics += topics
        self._records |= {log: {} for log in logs_of(topics)}
        self._cluster.wait_until_in_sync()

    @contextmanager
    def running(self, *topics: Topic) -> Iterator[None]:
        """Produces to these topics, or all. In the end it waits for the records in flight, unless no broker runs."""
        self._loaded, stopping = logs_of(topics or self.topics), Event()

        def produce() -> None:
            try:
                self._produce(stopping)
            except Exception as error:
                self._errors.append(repr(error))
                raise

        thread = Thread(target=produce, daemon=True)
        thread.start()
        try:
            self.wait_for_progress()
            yield
        finally:
            stopping.set()
        thread.join()
        self._raise_errors()

    def wait_for_progress(self) -> None:
        wanted = {log: len(self._records[log]) + PROGRESS_RECORDS for log in self._loaded}

        def has_progressed() -> bool:
            self._raise_errors()
            return all(len(self._records[log]) >= count for log, count in wanted.items())

        until("all partitions take records", has_progressed)

    def acknowledged(self) -> Ends:
        return {log: max(records.copy(), default=-1) + 1 for log, records in self._records.items()}

    def durable(self, cut_at: float) -> Ends:
        """What must survive a power cut at that time. An acknowledgement that promises an fsync counts even after it."""
        ends = self.acknowledged()
        for log, records in self._records.items():
            if unsynced_s := log[0].unsynced_s:
                old = (offset for offset, it in records.copy().items() if it.acknowledged_at < cut_at - unsynced_s)
                ends[log] = max(old, default=-1) + 1
        return ends

    def allow_gaps(self, log: Log, start: int) -> None:
        """A repair has given up records from this offset on. Those that the next `verify` finds must then stay."""
        self._gaps[log] = {offset for offset in self._records[log] if offset >= start}

    def verify(self, ends: Ends) -> None:
        """Compares all topics. What they hold then counts as acknowledged, and nothing else. No load may run."""
        for topic in self.topics:
            self._records |= self.compare(topic, ends, self._cluster, topic.name)
        for log, gaps in self._gaps.items():
            gaps &= set(range(max(self._records[log], default=0))) - self._records[log].keys()

    def compare(self, topic: Topic, ends: Ends, cluster: Corelog, name: str) -> dict[Log, dict[int, Record]]:
        """Reads the topic, or its copy of that name. Only records from `ends` on may be missing, and only at the end."""
        start = self._retained_from(topic)
        found: dict[Log, dict[int, Record]] = {log: {} for log in logs_of([topic])}
        consume = ("consume", name, f"--from={start}", "-eq", r"--template=%p %o %k %s\n", "-b", cluster.servers())
        try:
            printed = run([cluster.binaries / "corelog", *consume], READ_S)
        except Failed as failure:
            raise Failed(f"{name} is not served: {failure}") from None
        for line in printed.splitlines():
            *numbers, value = line.split(" ", 3)
            if not all(it.isdigit() for it in numbers):
                raise Failed(f"the consumer of {name} prints {line[:300]}")
            partition, offset, key = map(int, numbers)
            log, place = (topic, partition), f"offset {offset} of {name}-{partition}"
            records, expected = found[log], self._records[log].get(offset, Record(key, time.monotonic()))
            last = next(reversed(records), start - 1)
            if offset <= last or not self._gaps.get(log, set()).issuperset(range(last + 1, offset)):
                raise Failed(f"{place} is served in place of offset {last + 1}")
            if key != expected.key or value != value_of(log, key):
                raise Failed(f"{place} is not the record that was produced")
            if records and key <= records[last].key:
                raise Failed(f"{place} is a duplicate, or out of order")
            records[offset] = expected
        for log, records in found.items():
            if (end := max(records, default=start - 1) + 1) < ends[log]:
                raise Failed(f"{name}-{log[1]} has lost the acknowledged offsets {end} to {ends[log] - 1}")
            self.compared += len(records)
        return found

    def _retained_from(self, topic: Topic) -> int:
        """An offset that retention must keep, even if all records in flight were appended."""
        if topic.retention_bytes is None:
            return 0
        (log,) = logs_of([topic])
        # A tenth is left for the batches' headers.
        left = 0.9 * topic.retention_bytes - IN_FLIGHT * max(topic.value_bytes)
        for offset, record in reversed(self._records[log].items()):
            left -= len(value_of(log, record.key))
            if left < 0:
                return offset + 1
        return min(self._records[log], default=0)

    def _raise_errors(self) -> None:
        if self._errors:
            raise Failed(f"the producer reports {self._errors[0]}")

    def _produce(self, stopping: Event) -> None:
        in_flight: Counter[Log] = Counter()
        producer = Producer({
            "bootstrap.servers": self._cluster.kafka_servers().removeprefix("kafka://"), "enable.idempotence": True,
            "linger.ms": 0, "batch.size": 128 << 10, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200,
            "log_level": 0,
        })

        def send(log: Log, key: int) -> None:
            def delivered(error: KafkaError | None, message: Message) -> None:
                in_flight[log] -= 1
                offset = message.offset()
                if error or offset is None or offset in self._records[log]:
                    self._errors.append(f"{error or f'offset {offset} twice'} for {log[0].name}-{log[1]}")
                else:
                    self._records[log][offset] = Record(key, time.monotonic())

            in_flight[log] += 1
            producer.produce(log[0].name, value_of(log, key), str(key), partition=log[1], on_delivery=delivered)

        # Otherwise librdkafka waits a second before it looks the topics up.
        for topic in {topic for topic, _ in self._loaded}:
            producer.list_topics(topic.name, START)
        while not stopping.wait(PAUSE_S):
            log = self._random.choice(self._loaded)
            for _ in range(min(self._random.choice((1, 1, 6)), IN_FLIGHT - in_flight[log])):
                send(log, next(self._keys))
            producer.poll(0)
        if not self._cluster.processes:
            # Takes the responses that were sent before the brokers ended.
            producer.flush(0.1)
        elif producer.flush(START):
            self._errors.append("records that are never acknowledged")
