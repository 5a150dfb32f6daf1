"""Brokers on disks that can lose their power, and the command line of power_cuts.py and backups.py."""

import argparse
import os
import random
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer
from faulty_machines import (
    MKFS,
    add_seed_and_folder,
    mount_disks,
    rerun_in_namespaces,
    verify_if_in_namespaces,
)
from launcher import Failed, run
from rig.cluster import Corelog
from rig.script import command_line
from rig.verified_load import (
    FORMAT,
    Ends,
    Log,
    Record,
    Topic,
    VerifiedLoad,
    logs_of,
    value_of,
)
from self_care import SHARED_MACHINE

# With small files, a light load reuses journals, takes checkpoints and rolls segments.
SETTINGS = (
    "journal.file.bytes=4MiB", "journal.files=2", "journal.flush.ms=1000", "log.segment.bytes=256KiB",
    "log.retention.check.interval.ms=500", "log.segment.delete.delay.ms=0", "shard.memory.bytes=256MiB",
    "offsets.topic.num.partitions=2", "remote.copy.max.lag.ms=1000", *SHARED_MACHINE,
)
# A second before the write, `journal.flush.ms`, and two seconds for the fsync.
UNSYNCED_S = 4
# A cut then meets most fsyncs before their end.
SLOW_FLUSH_S = 0.02
READ_S = 30

SYNC = Topic("sync", ("durability=sync",))
FLUSHED = Topic("flushed", ("durability=written", "flush.messages=1"))
WRITTEN = Topic("written", ("durability=written",), unsynced_s=UNSYNCED_S)


class Load(VerifiedLoad):
    """It creates and reads its topics, whose ends may go back."""

    def __init__(self, cluster: Corelog, seed: int) -> None:
        settings = {"linger.ms": 0, "batch.size": 128 << 10, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200}
        super().__init__({"bootstrap.servers": cluster.bootstrap(), **settings}, seed)
        self._cluster = cluster

    def create(self, *topics: Topic, replicas: int | None = None) -> None:
        replicas = replicas or len(self._cluster.ids)
        for topic in topics:
            settings = (*topic.settings, f"retention.bytes={topic.retention_bytes or -1}")
            self._cluster.corelog.create_topic(topic.name, topic.partitions, replicas, *settings)
        self.add(*topics)
        self._cluster.wait_until_in_sync()

    @contextmanager
    def running(self, *topics: Topic) -> Iterator[None]:
        """Produces to these topics, or all. In the end it waits for the records in flight, unless no broker runs."""
        self.start(*topics)
        try:
            self.wait_for_progress()
            yield
        finally:
            self._producing.stopping.set()
        self.stop()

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
        """Reads the topic, or its copy of that name."""
        start = self._retained_from(topic)
        try:
            printed = run([*cluster.corelog.command, "consume", name, f"--from={start}", "-eq", "-f", FORMAT], READ_S)
        except Failed as failure:
            raise Failed(f"{name} is not served: {failure}") from None
        return self.check(topic, ends, printed, name, start)

    def _retained_from(self, topic: Topic) -> int:
        """An offset that retention must keep, even if all records in flight were appended."""
        if topic.retention_bytes is None:
            return 0
        (log,) = logs_of([topic])
        # A tenth is left for the batches' headers.
        left = 0.9 * topic.retention_bytes - self.in_flight_max * max(topic.value_bytes)
        for offset, record in reversed(self._records[log].items()):
            left -= len(value_of(log, record.key))
            if left < 0:
                return offset + 1
        return min(self._records[log], default=0)

    def _flush(self, producer: Producer) -> None:
        if self._cluster.processes:
            super()._flush(producer)
        else:
            # Takes the responses that were sent before the brokers ended.
            producer.flush(0.1)


class Machines(Corelog):
    """Each broker has three shards and a disk. Their object store is a folder that no cut reaches."""

    def __init__(self, folder: Path, binaries: Path, size: int, file_system: str, seed: int) -> None:
        self.store = folder / "store"
        self.store.mkdir()
        super().__init__(folder, size, binaries, (*SETTINGS, f"remote.log.storage.url={self.store.as_uri()}"), shards=3)
        self.random, self.load = random.Random(seed), Load(self, seed)
        self.disks, self.directory_name = mount_disks(self, self.ids, seed, file_system), "corelog"

    def data_dir(self, broker: int) -> Path:
        return self.disks[broker].mount_point / self.directory_name

    def start_stopped(self) -> None:
        super().start_stopped()
        self.wait_until_in_sync()

    def cut_power_under_load(self, *topics: Topic, after_s: float = 0, flush_s: float = SLOW_FLUSH_S) -> None:
        """Cuts the power of all brokers, starts them again, and verifies all topics."""
        with self.load.running(*topics):
            time.sleep(after_s)
            for disk in self.disks.values():
                disk.delay_flushes(flush_s)
            time.sleep(self.random.uniform(0.1, 0.3))
            cut_at = self.power_off()
        self.power_on()
        self.load.verify(self.load.durable(cut_at))

    def power_off(self) -> float:
        """Returns the time of the cut. The disks go first, so that it meets writes in flight."""
        cut_at = time.monotonic()
        for disk in self.disks.values():
            disk.power_off()
        self.kill(*self.processes)
        return cut_at

    def power_on(self) -> None:
        for disk in self.disks.values():
            disk.delay_flushes(0)
            disk.power_on()
        self.start_stopped()


class Scenario(NamedTuple):
    steps: Callable[[Machines], None]
    brokers: int = 1

    @property
    def name(self) -> str:
        return ("cluster-" if self.brokers > 1 else "") + self.steps.__name__.replace("_", "-")

    def run(self, folder: Path, binaries: Path, file_system: str, seed: int) -> None:
        print(f"{self.name} on {file_system}: ", end="", flush=True)
        began = time.monotonic()
        with Machines(folder, binaries, self.brokers, file_system, seed) as machines:
            try:
                self.steps(machines)
                machines.stop(*machines.ids)
                for broker in machines.ids:
                    machines.verify_log(machines.data_dir(broker))
            except Failed:
                for broker, disk in machines.disks.items():
                    disk.snapshot(folder / f"failed-{broker}.img")
                raise
        print(f"{machines.load.compared:,} records compared in {time.monotonic() - began:.0f} s")


def run_scenarios(description: str | None, scenarios: Sequence[Scenario], rounds: int) -> None:
    """Runs each on new disks, also after another has failed."""
    by_name, file_systems = {it.name: it for it in scenarios}, list(MKFS)
    parser = command_line(description)
    parser.add_argument("--only", action="append", choices=by_name, help="this scenario; may be repeated")
    parser.add_argument("--rounds", type=int, default=rounds, help=f"on ext4 and XFS in turn (default: {rounds})")
    add_seed_and_folder(parser, "an even one begins on ext4")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("mounting loop devices needs root")

    def verify(options: argparse.Namespace) -> None:
        file_system = file_systems[options.seed % len(file_systems)]
        by_name[options.only[-1]].run(options.folder, options.binaries, file_system, options.seed)

    verify_if_in_namespaces(verify, options)
    passed = [
        rerun_in_namespaces(seed, f"--only={name}")
        for first, name in enumerate(options.only or by_name, options.seed)
        for seed in range(first, first + options.rounds)
    ]
    if not all(passed):
        sys.exit(f"{passed.count(False)} of {len(passed)} runs have failed")
