#!/usr/bin/env python3
"""Compares two builds of the broker at their start, idle and under the same loads, in turn, and prints a table.

    cargo build --release
    bench/scripts/builds.py BEFORE/corelog-broker [target/release/corelog-broker] [--rounds 9] [--seconds 3] [--folder DIR]
        [--only starts|loads|lone]

Every figure is taken from a broker that has just started on an empty folder inside DIR, which decides what
disk is measured. The two builds follow each other at once, and take turns to go first. One corelog-bench is
the client of both. The table shows medians, and the median of the rounds' ratios with the lowest and the
highest. Naming one build twice shows how much of a difference is noise. Needs Python alone.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

from launcher import Failed, StandaloneBroker, end_by_signals

RELEASE = Path(__file__).resolve().parents[2] / "target/release"

PARTITIONS = 10_000
IDLE_SECONDS = 3
# For a start or a stop with all partitions on a slow disk.
TIMEOUT_SECONDS = 3600

LONE = {
    f"lone records, `{level}`": f"--workload commit-latency --durability {level} --rate 1000 --record-size 100"
    for level in ("written", "sync")
}
# No load uses transactions. The first is disk-bound; the second exposes the broker's CPU cost.
LOADS = {
    "1 MiB batches, `written`": "--workload produce --durability written",
    "16 KiB batches, `written`": "--workload produce --durability written --batch-size 16KiB --record-size 100",
    "64 KiB batches, `sync`": "--workload produce --durability sync --batch-size 64KiB",
    "`written`": "--workload consume",
    "5,000 a second, `memory`": "--workload commit-latency --durability memory --rate 5000",
    **LONE,
}


def cpu_seconds(process):
    """CPU time of all threads, from the first field of schedstat (proc_pid_schedstat)."""
    threads = Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def start(binary, folder, cores):
    """A broker on these cores, which it inherits."""
    command = [binary, "--data-dir", Path(folder, "data"), "--cores", str(len(cores))]
    all_cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        return StandaloneBroker(command, Path(folder, "log"), timeout=TIMEOUT_SECONDS)
    finally:
        os.sched_setaffinity(0, all_cores)


def measure_starts(chosen, binary):
    """Measures three startups on two cores and one data directory, and an idle broker."""
    cores, figures = sorted(os.sched_getaffinity(0))[:2], {}
    with tempfile.TemporaryDirectory(prefix="corelog-builds-", dir=chosen.folder) as folder:
        for number, what in enumerate(("a new folder", "no topics", f"{PARTITIONS:,} partitions")):
            os.sync()
            with start(binary, folder, cores) as broker:
                figures[f"start, {what}", "ms"] = 1e3 * broker.startup_seconds
                if number:
                    time.sleep(1)
                    before = cpu_seconds(broker)
                    time.sleep(IDLE_SECONDS)
                    figures[f"idle, {what}", "CPU, µs/s"] = 1e6 * (cpu_seconds(broker) - before) / IDLE_SECONDS
                    pages = int(Path(f"/proc/{broker.pid}/statm").read_text().split()[1])
                    figures[f"idle, {what}", "resident, KiB"] = pages * os.sysconf("SC_PAGE_SIZE") / 1024
                if number == 1:
                    create = [chosen.bench.with_name("corelog"), "--brokers", broker.addresses["native"]]
                    create += ["topic", "create", "many"]
                    subprocess.run([*create, "--partitions", str(PARTITIONS)], check=True, stdout=subprocess.DEVNULL)
                broker.stop(timeout=TIMEOUT_SECONDS)
    return figures


def measure(chosen, binary, flags):
    """The figures of one load on a new broker, by name and unit."""
    cores = sorted(os.sched_getaffinity(0))
    with tempfile.TemporaryDirectory(prefix="corelog-builds-", dir=chosen.folder) as folder:
        with start(binary, folder, cores[:1]) as broker:
            started = cpu_seconds(broker)
            command = [chosen.bench, "--brokers", broker.addresses["native"], "--client-cores", f"{cores[-1]},"]
            command += ["--format", "json", "--duration", str(chosen.seconds), *flags.split()]
            run = subprocess.run(command, capture_output=True, text=True)
            if run.returncode:
                sys.exit(f"corelog-bench {flags} failed against {binary}:\n{run.stderr}{run.stdout}")
            cpu = cpu_seconds(broker) - started
    os.sync()
    report = json.loads(run.stdout)
    short = lambda figure: figure["what"].split(",")[0]
    figures = {(short(it), "MB/s"): it["mb_per_s"] for it in report["throughput"]}
    figures |= {(short(it), "p50, µs"): it["p50_us"] for it in report["latency"]}
    if "consume" not in flags:
        figures["broker's CPU for a record", "ns"] = 1e9 * cpu / report["verdict"]["sent"]
    return figures


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    arguments.add_argument("before", type=Path)
    arguments.add_argument("after", type=Path, nargs="?", default=RELEASE / "corelog-broker")
    arguments.add_argument("--bench", type=Path, default=RELEASE / "corelog-bench")
    arguments.add_argument("--rounds", type=int, default=9)
    arguments.add_argument("--seconds", type=int, default=3, help="of one load on one build, at least 3")
    arguments.add_argument("--folder", type=Path, default=Path("."))
    arguments.add_argument("--only", choices=["starts", "loads", "lone"])
    chosen = arguments.parse_args()
    for program in (chosen.before, chosen.after, chosen.bench):
        if not (program.is_file() and os.access(program, os.X_OK)):
            arguments.error(f"{program} is no program")
    if chosen.rounds < 1:
        arguments.error("--rounds must be at least 1")
    builds = [chosen.before.resolve(), chosen.after.resolve()]
    rows = defaultdict(lambda: ([], []))
    for number in range(chosen.rounds):
        print(f"round {number + 1} of {chosen.rounds}", file=sys.stderr)
        sides = (number % 2, 1 - number % 2)
        for side in sides if chosen.only in (None, "starts") else ():
            for name, value in measure_starts(chosen, builds[side]).items():
                rows[name][side].append(value)
        for load, flags in {"starts": {}, "lone": LONE}.get(chosen.only, LOADS).items():
            for side in sides:
                for (what, unit), value in measure(chosen, builds[side], flags).items():
                    rows[f"{what}, {load}", unit][side].append(value)
    print("| work | unit | before | after | after / before |\n|---|---|---|---|---|")
    for (work, unit), (before, after) in rows.items():
        # A broker that is idle may take no time at all.
        ratios = [100 * new / old for old, new in zip(before, after) if old]
        ratio = f"{statistics.median(ratios):.1f} ({min(ratios):.0f} to {max(ratios):.0f}) %" if ratios else ""
        print(f"| {work} | {unit} | {statistics.median(before):,.0f} | {statistics.median(after):,.0f} | {ratio} |")


if __name__ == "__main__":
    end_by_signals()
    try:
        main()
    except Failed as why:
        sys.exit(str(why))
