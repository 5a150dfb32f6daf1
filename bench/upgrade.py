#!/usr/bin/env python3
"""Upgrades three brokers from an older build and back, one after the other and under load, and proves that nothing is lost.

    cargo build --release
    bench/upgrade.py OLD/corelog-broker [--binaries target/release] [--folder DIR] [--rate 2000]

OLD is a build of feature level 1, whose partitions have one replica. The cluster goes to the new build, back to the old
one, and to the new one again. Then the upgrade is finalized, the topic gets three replicas, and each broker is killed
once. `corelog-bench --verify --cluster 3` is the load and the judge all the while. What must be refused on the way is
tried. About a minute. If anything fails, the brokers' files and logs stay.
"""

import argparse
import hashlib
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from clusters import Corelog, end_by_signals, until
from peers import ROOT, START, Failed, started

SETTINGS = ["offsets.topic.num.partitions=6", "journal.file.bytes=8MiB"]
# Seconds of load between two steps.
REST = 1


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


def replicate_and_kill(cluster, topic, old, new):
    step("the topic gets three replicas")
    cluster.corelog("topic", "reassign", topic, "--replicas", "1,2,3", "--yes")
    until("every partition has three replicas", lambda: all(len(it.in_sync) == 3 for it in cluster.partitions()))
    for id in cluster.ids:
        step(f"broker {id} is killed")
        cluster.kill(id)
        if id == 1:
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
        with started([*command, "--duration", "3600", "--rate", str(options.rate)], sys.stdout) as load:
            until("the group has begun", lambda: any(it.topic == "__consumer_offsets" for it in cluster.partitions()))
            topic = next(it.topic for it in cluster.partitions() if it.topic.startswith("corelog-bench"))
            there_and_back(cluster, old, new)
            replicate_and_kill(cluster, topic, old, new)
            step("the load ends")
            load.send_signal(signal.SIGUSR1)
            if load.wait(START):
                raise Failed("the load has found a fault, or could not be judged")
        cluster.wait_until_in_sync()
        compare_replicas(cluster, topic)


def main():
    end_by_signals()
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("old", type=Path, help="the older corelog-broker")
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
