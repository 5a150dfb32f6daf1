#!/usr/bin/env python3
"""Measures what TLS, SCRAM, ACLs and quotas cost, each against the same load without, and prints a table.

    cargo build --release
    bench/scripts/security.py [--before OLD/corelog-broker] [--only PART] [--rounds 5] [--folder DIR]

The two sides of a round follow each other on new brokers, and take turns to go first. The storm needs Go.

The parts:
  unused    this build against --before, both without security
  tls       one broker with TLS, SCRAM and ACLs: CPU time and throughput
  latency   the same broker: a lone record
  replicas  three brokers with TLS between them too: CPU time, and failover after a kill
  acls      10,000 ACLs, without TLS
  quota     a quota that is not reached, without TLS
  storm     --clients connect at once, beside a producer; then the memory that they take while idle
"""

import argparse
import json
import os
import re
import statistics
import struct
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import replicated
import workloads
from launcher import START, Failed, Process, run, run_main, until
from markdown_tables import spread
from rig import ROOT
from rig.cluster import Corelog
from rig.script import absolute, allow_all_open_files, command_line
from rig.wire import ask, string

Figures = dict[str, float]

CREATE_ACLS = 30
CLIENT_CONFIG = "CORELOG_CLIENT_CONFIG"
RECORD_BYTES = 1024


@contextmanager
def brokers(
    options: argparse.Namespace, *settings: str, size: int = 1, is_secure: bool = False, program: Path | None = None
) -> Iterator[Corelog]:
    """Secure brokers set the variable by which corelog and corelog-bench log in."""
    if is_secure:
        lines = re.findall(r'^(\S+) = "(.*)"$', (options.keys / "broker.toml").read_text(), re.MULTILINE)
        settings += tuple(f"{name}={value}" for name, value in lines)
        os.environ[CLIENT_CONFIG] = str(options.keys / "client.properties")
    try:
        with replicated.corelog(options, size, *settings, program=program) as cluster:
            yield cluster
    finally:
        os.environ.pop(CLIENT_CONFIG, None)


def produce(options: argparse.Namespace, cluster: Corelog, batch_size: str) -> Figures:
    load = {**replicated.LOADS["large"], "batch-size": batch_size}
    report = replicated.measure(options, cluster, "written", load)
    gigabytes = report["verdict"]["sent"] * RECORD_BYTES / 1e9
    return {
        f"produce, {batch_size} batches, MB/s": report["throughput"][0]["mb_per_s"],
        "CPU to write and read back, s/GB": report["cpu_s"] / gigabytes,
    }


def unused(options: argparse.Namespace, is_on: bool) -> Figures:
    with brokers(options, program=None if is_on else options.before) as cluster:
        return produce(options, cluster, "16KiB")


def embedded(options: argparse.Namespace, is_secure: bool, workload: str, durability: str) -> Any:
    """Returns the report of a load on the embedded broker, whose CPU time is known for each load."""
    output = options.keys / "report.json"
    command = [options.bench, f"--data-dir={options.folder}", f"--duration={options.seconds}", f"--output={output}"]
    command += [f"--secure={options.keys}"] if is_secure else []
    run([*command, f"--workload={workload}", f"--durability={durability}"], 300 + 20 * options.seconds)
    return json.loads(output.read_text())


def latency(options: argparse.Namespace, is_on: bool) -> Figures:
    (row,) = embedded(options, is_on, "commit-latency", "sync")["latency"]
    return {"lone record at `sync`, p50, µs": row["p50_us"]}


def tls(options: argparse.Namespace, is_on: bool) -> Figures:
    figures = {}
    for workload in ("produce", "consume"):
        for row in embedded(options, is_on, workload, "written")["throughput"]:
            cpu = row["cpu_per_gb"]["broker"]
            figures[f"{row['what']}, MB/s"] = row["mb_per_s"]
            figures[f"{row['what']}, CPU, s/GB"] = cpu["user_s"] + cpu["kernel_s"]
    return figures


def replicas(options: argparse.Namespace, is_on: bool) -> Figures:
    # This script finds the leaders through Kafka's port, without a log-in.
    settings = "kafka.security.protocols=PLAINTEXT", "super.users=User:ANONYMOUS"
    with brokers(options, *settings, size=3, is_secure=is_on) as cluster:
        figures = produce(options, cluster, "1MiB")
        adopted, copied = (cluster.total(f"berths_{how}_total") for how in ("adopted", "copied"))
        figures["large appends without a copy, %"] = 100 * adopted / max(1, adopted + copied)
        # Single outages fall into two groups, 100 ms apart.
        outages = [replicated.outage(options, cluster, cluster.servers(), False, False) for _ in range(8)]
        figures["leader killed, mean of 8, ms"] = statistics.mean(outages)
        return figures


def read_acl(number: int) -> bytes:
    """An entry of CreateAcls v1. Every other one is a prefix."""
    topic, literal, read, allow = 2, 3, 3, 3
    pattern = bytes([topic]) + string(f"topic-{number}") + bytes([literal + number % 2])
    return pattern + string(f"User:user-{number % 100}") + string("*") + bytes([read, allow])


