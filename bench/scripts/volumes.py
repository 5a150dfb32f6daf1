# mypy: allow-untyped-calls
"""Brokers on disks that can lose their power, and the command line of power_cuts.py and backups.py."""

import argparse
import os
import random
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from faulty_machines import MKFS, call, mount_disks, rerun_in_namespaces
from launcher import Failed, end_by_signals
from peers import ROOT
from self_care import SHARED_MACHINE, GrowingCluster
from verified_load import Topic, VerifiedLoad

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

SYNC = Topic("sync", ("durability=sync",))
FLUSHED = Topic("flushed", ("durability=written", "flush.messages=1"))
WRITTEN = Topic("written", ("durability=written",), unsynced_s=UNSYNCED_S)


class Machines(GrowingCluster):
    """Each broker has three shards and a disk. Their object store is a folder that no cut reaches."""

    def __init__(self, folder: Path, binaries: Path, size: int, file_system: str, seed: int) -> None:
        self.store = folder / "store"
        self.store.mkdir()
        super().__init__(folder, binaries, (*SETTINGS, f"remote.log.storage.url={self.store.as_uri()}"), size)
        self.random, self.load = random.Random(seed), VerifiedLoad(self, seed)
        self.disks, self.directory_name = mount_disks(self, seed, file_system), "corelog"

    def data_dir(self, broker: int) -> Path:
        return self.disks[broker].mount_point / self.directory_name

    def start_stopped(self) -> None:
        self.start(*(broker for broker in self.ids if broker not in self.processes))
        self.wait_until_in_sync()

    def check_directory(self, directory: Path) -> None:
        call(self.binaries / "corelog", "log", "verify", "--records", directory)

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
        for broker in list(self.processes):
            self.kill(broker)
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
        call("ip", "link", "set", "lo", "up")
        with Machines(folder, binaries, self.brokers, file_system, seed) as machines:
            try:
                machines.start_stopped()
                self.steps(machines)
                machines.stop(*machines.ids)
                for broker in machines.ids:
                    machines.check_directory(machines.data_dir(broker))
            except Failed as failure:
                for broker, disk in machines.disks.items():
                    disk.snapshot(folder / f"failed-{broker}.img")
                sys.exit(f"FAILED: {failure}")
        print(f"{machines.load.compared:,} records compared in {time.monotonic() - began:.0f} s")


def run_scenarios(description: str | None, scenarios: Sequence[Scenario], rounds: int) -> None:
    """Runs each on new disks, also after another has failed."""
    by_name, file_systems = {it.name: it for it in scenarios}, list(MKFS)
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    parser.add_argument("--only", action="append", choices=by_name, help="this scenario; may be repeated")
    parser.add_argument("--rounds", type=int, default=rounds, help=f"on ext4 and XFS in turn (default: {rounds})")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help="an even one begins on ext4")
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if os.geteuid():
        parser.error("mounting loop devices needs root")
    end_by_signals()
    if options.folder and os.getpid() == 1:
        file_system = file_systems[options.seed % len(file_systems)]
        by_name[options.only[-1]].run(options.folder, options.binaries, file_system, options.seed)
        return
    passed = [
        rerun_in_namespaces(seed, f"--only={name}")
        for first, name in enumerate(options.only or by_name, options.seed)
        for seed in range(first, first + options.rounds)
    ]
    if not all(passed):
        sys.exit(f"{passed.count(False)} of {len(passed)} runs have failed")
