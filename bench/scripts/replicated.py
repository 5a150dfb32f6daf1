#!/usr/bin/env python3
"""Measures failover and moves on three Corelog brokers, and failover on three of Apache Kafka.

    cargo build --release --features corelog-bench/kafka
    bench/scripts/replicated.py [--only corelog] [--rounds 5] [--seconds 3] [--kills 10] [--folder DIR] [--binaries DIR]

Topics have three replicas, of which two must be in sync, and producers wait for all. One cluster runs at a time, on all
cores of this machine and on the disk of --folder, together with its clients.
Needs Python alone, and for Kafka java and mvn.

The parts, for --only:
  corelog     how long a leader's end holds producers up
  librdkafka  the same through the port for Kafka's clients
  kafka       the same of three Kafka brokers, with the same client
  copy        how fast a new replica is filled, and what that costs other producers
  many        10,000 partitions: what they cost while idle, and how long their leaders take to move
"""

import argparse
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import workloads
from launcher import (
    START,
    Failed,
    Process,
    run,
    run_main,
    until,
)
from markdown_tables import spread, table
from peers import CACHE, FLUSH, install_kafka
from rig import Json
from rig.cluster import Cluster, Corelog
from rig.kafka import Kafka
from rig.script import absolute, command_line
from rig.wire import Partition, host_and_port

PARTS = ["corelog", "librdkafka", "kafka", "copy", "many"]
LOADS = {
    "lone": {"kind": "commit-latency", "rate": 1000, "warm-up": 1},
    "large": {"kind": "produce", "batch-size": "1MiB", "partitions": 3, "slices": 1, "warm-up": 0.3},
    "read": {"kind": "consume", "slices": 1},
}
IDLE_SECONDS = 10
# With these exceptions, Kafka has its defaults.
KAFKA_SETTINGS = (
    "default.replication.factor=3", "min.insync.replicas=2",
    # Delete at once, so that deletions do not disturb later measurements.
    "log.segment.delete.delay.ms=0", "log.initial.task.delay.ms=0", "log.retention.check.interval.ms=1000",
)


def corelog(options: argparse.Namespace, size: int, *settings: str, program: Path | None = None) -> Corelog:
    # Delete topics without delay, as Kafka is configured to here.
    settings += ("log.segment.delete.step.bytes=2GiB",)
    return Corelog(options.folder, size, options.binaries, settings, program=program, is_temporary=True)


def measure(options: argparse.Namespace, cluster: Corelog, durability: str | None, load: Json, *flags: str) -> Json:
    """The report of one load, with the brokers' CPU time as `cpu_s`. It lasts --seconds, unless it has `records`."""
    run(["sync"], FLUSH)
    load = load if "records" in load else {"duration": options.seconds, **load}
    flags += (f"--durability={durability}",) if durability else ()
    before = cluster.cpu_seconds()
    report = workloads.measure(options.binaries, cluster.servers(), cluster.folder, load, *flags)
    return {**report, "cpu_s": cluster.cpu_seconds() - before}


def outage(options: argparse.Namespace, cluster: Cluster, servers: str, is_controller: bool, is_silent: bool) -> float:
    """Milliseconds from a leader's failure until a record sent to its partition afterwards is acknowledged."""
    command = [options.binaries / "corelog-bench", "--probe", "--brokers", servers, "--partitions", "3"]
    command += ["--duration", "600", f"--client-cores={workloads.LAST_CORE},"]
    with Process(command, cluster.folder / "probe") as probe:

        def records() -> list[tuple[str, int, float, float]]:
            probe.expect_running()
            lines = (line.split() for line in probe.logged().split("\n")[:-1] if line.startswith("corelog-bench-"))
            return [(topic, int(index), float(sent), float(back)) for topic, index, sent, back in lines]

        topic = until("the probe is under way", lambda: records()[100:])[0][0]
        cluster.wait_until_in_sync()
        controller = cluster.controller()
        leaders = {it.leader: it.number for it in cluster.partitions(topic)}
        victim = next((id for id in leaders if (id == controller) == is_controller), None)
        if not victim:
            raise Failed(f"of {topic}, brokers {list(leaders)} lead, and {controller} is the controller")
        cluster.processes[victim].send_signal(signal.SIGSTOP if is_silent else signal.SIGKILL)
        ended = time.time()

        def first() -> float | None:
            # Include the in-flight record if it was delayed.
            ours = (it for it in records() if it[1] == leaders[victim])
            return next((back for *_, sent, back in ours if sent > ended or back > ended + 0.005), None)

        acknowledged = until("a record is acknowledged again", first, step=0.25)
        cluster.kill(victim)
        cluster.start(victim)
        cluster.wait_until_in_sync()
        probe.stop()
    return 1000 * (acknowledged - ended)