def acls(options: argparse.Namespace, is_on: bool) -> Figures:
    count, step = 10_000, 500
    with brokers(options) as cluster:
        if is_on:
            cluster.corelog("acl", "add", "User:ANONYMOUS", "all", "cluster")
            cluster.corelog("acl", "add", "User:ANONYMOUS", "all", "topic", "corelog-bench", "--prefix")
            cluster.corelog("acl", "mode", "enforce")
            for first in range(0, count, step):
                entries = b"".join(map(read_acl, range(first, first + step)))
                ask(cluster.kafka[1], CREATE_ACLS, 1, struct.pack(">i", step) + entries)
            if cluster.corelog("acl", "list").count("User:user-") != count:
                raise Failed("the broker did not create all ACLs")
        return produce(options, cluster, "16KiB")


def quota(options: argparse.Namespace, is_on: bool) -> Figures:
    with brokers(options) as cluster:
        if is_on:
            rates = (f"{side}_byte_rate={10**11}" for side in ("producer", "consumer"))
            cluster.corelog("quota", "set", "--default-client-id", *rates)
        return produce(options, cluster, "16KiB")


def storm(options: argparse.Namespace, is_on: bool) -> Figures:
    program = options.keys / "login_storm"
    run(["go", "build", "-o", program, ROOT / "bench/scripts/login_storm.go"], 600)
    (password,) = re.findall("sasl.password=(.*)", (options.keys / "client.properties").read_text())
    environment = {"PASSWORD": password, "SSL_CERT_FILE": str(options.keys / "ca.pem"), "SSL_CERT_DIR": os.devnull}

    def connect_all(cluster: Corelog) -> int:
        """Returns the failed attempts. The clients yield their core to the producer, and stay connected."""
        command = ["chrt", "--idle", "0", "taskset", "-c", workloads.LAST_CORE, program, f"-secure={is_on}"]
        command += [f"-address={cluster.kafka[1]}", f"-clients={options.clients}"]
        process = cluster.enter_context(Process(command, cluster.folder / "storm", env=os.environ | environment))
        # Where the kernel schedules by session, a priority counts only within one.
        with suppress(FileNotFoundError):
            Path(f"/proc/{process.pid}/autogroup").write_text("19")
        return int(until("all clients have logged in", lambda: re.match(r"failures: (\d+)", process.logged()))[1])

    def p99(since: float, to: float) -> float:
        waits = [float(back) - float(sent) for sent, back in times if since < float(back) < to]
        return 1e6 * statistics.quantiles(waits, n=100, method="inclusive")[-1]

    with brokers(options, is_secure=is_on) as cluster:
        probe = [options.bench, "--probe", "-b", cluster.servers(), f"--client-cores={workloads.LAST_CORE},"]
        with Process([*probe, "--duration=600"], cluster.folder / "probe") as producer:
            until("the producer is under way", lambda: producer.logged().count("\n") > 2000)
            began = time.time()
            failures = connect_all(cluster)
            ended = time.time()
        times = re.findall(r"^corelog-bench-.* (\S+) (\S+)\n", producer.logged(), re.MULTILINE)
    # Without a producer, whose records would take memory too.
    with brokers(options, is_secure=is_on) as cluster:
        before = cluster.memory()
        connect_all(cluster)
        memory = cluster.memory() - before
    return {
        f"{options.clients:,} clients connect, s": ended - began,
        "attempts per client": 1 + failures / options.clients,
        "p99 of a producer before, µs": p99(0, began),
        "p99 of a producer meanwhile, µs": p99(began, ended),
        "idle connection, KiB": memory / options.clients / 1024,
    }


# Latencies come first: a disk stays slow for a while after large files were deleted.
PARTS = {part.__name__: part for part in (latency, storm, unused, tls, replicas, acls, quota)}


def compare(options: argparse.Namespace, part: str) -> None:
    rows: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    for number in range(options.rounds):
        for is_on in (True, False) if number % 2 else (False, True):
            for name, value in PARTS[part](options, is_on).items():
                rows[name][is_on].append(value)
    for name, sides in rows.items():
        ratios = [on / off for off, on in zip(*sides, strict=True) if off]
        medians = (f"{it:,.0f}" if it >= 100 else f"{it:.3g}" for it in map(statistics.median, sides))
        cells = [part, name, *medians, spread(ratios, "{:.2f}") if ratios else ""]
        print(f"| {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    arguments = command_line(__doc__)
    arguments.add_argument("--before", type=absolute, help="a broker of an earlier version")
    arguments.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    arguments.add_argument("--rounds", type=int, default=5)
    arguments.add_argument("--seconds", type=int, default=3, help="of each load, at least 3")
    arguments.add_argument("--clients", type=int, default=5000)
    arguments.add_argument("--folder", type=Path, default=Path(), help="for the brokers' data")
    options = arguments.parse_args()
    options.only = options.only or [part for part in PARTS if part != "unused" or options.before]
    if "unused" in options.only and not options.before:
        arguments.error("the part `unused` needs --before")
    options.bench = options.binaries / "corelog-bench"
    return options


def main() -> None:
    options = parse_arguments()
    os.environ.pop(CLIENT_CONFIG, None)
    allow_all_open_files()
    with tempfile.TemporaryDirectory() as keys:
        options.keys = Path(keys)
        run([options.binaries / "corelog", "cert", "create", keys], START)
        print("| part | figure | without | with | ratio |\n|---|---|---|---|---|")
        for part in options.only:
            compare(options, part)


if __name__ == "__main__":
    run_main(main, OSError)
