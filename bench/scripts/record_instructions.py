#!/usr/bin/env python3
"""Counts the instructions that a record of 100 bytes costs the broker's check and the load test.

`corelog-bench` produces records to four partitions and reads them back, while callgrind runs it and
the broker. The load test's counts are of all its threads, with the client library and the CRCs. The
broker's check is the code that validates a batch; its CRC is counted apart. Neither count has the
kernel. Exits with 1 if a count of the last build exceeds its limit. A Valgrind older than 3.23
needs `.ci/without_io_uring.py`.
"""

import argparse
import re
import sys
import tempfile
from pathlib import Path

from launcher import Failed, StandaloneBroker, run, run_main
from markdown_tables import markdown

RECORDS, TIMEOUT = 1_000_000, 600
WORKLOAD = f"""[[workload]]
kind = "produce"
durability = "written"
record-size = "100B"
partitions = 4
records = {RECORDS}
slices = 1
warm-up = 0
"""
VALGRIND = "valgrind", "--quiet", "--tool=callgrind", "--fair-sched=yes"
PHASES = {"producing": "*workload::produce::run", "reading": "*workload::consume::read_all"}
BROKER_FUNCTIONS = {"broker's check": r"record_validator|log_validator|protocol::record::", "broker's CRC": r"crc"}
# On x86-64.
LIMITS = {"broker's check": 90, "producing": 570, "reading": 500}


def instructions(profile: Path, functions: str) -> float:
    """For a record, in the functions whose names match."""
    table = run(["callgrind_annotate", "--threshold=100", "--auto=no", profile], TIMEOUT)
    rows = re.findall(r"(?m)^ *([\d,]+) \(.+?\) +\S*?:(.*) \[", table)
    return sum(int(count.replace(",", "")) for count, name in rows if re.search(functions, name)) / RECORDS


def count(binaries: Path, folder: Path) -> dict[str, float]:
    (folder / "workload.toml").write_text(WORKLOAD)
    broker_command = [*VALGRIND, f"--callgrind-out-file={folder}/broker", str(binaries / "corelog-broker")]
    bench = [*VALGRIND, f"--callgrind-out-file={folder}/bench"]
    bench += [f"--dump-{when}={function}" for function in PHASES.values() for when in ("before", "after")]
    bench += [str(binaries / "corelog-bench"), f"--workload={folder}/workload.toml"]
    with StandaloneBroker([*broker_command, f"--data-dir={folder}/data", "--cores=1"], folder / "log") as broker:
        run([*bench, f"--brokers={broker.addresses['native']}"], TIMEOUT)
        run(["vgdb", f"--pid={broker.pid}", "dump"], TIMEOUT)
    counts = {name: instructions(folder / "broker.1", it) for name, it in BROKER_FUNCTIONS.items()}
    for name, function in PHASES.items():
        total = rf"(?ms)Trigger: --dump-after=\S*{function[1:]}$.*^totals: (\d+)"
        counts[name] = sum(int(it) for dump in folder.glob("bench.*") for it in re.findall(total, dump.read_text())) / RECORDS
    if missing := [name for name, it in counts.items() if it < 1]:
        raise Failed(f"callgrind has found no instructions of {', '.join(missing)}: were its functions renamed?")
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", type=Path, help="folders with a release corelog-broker and corelog-bench")
    rows = []
    for binaries in parser.parse_args().builds:
        with tempfile.TemporaryDirectory() as folder:
            counts = count(binaries, Path(folder))
        rows.append([str(binaries), *(f"{it:.0f}" for it in counts.values())])
    print(markdown(["build", *counts], rows))
    if exceeded := [f"{name} exceeds {limit}" for name, limit in LIMITS.items() if counts[name] > limit]:
        sys.exit("; ".join(exceeded))


if __name__ == "__main__":
    run_main(main)
