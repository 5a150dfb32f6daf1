#!/usr/bin/env python3
"""Cuts the power under loaded brokers on ext4 and XFS, and compares every acknowledged record.

Nothing may be lost at `sync`, or at `written` with flush.messages=1. Otherwise `written` may lose its last seconds to
a power cut, and nothing to a kill. Needs root, FUSE, loop devices and confluent-kafka.
"""

import time

from rig.verified_load import Topic
from volumes import (
    FLUSHED,
    SLOW_FLUSH_S,
    SYNC,
    UNSYNCED_S,
    WRITTEN,
    Machines,
    Scenario,
    run_scenarios,
)

LARGE = Topic("large", ("segment.bytes=1MiB",), 1, (100, 5000, 120_000, 300_000), retention_bytes=12 << 20)


def mixed(machines: Machines) -> None:
    """The durabilities share journals, retention deletes segments, and the number of shards changes."""
    machines.load.create(SYNC, FLUSHED, WRITTEN, LARGE)
    for flush_s in (0, SLOW_FLUSH_S) * 2:
        machines.shards = machines.random.randint(2, 4)
        machines.cut_power_under_load(after_s=machines.random.random(), flush_s=flush_s)


def flush_messages(machines: Machines) -> None:
    """No other topic asks for an fsync."""
    machines.load.create(FLUSHED)
    for _ in range(2):
        machines.cut_power_under_load()


def written(machines: Machines) -> None:
    """The records are too small to roll a segment, so only `journal.flush.ms` asks for an fsync."""
    machines.load.create(WRITTEN._replace(value_bytes=(20, 100)))
    machines.cut_power_under_load(after_s=UNSYNCED_S + 1)


def kill_then_cut(machines: Machines) -> None:
    """A start after a kill builds on what is only in the page cache."""
    load = machines.load
    load.create(SYNC, WRITTEN)
    for topics in (WRITTEN,), (SYNC, WRITTEN):
        with load.running(*topics):
            time.sleep(machines.random.random())
            machines.kill(1)
        machines.start_stopped()
        load.verify(load.acknowledged())
        machines.cut_power_under_load()


SCENARIOS = (*map(Scenario, (mixed, flush_messages, written, kill_then_cut)), Scenario(flush_messages, brokers=3))

if __name__ == "__main__":
    run_scenarios(__doc__, SCENARIOS, rounds=2)
