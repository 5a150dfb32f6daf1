"""The topics of mixed_load.py, and the check of their records.

A topic's records are numbered, and go to its partitions in turn. So a reader knows which record must come next.
"""

import random
import re
import string
from collections import Counter
from collections.abc import Sequence
from subprocess import PIPE
from typing import NamedTuple

from launcher import Failed, Process
from rig.cluster import Corelog

# A multiple of each topic's partitions, so that a key stays in one.
KEYS = 1200
LETTERS = "".join(random.choices(string.ascii_letters, k=1 << 20))
# Segments roll and expire within minutes, so that the disks reach a steady state.
EXPIRING = ("segment.bytes=4194304", "retention.ms=300000")
# Retention must have left the records of so many seconds, and a group may read those of so many again.
RETAINED_S, REPEATED_S = 120, 60
TIERING = ("remote.storage.enable=true", "retention.ms=-1", "local.retention.ms=60000")


class Topic(NamedTuple):
    """Its producer sends `records` in each round, whether or not earlier ones are acknowledged."""

    name: str
    partitions: int
    rounds_per_s: float
    records: int
    padding_bytes: int
    settings: tuple[str, ...] = EXPIRING
    replicas: int = 3

    def value(self, number: int) -> str:
        return f"{number}{LETTERS[number % KEYS : number % KEYS + self.padding_bytes]}"

    def records_in(self, seconds: float) -> float:
        return seconds * self.rounds_per_s * self.records

    def pause(self) -> float:
        return random.uniform(0.5, 1.5) / self.rounds_per_s


COMPACTED = Topic("overwritten", 3, 1, 10, 4000, ("cleanup.policy=compact",))
TRANSACTIONAL = Topic("transactional", 3, 0.5, 6, 12_000)
TIERED = Topic("tiered", 3, 3, 2, 8000, TIERING, replicas=2)
JOBS = Topic("jobs", 3, 3, 5, 0)
# The Rust client produces to this topic, and librdkafka to the others.
NATIVE = Topic("native", 6, 6, 4, 4000)
TOPICS = (
    Topic("sync", 12, 6, 4, 16_000),
    Topic("written", 12, 3, 8, 16_000, (*EXPIRING, "durability=written")),
    Topic("large", 3, 1, 1, 650_000),
    Topic("lone", 3, 3, 1, 100),
    Topic("moved", 3, 3, 2, 16_000, replicas=2),
    COMPACTED,
    TRANSACTIONAL,
    TIERED,
    JOBS,
    NATIVE,
)


class Reader:
    """Demands each partition's records once and in order.

    A member of a group may read offsets again after a rebalance. A late reader starts where retention has got to.
    """

    def __init__(
        self, name: str, topics: Sequence[Topic], sent: Counter[str], *, is_member: bool = False, is_late: bool = False
    ) -> None:
        self.name, self.topics, self.compared = name, {it.name: it for it in topics}, 0
        self._sent, self._is_member, self._is_late = sent, is_member, is_late
        # By topic and partition, the offset and the number of the last record.
        self._last: dict[tuple[str, int], tuple[int, int]] = {}

    def take(self, name: str, partition: int, offset: int, value: str) -> None:
        topic, place = self.topics[name], f"{self.name}: offset {offset} of {name}-{partition}"
        if not (digits := re.match(r"\d+", value)) or value != topic.value(number := int(digits[0])):
            raise Failed(f"{place} is not a record that was produced")
        is_old = number < self._sent[name] - topic.records_in(RETAINED_S)
        first = number if self._is_late and is_old and EXPIRING[1] in topic.settings else partition
        last_offset, last = self._last.get((name, partition), (-1, first - topic.partitions))
        before = number - topic.partitions
        if self._is_member and offset <= last_offset and 0 <= last - number < topic.records_in(REPEATED_S):
            last_offset, last = -1, before
        is_compacted = topic == COMPACTED and last < before < self._sent[name] - KEYS
        if offset <= last_offset or number % topic.partitions != partition or not (before == last or is_compacted):
            raise Failed(f"{place} has record {number}, after record {last} at offset {last_offset}")
        self._last[name, partition] = offset, number
        self.compared += 1

    def has_read(self, counts: Counter[str]) -> bool:
        return all(
            self._last.get((name, it), (0, it - topic.partitions))[1] + topic.partitions >= counts[name]
            for name, topic in self.topics.items()
            for it in range(topic.partitions)
        )

    def consume(self, cluster: Corelog, *flags: str) -> Process:
        """Starts the Rust client, whose output `take_output` reads."""
        flags += ("--isolation-level=read_committed", "-q", "-f", r"%t %p %o %s\n")
        command = [*cluster.corelog.command, "consume", *self.topics, *flags]
        return cluster.enter_context(Process(command, cluster.log_folder / "consume.log", name=self.name, stdout=PIPE))

    def take_output(self, consumer: Process) -> None:
        assert consumer.stdout
        with open(consumer.stdout.fileno(), closefd=False) as lines:
            for line in lines:
                name, partition, offset, value = line.removesuffix("\n").split(" ")
                self.take(name, int(partition), int(offset), value)
        if consumer.wait_for_exit():
            consumer.expect_running()
