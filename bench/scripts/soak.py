#!/usr/bin/env python3
"""Runs a light mixed load on three brokers for an hour, beside a build and a bare fsync loop. Needs confluent-kafka.

No acknowledgement may take longer than three times its minute's worst fsync plus 100 ms, unless CPU starvation
explains the rest. The brokers' memory and descriptors must level off.
"""

import argparse
import os
import re
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path

from launcher import Failed, Process, run_main
from mixed_load import Acknowledgement, MixedLoad
from rig import ROOT
from rig.background import Background
from rig.cluster import Corelog
from rig.script import command_line, kept_on_failure
from timelines import (
    STARVED,
    CpuWaits,
    FsyncLoop,
    Span,
    Timeline,
    metrics,
    pressure_seconds,
    time_of_day,
)

FSYNCS, SLACK_S = 3, 0.1
MACHINE_SAMPLE_S, METRICS_SAMPLE_S = 0.5, 2
# A minute is judged this long after its end, when the samples that follow it are taken.
JUDGING_DELAY_S = METRICS_SAMPLE_S + 1
# The caches and the retained segments grow for about a third of this.
LEVEL_MINUTES = 30
# From the second third of a run to the last, memory in MiB and descriptors may grow by this factor and this number.
GROWTH, GROWTH_SLACK = 1.05, 8
# Slower growth is a leak if it shows in more than this share of the last third's minutes.
GROWING_MINUTES = 0.75
# The metrics that are printed if they change around a slow acknowledgement. Estimates are always printed.
CAUSES = re.compile(
    r"delay|saturated|elections|controller_active|isr_changes|demoted|broken|errors|rebalances|checkpoints"
    r"|compactions_total|segments_deleted|journal_flush(es|_m)|journal_files|shard_cpu"
)
REBUILD = 'while cargo build --locked --package corelog-broker --target-dir "$0"; do rm -r "$0"; done'


class Soak:
    """Watches a cluster, and judges it minute by minute."""

    def __init__(self, cluster: Corelog, loops: Background, evidence: Path) -> None:
        self.failures: list[str] = []
        self.starvations = 0
        self._cluster = cluster
        self._fsyncs = FsyncLoop(loops, cluster.folder / "fsynced", evidence / "fsyncs.log")
        pids = {it.name: it.pid for it in cluster.processes.values()} | {"clients": os.getpid()}
        self._cpu_waits = Timeline(loops, CpuWaits(pids).read, MACHINE_SAMPLE_S, evidence / "cpu-waits.jsonl")
        self._pressure = Timeline(loops, pressure_seconds, MACHINE_SAMPLE_S, evidence / "pressure.jsonl")
        self._metrics = {
            broker: Timeline(loops, partial(metrics, address), METRICS_SAMPLE_S, evidence / f"metrics-{broker}.jsonl")
            for broker, address in cluster.http.items()
        }
        self._levels: dict[str, list[list[int]]] = {"MiB": [], "descriptors": []}
        self._cpu_times = self._read_cpu_times()

    def judge_minute(self, number: int, minute: Span, acknowledgements: Sequence[Acknowledgement]) -> None:
        if not acknowledgements:
            raise Failed(f"nothing was acknowledged in minute {number}")
        times = sorted(it.span.seconds for it in acknowledgements)
        # A request may have waited for an fsync of the minute before.
        fsync = self._fsyncs.worst(Span(min(it.span.began for it in acknowledgements), minute.ended))
        limit = FSYNCS * fsync + SLACK_S
        print(
            f"minute {number}: {len(times)} acknowledgements, p50 {ms(times[len(times) // 2])}, "
            f"p99 {ms(times[len(times) * 99 // 100])}, worst {ms(times[-1])}, limit {ms(limit)}, "
            f"worst fsync {ms(fsync)}; {self._sample_usage()}"
        )
        for stall in overlapping([it for it in acknowledgements if it.span.seconds > limit]):
            self._trace(stall, limit)
        sys.stdout.flush()

    def judge_levels(self) -> None:
        for unit, minutes in self._levels.items():
            third = len(minutes) // 3
            for broker, values in enumerate(zip(*minutes, strict=True), 1):
                before, after = statistics.median(values[-2 * third : -third]), statistics.median(values[-third:])
                print(result := f"broker {broker} went from {before:.0f} to {after:.0f} {unit} in the last third")
                rises = sum(new > old for old, new in pairwise(values[-third - 1 :]))
                if after > GROWTH * before + GROWTH_SLACK or rises > GROWING_MINUTES * third:
                    self.failures.append(result)

    def _read_cpu_times(self) -> tuple[float, float, float]:
        return time.monotonic(), self._cluster.cpu_seconds(), time.process_time()

    def _sample_usage(self) -> str:
        processes = self._cluster.processes.values()
        self._levels["MiB"].append([it.memory() >> 20 for it in processes])
        self._levels["descriptors"].append([len(os.listdir(f"/proc/{it.pid}/fd")) for it in processes])
        levels = ", ".join(f"{'/'.join(map(str, minutes[-1]))} {unit}" for unit, minutes in self._levels.items())
        before, self._cpu_times = self._cpu_times, self._read_cpu_times()
        seconds, brokers, script = (new - old for old, new in zip(before, self._cpu_times, strict=True))
        return f"{levels}; cores: brokers {brokers / seconds:.2f}, script {script / seconds:.2f}"

    def _commit_delay(self, span: Span) -> float:
        """The most seconds for which a shard's scheduler held commits back around the span."""
        delays = [0.0]
        for timeline in self._metrics.values():
            before, after, _ = timeline.around(span)
            delays += (it - before.get(name, 0) for name, it in after.items() if "commit_delay_microseconds" in name)
        return max(delays) / 1e6

    def _trace(self, stall: Sequence[Acknowledgement], limit: float) -> None:
        span, what = max(stall, key=lambda it: it.span.seconds)
        waits = self._cpu_waits.unusual_growth(span)
        result = f"{what} took {ms(span.seconds)} from {time_of_day(span.began)}, with a limit of {ms(limit)}"
        starved = max(it for name, it in waits.items() if name.endswith(STARVED))
        if self._commit_delay(span) < span.seconds - limit <= starved:
            self.starvations += 1
            print(f"  CPU starvation: {result}")
        else:
            print(f"  TOO SLOW: {result}")
            self.failures.append(result)
        print(f"    {len(stall)} above the limit: {', '.join(sorted({it.of for it in stall}))}")
        print(f"    worst fsync meanwhile: {ms(self._fsyncs.worst(span))}")
        for title, seconds in ("waits for a CPU", waits), ("pressure", self._pressure.unusual_growth(span)):
            print(f"    {title} beyond the usual:", ", ".join(f"{name} {ms(it)}" for name, it in seconds.items()))
        for broker, timeline in self._metrics.items():
            before, after, between = timeline.around(span)
            changes = (
                f"{name} {old:g} to {new:g}" if "_total" not in name else f"{name} {new - old:+g}"
                for name, new in after.items()
                if ((old := before.get(name, 0)) != new and CAUSES.search(name)) or "estimated" in name
            )
            print(f"    broker {broker}, in {between:.1f} s:", ", ".join(changes))


