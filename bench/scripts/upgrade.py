#!/usr/bin/env python3
"""Upgrades three brokers from an older build and back, one after the other and under load, and proves that nothing is lost.

    cargo build --release
    bench/scripts/upgrade.py OLD/corelog-broker [--from-level 1] [--binaries target/release] [--folder DIR] [--rate 2000]

OLD is a build of feature level 1, whose partitions have one replica. The cluster goes to the new build, back to the old
one, and to the new one again. Then the upgrade is finalized, the topic gets three replicas, and each broker is killed
once. `corelog-bench --verify --cluster 3` is the load and the judge all the while. What must be refused on the way is
tried. About a minute. If anything fails, the brokers' files and logs stay.

With --from-level 2 to 8, OLD is a build of that level. The topic then has three replicas all along, and each broker is
also killed once while the builds are mixed. If the new build knows no higher level, nothing must be refused.
"""

import argparse
import hashlib
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

from launcher import START, Failed, Process, run_main, until
from rig.cluster import Corelog
from rig.script import command_line, kept_on_failure

SETTINGS = ["offsets.topic.num.partitions=6", "journal.file.bytes=8MiB"]
# Seconds of load between two steps.
REST = 1
# The highest feature level of the new build.
NEW_LEVEL = 8


def step(what: str) -> None:
    time.sleep(REST)
    print(what, flush=True)


def refused(what: str, action: Callable[[], object]) -> None:
    try:
        action()
    except Failed as why:
        print(f"  {what} is refused: {why}", flush=True)
        return
    raise Failed(f"{what} was not refused")


def roll(cluster: Corelog, program: Path, after_the_first: Callable[[], None] = lambda: None) -> None:
    """The controller last."""
    controller = cluster.controller()
    for place, id in enumerate(sorted(cluster.ids, key=lambda id: id == controller)):
        step(f"broker {id} restarts as {program}")
        cluster.restart(id, program)
        cluster.wait_until_in_sync()
        if place == 0:
            after_the_first()


def there_and_back(cluster: Corelog, old: Path, new: Path) -> None:
    def finalize() -> None:
        cluster.corelog("cluster", "upgrade", "--finalize", "--yes")

    def replicate() -> None:
        cluster.corelog("topic", "create", "early", "--replication-factor", "3")

    roll(cluster, new, lambda: refused("finalizing beside older brokers", finalize))
    refused("a topic with three replicas", replicate)
    roll(cluster, old)
    roll(cluster, new)
    step("the upgrade is finalized")
    finalize()


def expect_level(cluster: Corelog, level: int) -> None:
    found = cluster.corelog.json("cluster", "upgrade")["feature_level"]
    if found != level:
        raise Failed(f"the cluster is at feature level {found}, not {level}")


def kill_each(cluster: Corelog) -> None:
    for id in cluster.ids:
        step(f"broker {id} is killed")
        cluster.kill(id)
        cluster.start(id)
        cluster.wait_until_in_sync()


def there_and_back_with_replicas(cluster: Corelog, old: Path, new: Path, old_level: int) -> None:
    """From the old build's feature level to the highest that the new build knows."""

    def finalize() -> int:
        return int(cluster.corelog.json("cluster", "upgrade", "--finalize", "--yes")["feature_level"])

    def while_mixed() -> None:
        if old_level < NEW_LEVEL:
            refused("finalizing beside older brokers", finalize)
        kill_each(cluster)

    expect_level(cluster, old_level)
    if any(len(it.replicas) != 3 for it in cluster.partitions()):
        raise Failed("a partition does not have three replicas")
    roll(cluster, new, while_mixed)
    roll(cluster, old)
    roll(cluster, new)
    expect_level(cluster, old_level)
    step("the upgrade is finalized")
    if (level := finalize()) != NEW_LEVEL:
        raise Failed(f"the new build's feature level is {level}: correct NEW_LEVEL")
    expect_level(cluster, level)
    print(f"  the cluster is at feature level {level}", flush=True)


def expect_no_replica_set_aside(cluster: Corelog) -> None:
    """A replica that a build cannot read is copied anew, which no client notices."""
    for id in cluster.ids:
        folder = cluster.data_dir(id)
        # The quarantine also holds the records that a follower truncates after a kill.
        found = [it for it in folder.glob("quarantine/*") if (it / "partition.metadata").exists()]
        if found := [*found, *folder.glob("journal/set-aside-*")]:
            raise Failed(f"broker {id} has set {found[0]} aside")
        cluster.verify_log(folder)
    print("All folders pass `corelog log verify`.")


def replicate_and_kill(cluster: Corelog, topic: str, old: Path, new: Path, old_level: int) -> None:
    if any(len(it.replicas) < 3 for it in cluster.partitions(topic)):
        step("the topic gets three replicas")
        cluster.corelog("topic", "reassign", topic, "--replicas", "1,2,3", "--yes")
    until("every partition has three replicas", lambda: all(len(it.in_sync) == 3 for it in cluster.partitions()))
    for id in cluster.ids:
        step(f"broker {id} is killed")
        cluster.kill(id)
        if id == 1 and old_level < NEW_LEVEL:
            cluster.programs[id] = old
            refused("the older build", lambda: cluster.start(1))
            cluster.programs[id] = new
        cluster.start(id)
        cluster.wait_until_in_sync()


def compare_replicas(cluster: Corelog, topic: str) -> None:
    partitions = cluster.partitions(topic)
    cluster.stop(*cluster.ids)
    for partition in partitions:
        name, digests = f"{topic}-{partition.number}", set()
        for id in partition.replicas:
            segments = sorted(cluster.directory(id, partition).glob("*.log"))
            # The active segment may end in zeros.
            digests.add(hashlib.sha256(b"".join(it.read_bytes() for it in segments).rstrip(b"\0")).digest())
        if len(digests) > 1:
            raise Failed(f"the replicas of {name} differ")
    print("All replicas are equal.")


def prove(options: argparse.Namespace, folder: Path) -> None:
    old, new = options.old.resolve(), options.binaries / "corelog-broker"
    with Corelog(folder, 3, options.binaries, SETTINGS, program=old) as cluster:
        command = [options.binaries / "corelog-bench", "--verify", "--cluster", "3", "--brokers", cluster.servers()]
        with Process([*command, "--duration", "3600", "--rate", str(options.rate)], stderr=sys.stdout) as load:
            until("the group has begun", lambda: cluster.partitions("__consumer_offsets"))
            topic = next(it.topic for it in cluster.partitions() if it.topic.startswith("corelog-bench"))
            if options.from_level == 1:
                there_and_back(cluster, old, new)
            else:
                there_and_back_with_replicas(cluster, old, new, options.from_level)
            replicate_and_kill(cluster, topic, old, new, options.from_level)
            step("the load ends")
            if load.stop(signal.SIGUSR1, START):
                raise Failed("the load has found a fault, or could not be judged")
        cluster.wait_until_in_sync()
        compare_replicas(cluster, topic)
        expect_no_replica_set_aside(cluster)


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("old", type=Path, help="the older corelog-broker")
    arguments.add_argument("--from-level", type=int, choices=range(1, 9), default=1, help="the feature level of OLD")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    arguments.add_argument("--rate", type=int, default=2000, help="records a second")
    options = arguments.parse_args()
    with kept_on_failure(options.folder) as folder:
        prove(options, folder)


if __name__ == "__main__":
    run_main(main)
