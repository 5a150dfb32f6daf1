#!/usr/bin/env python3
"""A cluster looks after itself, while Java's client runs transactions on ordinary and compacted topics.

A fourth broker joins and must get its share. The controller dies for good, and others must get its replicas and its
vote. Bits flip in all three replicas of a partition, and each must be repaired. No command changes anything. In the
end the topics must hold what was acknowledged, and `corelog log verify` must be clean. Needs a JDK.
"""

import argparse
import os
import random
import struct
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from java_load import JavaLoad, step
from launcher import Failed, run_main
from rig.cluster import Corelog
from rig.script import command_line, kept_on_failure
from rig.wire import LENGTH_ENDS_AT, Partition

REPLICAS = 3
SHORT_WAITS = (
    "balance.interval.ms=1000", "balance.stable.after.ms=10000", "balance.dead.after.ms=15000",
    "balance.backoff.ms=5000", "leader.imbalance.check.interval.seconds=2", "log.scrub.interval.ms=10000",
    "log.cleaner.backoff.ms=1000",
)
SMALL_LOGS = (
    "log.segment.bytes=64KiB", "journal.file.bytes=4MiB", "offsets.topic.num.partitions=8",
    "transaction.state.log.num.partitions=8",
)
# The brokers share their cores, and their disk, with each other and with whatever else is on the machine.
SHARED_MACHINE = ("broker.session.timeout.ms=9000", "balance.disk.high.percent=100", "balance.disk.low.percent=100")
STEP_S = 180
# A batch's base offset, length, attributes and record count.
BATCH_HEADER = struct.Struct(">qi9xH34xi")
CRC_ENDS_AT = 21
IS_CONTROL_BATCH = 0x20
BLOCK_BYTES = 4096
FIRST_SEGMENT = f"{0:020}.log"
# Compaction may have read a segment before its bit flips, and then replaces it with an intact one.
FLIPS_MAX = 5


class Batch(NamedTuple):
    base_offset: int
    # The positions in the segment that the batch's CRC covers.
    checked: range


def written(segment: bytes) -> bytes:
    """Without the preallocated zeros, and the last block, which the broker may write again."""
    return segment.rstrip(b"\0")[:-BLOCK_BYTES]


def data_batches(segment: bytes) -> Iterator[Batch]:
    position = 0
    while position + BATCH_HEADER.size <= len(segment):
        base_offset, length, attributes, records = BATCH_HEADER.unpack_from(segment, position)
        end = position + LENGTH_ENDS_AT + length
        if end <= len(segment) and records and not attributes & IS_CONTROL_BATCH:
            yield Batch(base_offset, range(position + CRC_ENDS_AT, end))
        position = end


def has_closed_segment(directory: Path) -> bool:
    """With a batch for each replica's flip."""
    batches = data_batches(written((directory / FIRST_SEGMENT).read_bytes()))
    return len([*directory.glob("*.log")]) > 1 and len([*batches]) >= REPLICAS


class Flips(ExitStack):
    """One flipped bit in each of a partition's replicas, each in another batch."""

    def __init__(self, segments: Iterable[Path], rng: random.Random) -> None:
        super().__init__()
        # Open files keep their inode numbers from being reused.
        self._files = {it: self.enter_context(it.open("r+b")) for it in segments}
        self.intact = {path: written(file.read()) for path, file in self._files.items()}
        self.batches: dict[Path, Batch] = {}
        for path, content in self.intact.items():
            taken = {it.base_offset for it in self.batches.values()}
            self.batches[path] = rng.choice([it for it in data_batches(content) if it.base_offset not in taken])
        for path, file in self._files.items():
            position = rng.choice(self.batches[path].checked)
            os.pwrite(file.fileno(), bytes([self.intact[path][position] ^ 1 << rng.randrange(8)]), position)
        for file in self._files.values():
            os.fsync(file.fileno())

    def are_replaced(self) -> bool:
        return not any(os.path.samestat(path.stat(), os.fstat(file.fileno())) for path, file in self._files.items())


