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
import json
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from clusters import Corelog
from launcher import START, Failed, Process, end_by_signals, run, until
from peers import ROOT

SETTINGS = ["offsets.topic.num.partitions=6", "journal.file.bytes=8MiB"]
# Seconds of load between two steps.
REST = 1
# The highest feature level of the new build.
NEW_LEVEL = 8


def step(what):
    time.sleep(REST)
    print(what, flush=True)


def refused(what, action):
    try:
        action()
    except Failed as why:
        print(f"  {what} is refused: {why}", flush=True)
        return
    raise Failed(f"{what} was not refused")


def roll(cluster, program, after_the_first=lambda: None):
    """The controller last."""
    controller = cluster.controller()
    for place, id in enumerate(sorted(cluster.ids, key=lambda id: id == controller)):
        step(f"broker {id} restarts as {program}")
        cluster.stop(id)
        cluster.programs[id] = program
        cluster.start(id)
        cluster.wait_until_in_sync()
        if place == 0:
            after_the_first()


def there_and_back(cluster, old, new):
    def finalize():
        cluster.corelog("cluster", "upgrade", "--finalize", "--yes")

    def replicate():
        cluster.corelog("topic", "create", "early", "--replication-factor", "3")

    roll(cluster, new, lambda: refused("finalizing beside older brokers", finalize))
    refused("a topic with three replicas", replicate)
    roll(cluster, old)
    roll(cluster, new)
    step("the upgrade is finalized")
    finalize()


def expect_level(cluster: Corelog, level: int) -> None:
    found = json.loads(cluster.corelog("cluster", "upgrade", "--format", "json"))["feature_level"]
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
        told = cluster.corelog("cluster", "upgrade", "--finalize", "--yes", "--format", "json")
        return int(json.loads(told)["feature_level"])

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
        run([cluster.binaries / "corelog", "log", "verify", "--records", folder], START)
    print("All folders pass `corelog log verify`.")


def replicate_and_kill(cluster, topic, old, new, old_level):
    if any(len(it.replicas) < 3 for it in cluster.partitions() if it.topic == topic):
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


def compare_replicas(cluster, topic):
    partitions = [it for it in cluster.partitions() if it.topic == topic]
    cluster.stop(*cluster.ids)
    for partition in partitions:
        name, digests = f"{topic}-{partition.index}", set()
        for id in partition.replicas:
            segments = sorted((cluster.data_dir(id) / "data" / name).glob("*.log"))
            # The active segment may end in zeros.
            digests.add(hashlib.sha256(b"".join(it.read_bytes() for it in segments).rstrip(b"\0")).digest())
        if len(digests) > 1:
            raise Failed(f"the replicas of {name} differ")
    print("All replicas are equal.")


def prove(options, folder):
    old, new = options.old.resolve(), options.binaries / "corelog-broker"
    with Corelog(folder, 3, options.binaries, SETTINGS) as cluster:
        cluster.programs = dict.fromkeys(cluster.ids, old)
        cluster.start(*cluster.ids)
        command = [options.binaries / "corelog-bench", "--verify", "--cluster", "3", "--brokers", cluster.servers()]
        with Process([*command, "--duration", "3600", "--rate", str(options.rate)], stderr=sys.stdout) as load:
            until("the group has begun", lambda: any(it.topic == "__consumer_offsets" for it in cluster.partitions()))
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


def main():
    end_by_signals()
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("old", type=Path, help="the older corelog-broker")
    arguments.add_argument("--from-level", type=int, choices=range(1, 9), default=1, help="the feature level of OLD")
    arguments.add_argument("--binaries", type=lambda it: Path(it).resolve(), default=ROOT / "target/release")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    arguments.add_argument("--rate", type=int, default=2000, help="records a second")
    options = arguments.parse_args()
    folder = tempfile.mkdtemp(prefix="corelog-upgrade-", dir=options.folder)
    try:
        prove(options, folder)
    except Failed as why:
        sys.exit(f"{why}\nThe brokers' files and logs stay in {folder}")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