def outages(options: argparse.Namespace, cluster: Cluster, servers: str) -> Iterator[str]:
    few = max(1, options.kills // 3)
    for count, *how in ((options.kills, False, False), (few, True, False), (few, False, True)):
        try:
            yield spread([outage(options, cluster, servers, *how) for _ in range(count)])
        except Failed as why:
            yield f"not measured: {why}"


def failover(options: argparse.Namespace) -> None:
    rows = []
    try:
        if "corelog" in options.only:
            with corelog(options, 3) as cluster:
                rows.append(["Corelog", *outages(options, cluster, cluster.servers())])
        if "librdkafka" in options.only:
            with corelog(options, 3) as cluster:
                rows.append(["Corelog with librdkafka", *outages(options, cluster, f"kafka://{cluster.bootstrap()}")])
        if "kafka" in options.only:
            jars, version = install_kafka(options.cache)
            with Kafka(options.folder, 3, jars, KAFKA_SETTINGS, is_temporary=True) as kafka:
                rows.append([f"Apache Kafka {version}", *outages(options, kafka, f"kafka://{kafka.bootstrap()}")])
    finally:
        table(["brokers", "leader killed, ms", "and it was the controller, ms", "leader silent, ms"], rows)


def copy(options: argparse.Namespace) -> None:
    """One partition gets a second replica, while lone records go to another topic."""
    with corelog(options, 3) as cluster:
        read = measure(options, cluster, "written", LOADS["read"])["throughput"]
        read = next(it["mb_per_s"] for it in read if "beginning" in it["what"])
        cluster.corelog.create_topic("copied", 1, 1)
        filling = {"kind": "produce", "slices": 1, "warm-up": 0, "records": options.copied * 1024}
        megabytes = measure(options, cluster, None, filling, "--topic", "copied")["verdict"]["sent"] * 1024 / 1e6

        def partition() -> Partition:
            return cluster.partitions("copied")[0]

        def lone(seconds: float) -> Any:
            load = {**LOADS["lone"], "duration": seconds, "warm-up": 0.1}
            return measure(options, cluster, "written", load)["latency"][0]["p99_us"]

        def place(*replicas: int) -> None:
            cluster.corelog("topic", "reassign", "copied", "--replicas", ",".join(map(str, replicas)), "--yes")

        def wait_for(count: int) -> None:
            until("the move is over", lambda: len((it := partition()).in_sync) == len(it.replicas) == count, step=0.02)

        leader, rates, before, meanwhile = partition().leader, [], [], []
        for _ in range(options.rounds):
            began = time.monotonic()
            place(leader, leader % 3 + 1)
            wait_for(2)
            seconds = time.monotonic() - began
            rates.append(megabytes / seconds)
            before.append(lone(seconds))
            place(*(id % 3 + 1 for id in range(leader - 1, leader + 2)))
            meanwhile.append(lone(seconds))
            wait_for(3)
            place(leader)
            wait_for(1)
    head = ["a consumer from the beginning, MB/s", "a new replica, MB/s", "others' p99, µs", "meanwhile, µs"]
    table(head, [[f"{read:,.0f}", spread(rates), spread(before), spread(meanwhile)]])


def sent_bytes(cluster: Corelog) -> int:
    """What the brokers' connections have carried, as ss(8) counts it."""
    ports = " or ".join(f"sport = :{port} or dport = :{port}" for _, port in map(host_and_port, cluster.native.values()))
    told = run(["ss", "-Htni", ports], START)
    return sum(int(word.split(":")[1]) for word in told.split() if word.startswith("bytes_sent:"))


def many(options: argparse.Namespace) -> None:
    with corelog(options, 3) as cluster:
        cluster.corelog("topic", "create", "many", "--partitions", str(options.partitions))
        cluster.wait_until_in_sync()
        # Wait until the new directories are fsynced and replication is idle.
        time.sleep(IDLE_SECONDS)
        cpu, sent = cluster.cpu_seconds(), float(sent_bytes(cluster))
        time.sleep(IDLE_SECONDS)
        each = IDLE_SECONDS * len(cluster.ids)
        cpu, sent = (cluster.cpu_seconds() - cpu) / each, (sent_bytes(cluster) - sent) / each
        controller = cluster.controller()
        victim = controller % 3 + 1
        began = time.monotonic()
        led = sum(it.leader == victim for it in cluster.partitions())
        asking, began = time.monotonic() - began, time.monotonic()
        cluster.kill(victim)
        moved = lambda: all(it.leader not in (victim, -1) for it in cluster.partitions(asked=controller))
        until("the leaders have moved", moved, step=0)
        took = time.monotonic() - began
    head = ["partitions", "idle, % of a core a broker", "KiB/s a broker", "leaders moved", "kill to metadata, ms"]
    cells = [f"{100 * cpu:.2f}", f"{sent / 1024:.1f}", f"{led:,}", f"{1000 * took:.0f}, of which asking {1000 * asking:.0f}"]
    table(head, [[f"{options.partitions:,} × 3", *cells]])


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--seconds", type=float, default=3, help="of each load")
    arguments.add_argument("--kills", type=int, default=10, help="of leaders; a third as many of the two other kinds")
    arguments.add_argument("--copied", type=int, default=1024, help="MiB of the partition that is copied")
    arguments.add_argument("--partitions", type=int, default=10_000, help="of the part `many`")
    arguments.add_argument("--folder", type=absolute, help="for the brokers' data")
    arguments.add_argument("--cache", type=absolute, default=CACHE)
    options = arguments.parse_args()
    options.only = options.only or PARTS
    failover(options)
    for name, part in (("copy", copy), ("many", many)):
        if name in options.only:
            part(options)


if __name__ == "__main__":
    run_main(main)
