#!/usr/bin/env python3
"""Runs a broker as test suites do: with default settings, on a tmpfs, under a memory limit of 512 MiB.

The tmpfs counts towards the limit. It needs the right to make a cgroup, and 512 MiB in /dev/shm.
"""

from pathlib import Path

from launcher import Failed, run_main
from memory_limits import MIB, Cgroup
from rig.cluster import Corelog
from rig.script import command_line

LIMIT, SHM = 512 * MIB, Path("/dev/shm")
# Enough to make every journal grow to its full size.
RECORDS = "".join(f"{it:01000}\n" for it in range(20_000))


def allocated_mib(data: Path) -> int:
    return sum(it.stat().st_blocks * 512 for it in data.rglob("*")) // MIB


def check(binaries: Path, shards: int) -> None:
    with (
        Cgroup(LIMIT) as cgroup,
        Corelog(SHM, 1, binaries, shards=shards, under=cgroup.launcher(), is_temporary=True) as broker,
    ):
        data = broker.folder
        idle = allocated_mib(data)
        for topic in "sync", "written":
            broker.corelog("topic", "create", topic, f"--partitions={shards}", f"--config=durability={topic}")
            broker.corelog("produce", topic, "--quiet", stdin=RECORDS)
            if sorted(broker.corelog("consume", topic, "--exit-at-end").splitlines()) != RECORDS.splitlines():
                raise Failed(f"topic {topic} has other records than were produced")
        broker.stop(1)
        print(f"{shards} shards: {idle} MiB of files when idle, {allocated_mib(data)} MiB with 40 MB of records")


def main() -> None:
    binaries = command_line(__doc__).parse_args().binaries
    for shards in 2, 6:
        check(binaries, shards)


if __name__ == "__main__":
    run_main(main, OSError)
