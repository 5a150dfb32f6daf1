#!/usr/bin/env python3
"""Checks that corelog-bench measures on Redis what redis-benchmark measures.

    cargo build --release --package corelog-bench --features redis
    bench/scripts/calibrate_redis.py

Both tools append entries of 100 bytes to 16 streams, with one request in flight on each connection.
The check fails if our throughput, or our median latency with one connection, is more than a fifth worse.
With many connections the medians are only printed. redis-benchmark leaves out the time that a connection waits for the
client's event loop, so its latency is about half of what Little's law gives for its throughput. It needs two idle cores.
"""

import argparse
import csv
import statistics
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import peers
from calibrate import MOST_WORSE
from launcher import START, run, run_main
from markdown_tables import table
from peers import CLIENT_CORE, Broker
from rig.script import allow_all_open_files, command_line

STREAMS, RECORD_BYTES = 16, 100


class Figures(NamedTuple):
    median_us: float
    records_per_s: float


def with_our_tool(options: argparse.Namespace, broker: Broker, connections: int, folder: Path) -> Figures:
    load = {"kind": "many-clients", "producers": connections, "partitions": STREAMS, "record-size": f"{RECORD_BYTES}B"}
    report = peers.measure(options.binaries, broker, "written", load, options.seconds, folder)
    return Figures(report["latency"][0]["p50_us"], report["throughput"][0]["records_per_s"])


def with_redis_benchmark(broker: Broker, connections: int, records: int) -> Figures:
    command = ["taskset", "-c", CLIENT_CORE, "redis-benchmark", "-u", broker.address, "--csv"]
    command += ["-c", str(connections), "-n", str(records), "-r", str(STREAMS)]
    command += ["XADD", "stream:__rand_int__", "0-*", "v", "x" * RECORD_BYTES]
    [row] = csv.DictReader(run(command, START).splitlines())
    return Figures(1000 * float(row["p50_latency_ms"]), float(row["rps"]))


def compare(options: argparse.Namespace, connections: int) -> list[str]:
    """The cells of a row. The last one is empty if the tools agree."""
    our_runs, their_runs = [], []
    with tempfile.TemporaryDirectory() as folder:
        for _ in range(options.rounds):
            with peers.redis(["redis-server"], Path(folder), "everysec") as broker:
                our_runs.append(with_our_tool(options, broker, connections, Path(folder)))
                records = round(our_runs[-1].records_per_s * options.seconds)
                their_runs.append(with_redis_benchmark(broker, connections, records))
    ours, theirs = (Figures(*map(statistics.median, zip(*it, strict=True))) for it in (our_runs, their_runs))
    misses = {
        "median": connections == 1 and ours.median_us > (1 + MOST_WORSE) * theirs.median_us,
        "throughput": ours.records_per_s < (1 - MOST_WORSE) * theirs.records_per_s,
    }
    cells = [f"{our:,.0f} against {their:,.0f}" for our, their in zip(ours, theirs, strict=True)]
    return [str(connections), *cells, ", ".join(name for name, is_missed in misses.items() if is_missed)]


def main() -> None:
    arguments = command_line(__doc__)
    add = arguments.add_argument
    add("--connections", type=int, action="append", help="default: 1 and 2000")
    add("--seconds", type=int, default=2, help="of each load")
    add("--rounds", type=int, default=3)
    options = arguments.parse_args()
    allow_all_open_files()
    rows = [compare(options, it) for it in options.connections or (1, 2000)]
    table(["connections", "median, µs", "records/s", "missed"], rows)
    if any(row[-1] for row in rows):
        sys.exit("corelog-bench does not measure what redis-benchmark measures")


if __name__ == "__main__":
    run_main(main, OSError)
