#!/usr/bin/env python3
"""Measures all that bench/RESULTS.md shows, stores the figures, and writes the charts and that page.

    cargo build --release --features corelog-bench/redis
    bench/scripts/results.py [--only SECTION] [--resume] [--folder DIR] [--loop XFS] [--binaries DIR]
    bench/scripts/results.py --redraw

The sections:
  native    the native client at full speed, beside the machine's ceilings, on a disk in memory
  minute    Java's client on Corelog and on a warmed Apache Kafka, for a minute at a time
  java      the same in short rounds, at rising rates and at full speed
  jobs      its everyday jobs on both, such as transactions, commits and seeks
  shards    the same client on 1 to 16 shards that share a core
  replicas  on three brokers
  volume    on a disk that is limited to 125 MB/s and 3,000 IOPS
  xfs       on XFS and on ext4, with the same limits
  redis     lone records and 2,000 connections, beside Redis

Together they take about 45 minutes and 20 GB, on a machine that does nothing else. They need two cores, a JDK and Maven;
`native`, `volume` and `xfs` also root. A section that lacks something is skipped, and one that fails does not stop the others.
Every run is stored as soon as it ends, and --resume goes on after the last one.
"""

import argparse
import json
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from figures import disks, machine, page
from figures.sections import SECTIONS, Rig, Skipped
from launcher import START, Failed, run, run_main
from peers import CACHE
from rig import ROOT, Json
from rig.script import absolute, allow_all_open_files, command_line

FIGURES = "figures.json"
LOOP_BYTES = 32 << 30
RATES = [2000, 10_000, 30_000, 50_000]


def main() -> None:
    options = parse_arguments()
    try:
        figures = stored(options.output) if options.redraw else measure(options)
    except (Failed, OSError) as why:
        sys.exit(f"{why}; see --help")
    print(page.write(figures, options.output))
    if failed := [name for name, section in figures["sections"].items() if "failed" in section]:
        sys.exit(f"failed: {', '.join(failed)}")


def stored(output: Path) -> Json:
    try:
        figures: Json = json.loads((output / FIGURES).read_text())
    except ValueError as why:
        raise Failed(f"{output / FIGURES} is not JSON: {why}") from None
    return figures


def starting_point(options: argparse.Namespace, folder: Path) -> Json:
    """No sections, or with --only or --resume the stored ones, which must have been measured in the same way."""
    figures = {
        "machine": machine.describe(folder),
        "options": {it: getattr(options, it) for it in ("seconds", "long_seconds", "warm_up", "jvm_warm_up", "rounds", "rate")},
    }
    if not (options.only or options.resume) or not (options.output / FIGURES).exists():
        return {**figures, "versions": {}, "sections": {}}
    earlier = stored(options.output)
    for key, value in figures.items():
        if earlier[key] != value:
            raise Failed(f"{FIGURES} has the {key} {earlier[key]}: measure all, or choose another --output")
    return earlier


def measure(options: argparse.Namespace) -> Json:
    # For the connections of many-clients.
    allow_all_open_files()
    with tempfile.TemporaryDirectory(prefix="corelog-results-", dir=options.folder) as name, ExitStack() as mounts:
        folder = Path(name).resolve()
        if options.loop:
            folder = mounts.enter_context(disks.loop_mounted(options.loop, folder, LOOP_BYTES))
        figures, rig = starting_point(options, folder), Rig(options, folder)
        options.output.mkdir(parents=True, exist_ok=True)
        try:
            for section in dict.fromkeys(options.only or SECTIONS):
                if section not in ("java", "jobs"):
                    rig.stop_kafka()
                measure_section(section, rig, figures)
        finally:
            rig.stop_kafka()
            rig.stop_client()
    return figures


def measure_section(name: str, rig: Rig, figures: Json) -> None:
    """Adds the section to the figures, and stores them after every run."""

    def store(**state: str) -> None:
        today = datetime.now(UTC).date().isoformat()
        figures["sections"][name] = {"build": build, "date": today, "runs": runs + rig.finished, **state}
        figures["versions"] |= rig.versions
        draft = rig.options.output / f"{FIGURES}.new"
        draft.write_text(json.dumps(figures, indent=1) + "\n")
        draft.replace(rig.options.output / FIGURES)

    build = run([rig.options.binaries / "corelog-broker", "--version"], START).strip()
    earlier = figures["sections"].get(name, {}) if rig.options.resume else {}
    if earlier.get("build", build) != build:
        raise Failed(f"`{name}` was begun with {earlier['build']}: measure it anew with --only")
    if earlier and not earlier.keys() & {"failed", "skipped"}:
        return
    rig.finished = list(earlier.get("runs", []))
    runs: list[Json] = []
    began = time.monotonic()
    print(f"{name}: starting", file=sys.stderr)
    try:
        for found in SECTIONS[name](rig):
            runs.append({key: round(it, 3) if isinstance(it, float) else it for key, it in found.items()})
            print(f"{name}, after {time.monotonic() - began:.0f} s: {json.dumps(runs[-1])}", file=sys.stderr)
            store(failed="the measurement was interrupted")
    except Skipped as why:
        store(skipped=str(why))
    except Exception as why:  # noqa: BLE001 - whatever it was, the other sections are still worth their time.
        traceback.print_exc()
        store(failed=str(why) or repr(why))
        # It may be in the middle of a load.
        rig.stop_client()
    else:
        store()


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_arguments() -> argparse.Namespace:
    arguments = command_line(__doc__)
    add = arguments.add_argument
    add("--only", action="append", choices=SECTIONS, help="keeps the other stored sections; may be repeated")
    add("--resume", action="store_true", help="keep the stored runs, and measure only the missing ones")
    add("--redraw", action="store_true", help="measure nothing: the charts and the page from the stored figures")
    add("--seconds", type=positive, default=10, help="measured of each load")
    add("--long-seconds", type=positive, default=60, help="the same in `native` and `minute`")
    add("--warm-up", type=positive, default=2, help="seconds of each load before that")
    add("--jvm-warm-up", type=positive, default=45, help="least seconds of load for Kafka; half for Java's client")
    add("--rounds", type=positive, default=3, help="of `java`, and of the lone records of `redis`")
    add("--rate", type=positive, action="append", help=f"records a second in `java`; may be repeated; default: {RATES}")
    add("--folder", type=Path, default=tempfile.gettempdir(), help="on the disk to be measured; default: %(default)s")
    add("--loop", choices=disks.MKFS, help="measure on a new file system with a journal, in a file in --folder")
    add("--output", type=Path, default=ROOT / "bench/results", help=f"for {FIGURES} and charts; the page goes beside it")
    add("--cache", type=absolute, default=CACHE, help="where Kafka and Redis are installed")
    options = arguments.parse_args()
    options.rate = sorted(set(options.rate or RATES))
    return options


if __name__ == "__main__":
    run_main(main)
