"""A load of librdkafka that remembers every acknowledged record, and its comparison with what brokers serve."""

import hashlib
import itertools
import random
import time
from collections import Counter
from collections.abc import Sequence
from threading import Event
from typing import NamedTuple

from confluent_kafka import KafkaError, Message, Producer
from launcher import START, Failed, until

from . import Json
from .background import Background

PAUSE_S = 0.005
# How kcat and `corelog consume` must print records for `check`.
FORMAT = r"%p %o %k %s\n"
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

    # For each partition.
    in_flight_max, progress_records = 16, 10

    def __init__(self, settings: Json, seed: int = 0) -> None:
        """`settings` are the producer's."""
        self.topics: list[Topic] = []
        self.compared = 0
        self._settings = {"enable.idempotence": True, "log_level": 0, **settings}
        self._random, self._keys = random.Random(seed), itertools.count()
        self._records: dict[Log, dict[int, Record]] = {}
        self._gaps: dict[Log, set[int]] = {}
        self._loaded: list[Log] = []
        self._in_flight: Counter[Log] = Counter()
        self._longest_wait_s = 0.0
        self._producing = Background()

    def add(self, *topics: Topic) -> None:
        self.topics += topics
        self._records |= {log: {} for log in logs_of(topics)}

    def start(self, *topics: Topic) -> None:
        """Produces to these topics, or all."""
        self._loaded, self._in_flight = logs_of(topics or self.topics), Counter()
        self._producing = Background(self._produce)

    def stop(self) -> None:
        self._producing.stop()
        self._producing.raise_errors()

    def wait_for_progress(self) -> None:
        """Returns when each partition has acknowledged records that were sent after this call."""
        wanted = {it: self._in_flight[it] + len(self._records[it]) + self.progress_records for it in self._loaded}

        def has_progressed() -> bool:
            self._producing.raise_errors()
            return all(len(self._records[log]) >= count for log, count in wanted.items())

        until("all partitions take records", has_progressed)

    def take_longest_wait(self) -> float:
        """The longest time to an acknowledgement since the last call, in seconds."""
        longest, self._longest_wait_s = self._longest_wait_s, 0
        return longest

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

    def check(self, topic: Topic, ends: Ends, printed: str, name: str, start: int = 0) -> dict[Log, dict[int, Record]]:
        """`printed` has the topic, or its copy of that name. Only records from `ends` on may be missing, at the end."""
        found: dict[Log, dict[int, Record]] = {log: {} for log in logs_of([topic])}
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

    def _produce(self, stopping: Event) -> None:
        in_flight, producer = self._in_flight, Producer(self._settings)

        def send(log: Log, key: int) -> None:
            def delivered(error: KafkaError | None, message: Message) -> None:
                offset = message.offset()
                if error or offset is None or offset in self._records[log]:
                    raise Failed(f"the producer reports {error or f'offset {offset} twice'} for {log[0].name}-{log[1]}")
                self._records[log][offset] = Record(key, time.monotonic())
                in_flight[log] -= 1
                self._longest_wait_s = max(self._longest_wait_s, message.latency() or 0)

            in_flight[log] += 1
            producer.produce(log[0].name, value_of(log, key), str(key), partition=log[1], on_delivery=delivered)

        # Otherwise librdkafka waits a second before it looks the topics up.
        for topic in {topic for topic, _ in self._loaded}:
            producer.list_topics(topic.name, START)
        while not stopping.wait(PAUSE_S):
            log = self._random.choice(self._loaded)
            for _ in range(min(self._random.choice((1, 1, 6)), self.in_flight_max - in_flight[log])):
                send(log, next(self._keys))
            producer.poll(0)
        self._flush(producer)

    def _flush(self, producer: Producer) -> None:
        if producer.flush(START):
            raise Failed("the producer has records that are never acknowledged")
