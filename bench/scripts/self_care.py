#!/usr/bin/env python3
# mypy: allow-untyped-calls
"""A cluster looks after itself, while Java's client runs transactions on ordinary and compacted topics.

A fourth broker joins and must get its share. The controller dies for good, and others must get its replicas and its
vote. Bits flip in all three replicas of a partition, and each must be repaired. No command changes anything. In the
end the topics must hold what was acknowledged, and `corelog log verify` must be clean. Needs a JDK.
"""

import argparse
import itertools
import json
import os
import random
import shutil
import struct
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from clusters import ANSWER, Corelog, Partition
from half_dead import Copiers
from launcher import START, Failed, end_by_signals, free_ports, run, until
from peers import ROOT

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
LENGTH_ENDS_AT, CRC_ENDS_AT = 12, 21
IS_CONTROL_BATCH = 0x20
BLOCK_BYTES = 4096
FIRST_SEGMENT = f"{0:020}.log"
# Compaction may have read a segment before its bit flips, and then replaces it with an intact one.
FLIPS_MAX = 5


class CompactedLoad(Copiers):
    program = "CompactedLoad"


class GrowingCluster(Corelog):
    shards = 3

    def __init__(self, folder: Path, binaries: Path, settings: Sequence[str], size: int = REPLICAS) -> None:
        super().__init__(folder, size, binaries, settings)

    def command(self, broker: int) -> list[str]:
        cores = itertools.islice(itertools.cycle(sorted(os.sched_getaffinity(0))), broker * self.shards, None)
        flags = [it for it in super().command(broker) if not str(it).startswith("--cores=")]
        return [*flags, "--cores=" + "".join(f"{next(cores)}," for _ in range(self.shards))]

    def add_broker(self) -> int:
        broker = max(self.ids) + 1
        self.ids.append(broker)
        self.kafka[broker], self.own[broker], self.http[broker] = free_ports(3)
        self.programs[broker] = self.binaries / "corelog-broker"
        self.start(broker)
        return broker

    def directory(self, broker: int, partition: Partition) -> Path:
        return Path(self.data_dir(broker), "data", f"{partition.topic}-{partition.index}")

    def voters(self) -> set[int]:
        members = json.loads(self.corelog("cluster", "describe", "--format", "json"))["quorum"]["members"]
        return {it["id"] for it in members if it["voter"]}

    def series(self, broker: int, name: str) -> dict[str, float]:
        """A metric's values by their labels."""
        with urllib.request.urlopen(f"http://{self.host(broker)}:{self.http[broker]}/metrics", timeout=ANSWER) as response:
            lines = response.read().decode().splitlines()
        samples = (it.rsplit(" ", 1) for it in lines if it.startswith((f"corelog_{name} ", f"corelog_{name}{{")))
        return {labels: float(value) for labels, value in samples}

    def metric(self, name: str) -> dict[int, float]:
        """By running broker, the sum over all labels."""
        series = {broker: self.series(broker, name) for broker in self.processes}
        if missing := [broker for broker, values in series.items() if not values]:
            raise Failed(f"brokers {missing} have no metric {name}")
        return {broker: sum(values.values()) for broker, values in series.items()}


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

    def __init__(self, cluster: GrowingCluster, jars: Path, seed: int) -> None:
        self.cluster, self.rng = cluster, random.Random(seed)
        cluster.start(*cluster.ids)
        self.loads = [Copiers(cluster, jars), CompactedLoad(cluster, jars)]

    def step(self, action: Callable[[], str]) -> None:
        began = time.monotonic()
        result = action()
        for load in self.loads:
            load.wait_for_progress()
        print(f"{time.strftime('%T')} after {time.monotonic() - began:.0f} s, {result}", flush=True)

    def wait_until(self, what: str, is_true: Callable[[], bool]) -> None:
        """Fails as soon as a client or a broker has ended."""

        def look() -> bool:
            for load in self.loads:
                load.counts()
            if ended := [broker for broker, process in self.cluster.processes.items() if process.poll() is not None]:
                raise Failed(f"brokers {ended} have ended")
            return is_true()

        until(what, look, STEP_S, 0.5)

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

    def placement(self) -> str:
        partitions = self.cluster.partitions()
        leaders = dict(sorted(Counter(it.leader for it in partitions).items()))
        return f"replicas {self.replica_counts(partitions)}, leaders {leaders}"

    def begin(self) -> str:
        for load in self.loads:
            load.wait_for_progress()
        self.wait_until("a log is compacted", lambda: any(self.cluster.metric("compactions_total").values()))
        return f"the loads run: {self.placement()}"

    def join(self) -> str:
        broker = self.cluster.add_broker()
        self.wait_until(f"broker {broker} has its share", self.is_balanced)
        return f"broker {broker} has its share: {self.placement()}"

    def kill_controller(self) -> str:
        victim = self.cluster.controller()
        self.cluster.kill(victim)
        self.wait_until("all partitions have three replicas", lambda: self.is_replicated(self.cluster.partitions()))
        self.wait_until("the running brokers vote", lambda: self.cluster.voters() == set(self.cluster.processes))
        return f"controller {victim} is replaced: {self.placement()}"

    def flip_bits(self, topic: str, is_compacted: bool) -> str:
        cluster = self.cluster
        partition = self.rng.choice([it for it in cluster.partitions() if it.topic == topic])
        name = f"{topic}-{partition.index}"
        directories = [cluster.directory(broker, partition) for broker in partition.replicas]
        self.wait_until(f"{name} has a closed segment", lambda: all(map(has_closed_segment, directories)))
        for _ in range(FLIPS_MAX if is_compacted else 1):
            before = cluster.metric("segments_repaired_total")
            with Flips((it / FIRST_SEGMENT for it in directories), self.rng) as flips:
                self.wait_until(f"the corrupt segments of {name} are replaced", flips.are_replaced)
            self.wait_until("no replica is corrupt", lambda: not any(cluster.metric("corrupt_replicas").values()))
            if any(cluster.metric("replicas_set_aside_total").values()):
                raise Failed(f"a replica was copied whole, although every batch of {name} was intact somewhere")
            if not is_compacted and not all(path.read_bytes().startswith(it) for path, it in flips.intact.items()):
                raise Failed(f"a repaired segment of {name} differs from what was written")
            if all(count > before[broker] for broker, count in cluster.metric("segments_repaired_total").items()):
                offsets = [it.base_offset for it in flips.batches.values()]
                return f"{name} is repaired on brokers {partition.replicas}, at offsets {offsets}"
        raise Failed(f"not every replica of {name} has counted a repair")

    def finish(self) -> None:
        for load in self.loads:
            print(load.finish())
        running = sorted(self.cluster.processes)
        self.cluster.stop(*running)
        for broker in running:
            run([self.cluster.binaries / "corelog", "log", "verify", self.cluster.data_dir(broker)], START)
        print(f"`corelog log verify` is clean on brokers {running}")


def verify(folder: Path, options: argparse.Namespace) -> None:
    with GrowingCluster(folder, options.binaries, SHORT_WAITS + SMALL_LOGS + SHARED_MACHINE) as cluster:
        scenario = Scenario(cluster, options.jars, options.seed)
        scenario.step(scenario.begin)
        scenario.step(scenario.join)
        scenario.step(scenario.kill_controller)
        scenario.step(lambda: scenario.flip_bits("output0", is_compacted=False))
        scenario.step(lambda: scenario.flip_bits("compacted", is_compacted=True))
        scenario.finish()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jars", type=Path, help="a directory with Kafka 4's client and SLF4J")
    parser.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help="chooses the bits that flip")
    options = parser.parse_args()
    end_by_signals()
    folder = Path(tempfile.mkdtemp(prefix="corelog-self-care-"))
    try:
        verify(folder, options)
    except Failed as failure:
        sys.exit(f"FAILED: {failure}\nseed {options.seed}; the logs stay in {folder}")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
