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
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

from clusters import Corelog, Kafka
from launcher import Failed, Process, end_by_signals, last_line, run, until
from markdown_tables import spread, table
from peers import FLUSH, ROOT, install_kafka

PARTS = ["corelog", "librdkafka", "kafka", "copy", "many"]
LOADS = {
    "lone": {"kind": "commit-latency", "rate": 1000, "warm-up": 1},
    "large": {"kind": "produce", "batch-size": "1MiB", "partitions": 3, "slices": 1, "warm-up": 0.3},
    "read": {"kind": "consume", "slices": 1},
}
IDLE_SECONDS = 10
# Brokers take the cores from the first on, so the clients keep to the last.
ON_THE_LAST_CORE = f"--client-cores={max(os.sched_getaffinity(0))},"


@contextmanager
def running(options, kind, size, *arguments):
    with tempfile.TemporaryDirectory(prefix="data-", dir=options.folder) as folder:
        with kind(folder, size, *arguments) as cluster:
            cluster.start(*cluster.ids)
            yield cluster


def corelog(options, size):
    # Delete topics without delay, as Kafka is configured to here.
    return running(options, Corelog, size, options.binaries, ["log.segment.delete.step.bytes=2GiB"])


def measure(options, cluster, servers, durability, load, *flags):
    """The report of one load, with the brokers' CPU time as `cpu_s`."""
    run(["sync"], FLUSH)
    workload, report = cluster.folder / "workload.toml", cluster.folder / "report.json"
    settings = {"record-size": "1KiB", "duration": options.seconds, **load}
    settings = {key: value for key, value in settings.items() if value is not None}
    workload.write_text("[[workload]]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
    command = [options.bench, "--brokers", servers, "--workload", workload, "--format", "json", "--output", report]
    command += [ON_THE_LAST_CORE]
    timeout = 300 + settings.get("warm-up", 0) + 20 * settings.get("duration", options.seconds)
    before = cluster.cpu_seconds()
    run([*command, *(["--durability", durability] if durability else []), *flags], timeout)
    return {**json.loads(report.read_text()), "cpu_s": cluster.cpu_seconds() - before}


def outage(options, cluster, servers, is_controller, is_silent):
    """Milliseconds from a leader's failure until a record sent to its partition afterwards is acknowledged."""
    command = [options.bench, "--probe", "--brokers", servers, "--partitions", "3", "--duration", "600"]
    command += [ON_THE_LAST_CORE]
    with Process(command, cluster.folder / "probe") as probe:

        def records():
            said = probe.logged()
            if probe.poll() is not None:
                raise Failed(f"the probe has ended: {last_line(said)}")
            lines = (line.split() for line in said.split("\n")[:-1] if line.startswith("corelog-bench-"))
            return [(topic, int(index), float(sent), float(back)) for topic, index, sent, back in lines]

        topic = until("the probe is under way", lambda: records()[100:])[0][0]
        cluster.wait_until_in_sync()
        controller = cluster.controller()
        leaders = {it.leader: it.index for it in cluster.partitions() if it.topic == topic}
        victim = next((id for id in leaders if (id == controller) == is_controller), None)
        if not victim:
            raise Failed(f"of {topic}, brokers {list(leaders)} lead, and {controller} is the controller")
        cluster.processes[victim].send_signal(signal.SIGSTOP if is_silent else signal.SIGKILL)
        ended = time.time()

        def first():
            # Include the in-flight record if it was delayed.
            ours = (it for it in records() if it[1] == leaders[victim])
            return next((back for *_, sent, back in ours if sent > ended or back > ended + 0.005), None)

        acknowledged = until("a record is acknowledged again", first, step=0.25)
        cluster.kill(victim)
        cluster.start(victim)
        cluster.wait_until_in_sync()
        probe.stop()
    return 1000 * (acknowledged - ended)


def outages(options, cluster, servers):
    few = max(1, options.kills // 3)
    for count, *how in ((options.kills, False, False), (few, True, False), (few, False, True)):
        try:
            yield spread([outage(options, cluster, servers, *how) for _ in range(count)])
        except Failed as why:
            yield f"not measured: {why}"


def failover(options):
    rows = []
    try:
        if "corelog" in options.only:
            with corelog(options, 3) as cluster:
                rows.append(["Corelog", *outages(options, cluster, cluster.servers())])
        if "librdkafka" in options.only:
            with corelog(options, 3) as cluster:
                rows.append(["Corelog with librdkafka", *outages(options, cluster, cluster.kafka_servers())])
        if "kafka" in options.only:
            jars, version = install_kafka(options.cache)
            with running(options, Kafka, 3, jars) as cluster:
                rows.append([f"Apache Kafka {version}", *outages(options, cluster, cluster.kafka_servers())])
    finally:
        table(["brokers", "leader killed, ms", "and it was the controller, ms", "leader silent, ms"], rows)


def copy(options):
    """One partition gets a second replica, while lone records go to another topic."""
    with corelog(options, 3) as cluster:
        servers = cluster.servers()
        read = measure(options, cluster, servers, "written", LOADS["read"])["throughput"]
        read = next(it["mb_per_s"] for it in read if "beginning" in it["what"])
        cluster.corelog("topic", "create", "copied", "--partitions", "1", "--replication-factor", "1")
        filling = {"kind": "produce", "slices": 1, "warm-up": 0, "duration": None, "records": options.copied * 1024}
        megabytes = measure(options, cluster, servers, None, filling, "--topic", "copied")["verdict"]["sent"] * 1024 / 1e6

        def partition():
            return next(it for it in cluster.partitions() if it.topic == "copied")

        def lone(seconds):
            load = {**LOADS["lone"], "duration": seconds, "warm-up": 0.1}
            return measure(options, cluster, servers, "written", load)["latency"][0]["p99_us"]

        def place(*replicas):
            cluster.corelog("topic", "reassign", "copied", "--replicas", ",".join(map(str, replicas)), "--yes")

        def wait_for(count):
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


def sent_bytes(cluster):
    """What the brokers' connections have carried, as ss(8) counts it."""
    ports = " or ".join(f"sport = :{port} or dport = :{port}" for port in cluster.own.values())
    told = subprocess.run(["ss", "-Htni", ports], capture_output=True, text=True, check=True).stdout
    return sum(int(word.split(":")[1]) for word in told.split() if word.startswith("bytes_sent:"))


def many(options):
    with corelog(options, 3) as cluster:
        cluster.corelog("topic", "create", "many", "--partitions", str(options.partitions))
        cluster.wait_until_in_sync()
        # Wait until the new directories are fsynced and replication is idle.
        time.sleep(IDLE_SECONDS)
        cpu, sent = cluster.cpu_seconds(), sent_bytes(cluster)
        time.sleep(IDLE_SECONDS)
        each = IDLE_SECONDS * len(cluster.ids)
        cpu, sent = (cluster.cpu_seconds() - cpu) / each, (sent_bytes(cluster) - sent) / each
        controller = cluster.controller()
        victim = controller % 3 + 1
        began = time.monotonic()
        led = sum(it.leader == victim for it in cluster.partitions())
        asking, began = time.monotonic() - began, time.monotonic()
        cluster.kill(victim)
        moved = lambda: all(it.leader not in (victim, -1) for it in cluster.partitions(controller))  # noqa: E731
        until("the leaders have moved", moved, step=0)
        took = time.monotonic() - began
    head = ["partitions", "idle, % of a core a broker", "KiB/s a broker", "leaders moved", "kill to metadata, ms"]
    cells = [f"{100 * cpu:.2f}", f"{sent / 1024:.1f}", f"{led:,}", f"{1000 * took:.0f}, of which asking {1000 * asking:.0f}"]
    table(head, [[f"{options.partitions:,} × 3", *cells]])


def parse_arguments():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--seconds", type=float, default=3, help="of each load")
    arguments.add_argument("--kills", type=int, default=10, help="of leaders; a third as many of the two other kinds")
    arguments.add_argument("--copied", type=int, default=1024, help="MiB of the partition that is copied")
    arguments.add_argument("--partitions", type=int, default=10_000, help="of the part `many`")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    arguments.add_argument("--cache", type=Path, default=Path.home() / ".cache/corelog-peers")
    arguments.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    options = arguments.parse_args()
    options.only, options.binaries = options.only or PARTS, options.binaries.resolve()
    options.folder, options.cache = options.folder and options.folder.resolve(), options.cache.resolve()
    options.bench = options.binaries / "corelog-bench"
    return options


def main():
    end_by_signals()
    options = parse_arguments()
    try:
        failover(options)
        for name, part in (("copy", copy), ("many", many)):
            if name in options.only:
                part(options)
    except Failed as why:
        sys.exit(str(why))


if __name__ == "__main__":
    main()