class Scenario:
    """Each step returns a line about its result."""

    def __init__(self, cluster: Corelog, jars: Path, seed: int) -> None:
        self.cluster, self.rng = cluster, random.Random(seed)
        self.loads = [JavaLoad(it, cluster, jars) for it in ("Copiers", "CompactedLoad")]

    def with_progress(self, action: Callable[[], str]) -> str:
        result = action()
        for load in self.loads:
            load.wait_for_progress()
        return result

    def wait_until(self, what: str, is_true: Callable[[], bool]) -> None:
        """Fails as soon as a client or a broker has ended."""

        def look() -> bool:
            for load in self.loads:
                load.counts()
            return is_true()

        self.cluster.wait_until(what, look, STEP_S)

    def is_replicated(self, partitions: list[Partition]) -> bool:
        """Whether all have three replicas in sync on running brokers, and no other running broker keeps one."""
        running = self.cluster.processes
        holders = (sorted(id for id in running if self.cluster.directory(id, it).exists()) for it in partitions)
        return all(
            len(held) == REPLICAS and held == sorted(it.replicas) == sorted(it.in_sync) and it.leader in held
            for it, held in zip(partitions, holders, strict=True)
        )

    def replica_counts(self, partitions: Iterable[Partition]) -> dict[int, int]:
        counts = Counter(broker for it in partitions for broker in it.replicas)
        return {broker: counts[broker] for broker in sorted(self.cluster.processes)}

    def is_balanced(self) -> bool:
        partitions = self.cluster.partitions()
        topics = [[it for it in partitions if it.topic == topic] for topic in {it.topic for it in partitions}]
        counts = (self.replica_counts(it).values() for it in [partitions, *topics])
        return (
            self.is_replicated(partitions)
            and all(max(it) - min(it) <= 1 for it in counts)
            and {it.leader for it in partitions} == set(self.cluster.processes)
        )

    def voters(self) -> set[int]:
        members = self.cluster.corelog.json("cluster", "describe")["quorum"]["members"]
        return {it["id"] for it in members if it["voter"]}

    def placement(self) -> str:
        partitions = self.cluster.partitions()
        leaders = dict(sorted(Counter(it.leader for it in partitions).items()))
        return f"replicas {self.replica_counts(partitions)}, leaders {leaders}"

    def begin(self) -> str:
        for load in self.loads:
            load.wait_for_progress()
        self.wait_until("a log is compacted", lambda: self.cluster.total("compactions_total") > 0)
        return f"the loads run: {self.placement()}"

    def join(self) -> str:
        broker = self.cluster.add_broker()
        self.wait_until(f"broker {broker} has its share", self.is_balanced)
        return f"broker {broker} has its share: {self.placement()}"

    def kill_controller(self) -> str:
        victim = self.cluster.controller()
        self.cluster.kill(victim)
        self.wait_until("all partitions have three replicas", lambda: self.is_replicated(self.cluster.partitions()))
        self.wait_until("the running brokers vote", lambda: self.voters() == set(self.cluster.processes))
        return f"controller {victim} is replaced: {self.placement()}"

    def flip_bits(self, topic: str, is_compacted: bool) -> str:
        cluster = self.cluster
        partition = self.rng.choice(cluster.partitions(topic))
        name = f"{topic}-{partition.number}"
        directories = [cluster.directory(broker, partition) for broker in partition.replicas]
        self.wait_until(f"{name} has a closed segment", lambda: all(map(has_closed_segment, directories)))
        for _ in range(FLIPS_MAX if is_compacted else 1):
            before = {it: cluster.metric(it, "segments_repaired_total") for it in cluster.processes}
            with Flips((it / FIRST_SEGMENT for it in directories), self.rng) as flips:
                self.wait_until(f"the corrupt segments of {name} are replaced", flips.are_replaced)
            self.wait_until("no replica is corrupt", lambda: not cluster.total("corrupt_replicas"))
            if cluster.total("replicas_set_aside_total"):
                raise Failed(f"a replica was copied whole, although every batch of {name} was intact somewhere")
            if not is_compacted and not all(path.read_bytes().startswith(it) for path, it in flips.intact.items()):
                raise Failed(f"a repaired segment of {name} differs from what was written")
            if all(cluster.metric(broker, "segments_repaired_total") > count for broker, count in before.items()):
                offsets = [it.base_offset for it in flips.batches.values()]
                return f"{name} is repaired on brokers {partition.replicas}, at offsets {offsets}"
        raise Failed(f"not every replica of {name} has counted a repair")

    def finish(self) -> None:
        for load in self.loads:
            print(load.finish())
        running = sorted(self.cluster.processes)
        self.cluster.stop(*running)
        for broker in running:
            self.cluster.verify_log(self.cluster.data_dir(broker))
        print(f"`corelog log verify` is clean on brokers {running}")


def verify(folder: Path, options: argparse.Namespace) -> None:
    with Corelog(folder, REPLICAS, options.binaries, SHORT_WAITS + SMALL_LOGS + SHARED_MACHINE, shards=3) as cluster:
        scenario = Scenario(cluster, options.jars, options.seed)
        step(scenario.with_progress, scenario.begin)
        step(scenario.with_progress, scenario.join)
        step(scenario.with_progress, scenario.kill_controller)
        step(scenario.with_progress, lambda: scenario.flip_bits("output0", is_compacted=False))
        step(scenario.with_progress, lambda: scenario.flip_bits("compacted", is_compacted=True))
        scenario.finish()


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("jars", type=Path, help="a directory with Kafka 4's client and SLF4J")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help="chooses the bits that flip")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    with kept_on_failure() as folder:
        verify(folder, options)


if __name__ == "__main__":
    run_main(main)
