#!/usr/bin/env python3
"""Measures what bench/RESULTS.md shows, and prints its table.

    cargo build --release
    bench/results.py [ROUNDS] [FOLDER]

Each round runs every command once, so that what disturbs the machine for a while disturbs all figures
alike. The reports stay in FOLDER (a temporary one unless given), which must be on the disk to be measured.
About two minutes a round; five unless told. Needs Python alone.
"""

import json
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

BENCH = Path(__file__).resolve().parent.parent / "target/release/corelog-bench"

# What is run in each round, by the name of its report.
COMMANDS = {
    "report": "--duration 40",
    "small": "--record-size 100 --batch-size 1MiB --durability written --duration 12",
    "memory": "--workload commit-latency --rate 1000 --durability memory --duration 4",
    "sync": "--workload commit-latency --rate 1000 --durability sync --duration 4",
    "push": "--workload end-to-end --rate 10000 --durability memory --duration 4",
    "partitions": "--workload many-partitions --duration 5",
}


def main():
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 5
    folder = Path(sys.argv[2] if len(sys.argv) > 2 else tempfile.mkdtemp(prefix="corelog-results-"))
    folder.mkdir(parents=True, exist_ok=True)
    for number in range(rounds):
        for name, flags in COMMANDS.items():
            report = folder / f"{name}-{number}.json"
            command = [BENCH, "--data-dir", folder, "--format", "json", "--output", report, *flags.split()]
            print(f"round {number + 1}: corelog-bench {flags}", file=sys.stderr)
            subprocess.run(command, check=True, stderr=subprocess.DEVNULL)
    print(table(folder))


def reports(folder, name):
    return [json.loads(path.read_text()) for path in sorted(folder.glob(f"{name}-*.json"))]


def spread(values: list[float], form: str = "{:,.0f}") -> str:
    """The median, with the lowest and the highest."""
    low, middle, high = min(values), statistics.median(values), max(values)
    return f"{form.format(middle)} ({form.format(low)} to {form.format(high)})"


def percent(values):
    return spread([100 * value for value in values], "{:.0f}") + " %"


def percentiles(latencies: list[dict[str, float]]) -> str:
    keys = {"p50": "p50_us", "p99": "p99_us", "p99.9": "p999_us"}
    return ", ".join(f"{name} {spread([it[key] for it in latencies])} µs" for name, key in keys.items())


def figures(runs, section, what):
    found = [figure for run in runs for figure in run[section] if figure["what"] == what]
    if not found:
        sys.exit(f"no figure {what!r} in the reports")
    return found


def table(folder):
    whole, rows = reports(folder, "report"), []

    def throughput(title, what, section="throughput"):
        found = figures(whole, section, what)
        rate = spread([figure["mb_per_s"] for figure in found])
        ceiling = found[0]["ceiling"]["name"]
        share = percent([figure["ceiling"]["share"] for figure in found])
        rows.append((title, f"{rate} MB/s", f"{share} of the {ceiling}"))
        return found

    for level in ("written", "sync"):
        throughput(f"produce, flush included, `{level}`", f"sustained, {level}, 1 MiB", section="sustained")
        found = figures(whole, "steady", f"steady, {level}, half load")
        broker, bare = (percentiles([it[side]["overall"] for it in found]) for side in ("broker", "bare_loop"))
        rows.append((f"half of that rate, `{level}`", broker, f"bare loop {bare}"))

    full = throughput("burst, 1 MiB batches, `written`", "produce, written, 1 MiB")
    throughput("produce, 1 MiB batches, `sync`", "produce, sync, 1 MiB")
    throughput("burst, 64 KiB batches, `written`", "produce, written, 64 KiB")
    throughput("produce, 64 KiB batches, `sync`", "produce, sync, 64 KiB")
    small = figures(reports(folder, "small"), "throughput", "produce, written, 1 MiB")
    rate = spread([figure["records_per_s"] / 1e6 for figure in small], "{:.1f}")
    rows.append(("burst, 100-byte records, 1 MiB batches", f"{rate} million records/s", ""))
    throughput("consume from the tail", "consume from the tail")
    throughput("consume from the beginning", "consume from the beginning")

    for title, name, section in [
        ("one record at a time, 1,000/s, `memory`", "memory", "commit-latency, memory, 1000 records/s"),
        ("one record at a time, 1,000/s, `sync`", "sync", "commit-latency, sync, 1000 records/s"),
        ("push consumer, 10,000/s, `memory`", "push", "end-to-end, memory, 10000 records/s"),
    ]:
        runs = reports(folder, name)
        found = figures(runs, "latency", section)
        p50 = spread([figure["p50_us"] for figure in found])
        p99 = spread([figure["p99_us"] for figure in found])
        ceiling = found[0]["ceiling"]["name"]
        least = spread([figure["ceiling"]["p50_us"] for figure in found])
        ratio = spread([figure["p50_us"] / figure["ceiling"]["p50_us"] for figure in found], "{:.2f}")
        beside = f"{ratio} × the {ceiling}, {least} µs"
        if name == "sync":
            tails = spread([figure["p99_us"] / figure["ceiling"]["p99_us"] for figure in found], "{:.2f}")
            least = spread([figure["ceiling"]["p99_us"] for figure in found])
            beside += f"; p99 {tails} × its p99, {least} µs"
        hot = spread([run["ceilings"]["loopback_round_trip"]["p50_us"] for run in runs])
        beside += f"; a round trip without a rest takes {hot} µs"
        steal = spread([100 * run["steal"] for run in runs], "{:.1f}")
        rows.append((title, f"p50 {p50} µs, p99 {p99} µs", f"{beside}; steal {steal} %"))

    runs = reports(folder, "partitions")
    found = [figure for run in runs for figure in run["throughput"]]
    rate = spread([figure["records_per_s"] for figure in found])
    share = percent([figure["ceiling"]["share"] for figure in found])
    rows.append(("1,000 partitions, `sync`", f"{rate} records/s", f"{share} of one partition"))

    for size in ("1 MiB", "64 KiB"):
        timelines = [it["timeline_mb_per_s"] for it in figures(whole, "throughput", f"produce, written, {size}")]
        still = [timeline.count(0) / len(timeline) for timeline in timelines]
        rows.append((f"tenths of a second at zero, {size}, `written`", percent(still), ""))
    after = [figure["acknowledged_after"] for figure in full]
    ratio = spread([it["p99_us"] / it["p50_us"] for it in after], "{:.1f}")
    p99 = spread([it["p99_us"] / 1000 for it in after], "{:.1f}")
    rows.append(("acknowledged at full speed, 1 MiB, `written`", f"p99 {p99} ms", f"{ratio} × its p50"))

    for part in ("user", "kernel"):
        broker = spread([figure["cpu_per_gb"]["broker"][f"{part}_s"] for figure in full], "{:.2f}")
        bare = spread([figure["cpu_per_gb"]["ceiling"][f"{part}_s"] for figure in full], "{:.2f}")
        rows.append((f"broker's {part} time, 1 MiB, `written`", f"{broker} s/GB", f"bare loop {bare} s/GB"))

    each = spread([1e6 * figure["busy"]["clients"] / figure["records_per_s"] for figure in full], "{:.2f}")
    rows.append(("producer's core for a record, 1 MiB, `written`", f"{each} µs", ""))

    lines = ["| work | measured | beside it |", "|---|---|---|"]
    lines += [f"| {title} | {measured} | {beside} |" for title, measured, beside in rows]
    return "\n".join(lines)


if __name__ == "__main__":
    main()