def overlapping(acknowledgements: Sequence[Acknowledgement]) -> list[list[Acknowledgement]]:
    """Groups those that were awaited at the same time."""
    groups: list[list[Acknowledgement]] = []
    end = 0.0
    for it in sorted(acknowledgements):
        if it.span.began > end:
            groups.append([])
        groups[-1].append(it)
        end = max(end, it.span.ended)
    return groups


def ms(seconds: float) -> str:
    return f"{1000 * seconds:.0f} ms"


def watch(until: float, load: MixedLoad, processes: Sequence[Process]) -> None:
    while (left := until - time.monotonic()) > 0:
        time.sleep(min(left, 1))
        for process in processes:
            process.expect_running()
        load.raise_errors()


def run(options: argparse.Namespace, evidence: Path) -> None:
    with ExitStack() as stack:
        cluster = Corelog(None, 3, options.binaries, options.set)
        cluster.log_folder = evidence
        stack.enter_context(cluster)
        processes = list(cluster.processes.values())
        if not options.no_build:
            rebuild = "sh", "-c", REBUILD, f"{cluster.folder}/target"
            build = Process(rebuild, evidence / "build.log", name="the build", cwd=ROOT)
            processes.append(stack.enter_context(build))
        producers, readers = Background(), Background()
        stack.callback(readers.stop)
        stack.callback(producers.stop)
        soak, load = Soak(cluster, readers, evidence), MixedLoad(cluster, producers, readers)
        (evidence / "partitions.log").write_text("".join(f"{it}\n" for it in cluster.partitions()))

        began = time.monotonic()
        pending: list[Acknowledgement] = []
        for number in range(1, options.minutes + 1):
            minute = Span(began + 60 * (number - 1), began + 60 * number)
            watch(minute.ended, load, processes)
            if number == options.minutes:
                load.finish()
                minute = Span.since(minute.began)
            watch(minute.ended + JUDGING_DELAY_S, load, processes)
            pending += (load.acknowledgements.get() for _ in range(load.acknowledgements.qsize()))
            due = [it for it in pending if it.span.began >= began and it.span.ended <= minute.ended]
            pending = [it for it in pending if it.span.ended > minute.ended]
            soak.judge_minute(number, minute, due)

    print(f"CPU starvation explained {soak.starvations} stalls.")
    if options.minutes >= LEVEL_MINUTES:
        soak.judge_levels()
    else:
        print(f"Memory and descriptors are not judged in less than {LEVEL_MINUTES} minutes.")
    if soak.failures:
        raise Failed("\n".join(soak.failures))


def main() -> None:
    parser = command_line(__doc__)
    add = parser.add_argument
    add("--minutes", type=int, default=60)
    add("--no-build", action="store_true", help="start no build, because another one runs on this machine")
    add("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of the brokers; may be repeated")
    add("--keep", action="store_true", help="keep the logs and samples even if the run passes")
    options = parser.parse_args()
    if options.minutes < 1:
        parser.error("--minutes must be at least 1")
    with kept_on_failure(keep=options.keep) as evidence:
        print(f"Logs and samples go to {evidence}.", flush=True)
        run(options, evidence)
    print("passed")


if __name__ == "__main__":
    run_main(main)
