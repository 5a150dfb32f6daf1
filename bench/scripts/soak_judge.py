"""Watches the cluster of soak.py, and judges its latency, its use of resources, its logs and its alerts."""

import os
import re
import shutil
import statistics
import time
from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from threading import Event

from launcher import Failed
from mixed_load import Acknowledgement
from monitoring_queries import Prometheus
from rig.background import Background
from soak_cluster import SoakCluster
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

# No record may take this much longer than the slowest bare fsync beside it.
LIMIT_S = 1
# No acknowledgement may take longer than a multiple of its step's slowest fsync, unless CPU starvation or a move explains it.
FSYNCS, SLACK_S = 3, 0.1
MACHINE_SAMPLE_S, METRICS_SAMPLE_S = 0.5, 2
# A step is judged this long after its end, when the samples that follow it are taken.
JUDGING_DELAY_S = METRICS_SAMPLE_S + 1
# From the second third of a run to the last, memory and disk in MiB and descriptors may grow by this factor and this number.
GROWTH, GROWTH_SLACK = 1.05, 8
# Slower growth is a leak if it shows in more than this share of the last third's steps.
GROWING_STEPS = 0.75
# The metrics that are printed if they change around a slow acknowledgement. Estimates are always printed.
CAUSES = re.compile(
    r"delay|saturated|elections|controller_active|isr_changes|demoted|broken|errors|rebalances|checkpoints"
    r"|compactions_total|segments_deleted|journal_flush(es|_m)|journal_files|shard_cpu"
)
LEADER_CHANGES = "elections_total"
# From a state to its alert, at most: a scrape, an evaluation, and a query.
ALERT_DELAY_S = 10
# These outlast their cause: until an operator has looked, or for the range of their query.
LASTING_ALERTS = {"CorelogRecordsInQuarantine", "CorelogDiskFillsUp"}


class Judge:
    def __init__(self, cluster: SoakCluster, prometheus: Prometheus, loops: Background) -> None:
        self.failures: list[str] = []
        # Each lasts until all replicas are in sync and all applications have made progress.
        self.faults: list[Span] = []
        self.moves: list[Span] = []
        self._cluster, evidence = cluster, cluster.log_folder
        self._fsyncs = [FsyncLoop(loops, it / "fsynced", evidence / f"fsyncs-{id}.log") for id, it in cluster.disks.items()]
        self._cpu_waits = Timeline(loops, CpuWaits(self._pids).read, MACHINE_SAMPLE_S, evidence / "cpu-waits.jsonl")
        self._pressure = Timeline(loops, pressure_seconds, MACHINE_SAMPLE_S, evidence / "pressure.jsonl")
        self._metrics = {
            broker: Timeline(loops, partial(metrics, address), METRICS_SAMPLE_S, evidence / f"metrics-{broker}.jsonl")
            for broker, address in cluster.http.items()
        }
        self._levels: dict[str, list[list[int]]] = {"MiB of memory": [], "descriptors": [], "MiB on disk": []}
        self._alerts: list[tuple[Span, str]] = []
        self._judged, self._in_faults, self._explained, self._worst_excess = 0, 0, 0, 0.0
        loops.start(partial(self._watch_alerts, prometheus))

    def judge_step(self, acknowledgements: Sequence[Acknowledgement]) -> None:
        if not acknowledgements:
            raise Failed("nothing was acknowledged")
        judged = [it for it in acknowledgements if not self._is_in_fault(it.span)]
        self._judged += len(judged)
        self._in_faults += len(acknowledgements) - len(judged)
        times = sorted(it.span.seconds for it in acknowledgements)
        fsync = self._worst_fsync(Span.since(min(it.span.began for it in acknowledgements)))
        print(
            f"  {len(times)} acknowledgements, p50 {ms(times[len(times) // 2])}, p99 {ms(times[len(times) * 99 // 100])}, "
            f"worst {ms(times[-1])}, outside faults {ms(max((it.span.seconds for it in judged), default=0))}, "
            f"worst fsync {ms(fsync)}; {self._sample_usage()}"
        )
        limit = FSYNCS * fsync + SLACK_S
        for stall in overlapping([it for it in judged if it.span.seconds > min(limit, LIMIT_S)]):
            self._trace(stall, limit)

    def judge_levels(self) -> None:
        for unit, steps in self._levels.items():
            third = len(steps) // 3
            for broker, values in enumerate(zip(*steps, strict=True), 1):
                before, after = statistics.median(values[-2 * third : -third]), statistics.median(values[-third:])
                print(result := f"broker {broker} went from {before:.0f} to {after:.0f} {unit} in the last third")
                rises = sum(new > old for old, new in pairwise(values[-third - 1 :]))
                if after > GROWTH * before + GROWTH_SLACK or rises > GROWING_STEPS * third:
                    self.failures.append(result)

    def judge_run(self, errors: Sequence[tuple[Span, str]]) -> None:
        """`errors` are those that applications have met."""
        logs = [*self._cluster.log_folder.glob("**/broker-*.log"), self._cluster.log_folder / "copier.log"]
        found = ((log, it) for log in logs for it in re.finditer(r"(?m)^(\S+Z) +ERROR .*", log.read_text()))
        logged = [(Span.at(it[1]), f"{log.name}: {it[0]}") for log, it in found]
        for kind, events in ("errors in the logs", logged), ("errors of clients", errors), ("alerts", self._alerts):
            unexplained = {what: span for span, what in reversed(events) if not self._is_in_fault(span)}
            self.failures += (f"outside faults, at {time_of_day(span.ended)}: {it}" for it, span in unexplained.items())
            print(f"{len({it for _, it in events})} different {kind}, {len(unexplained)} of them outside faults")
        print("alerts:", ", ".join(sorted({it.split()[0] for _, it in self._alerts})))
        if not any(it.startswith("CorelogDiskFull ") for _, it in self._alerts):
            self.failures.append("no full disk has raised its alert")
        print(
            f"{self._judged:,} acknowledgements were outside the {len(self.faults)} faults, and {self._in_faults:,} in them. "
            f"CPU starvation or moves explained {self._explained} stalls, in which a record took up to "
            f"{ms(self._worst_excess)} longer than an fsync."
        )

    def _is_in_fault(self, span: Span) -> bool:
        return any(span.overlaps(it) for it in self.faults)

    def _pids(self) -> dict[str, int]:
        """A broker that is down has none."""
        running = {broker: it.pid for broker, it in self._cluster.processes.copy().items()}
        return {f"broker {it}": running.get(it, 0) for it in self._cluster.ids} | {"clients": os.getpid()}

    def _watch_alerts(self, prometheus: Prometheus, stopping: Event) -> None:
        while not stopping.wait(METRICS_SAMPLE_S):
            for alert in prometheus.alerts():
                if str(alert["state"]) == "firing":
                    name = alert["labels"].pop("alertname")
                    seen = Span.at(str(alert["activeAt"])).ended if name in LASTING_ALERTS else time.monotonic()
                    self._alerts.append((Span(seen - ALERT_DELAY_S, seen), f"{name} {alert['labels']}"))

    def _worst_fsync(self, span: Span) -> float:
        return max(it.worst(span) for it in self._fsyncs)

    def _sample_usage(self) -> str:
        processes = [self._cluster.processes[it] for it in self._cluster.ids]
        self._levels["MiB of memory"].append([it.memory() >> 20 for it in processes])
        self._levels["descriptors"].append([len(os.listdir(f"/proc/{it.pid}/fd")) for it in processes])
        self._levels["MiB on disk"].append([shutil.disk_usage(it).used >> 20 for it in self._cluster.disks.values()])
        return ", ".join(f"{'/'.join(map(str, steps[-1]))} {unit}" for unit, steps in self._levels.items())

    def _commit_delay(self, span: Span) -> float:
        """The most seconds for which a shard's scheduler held commits back around the span."""
        delays = [0.0]
        for timeline in self._metrics.values():
            before, after, _ = timeline.around(span)
            delays += (it - before.get(name, 0) for name, it in after.items() if "commit_delay_microseconds" in name)
        return max(delays) / 1e6

    def _has_moved(self, span: Span) -> bool:
        """Whether a step, or the controller by itself, moved a partition or its leader. Clients then back off."""
        samples = (it.around(span) for it in self._metrics.values())
        changes = (it - old.get(name, 0) for old, new, _ in samples for name, it in new.items() if LEADER_CHANGES in name)
        return any(changes) or any(span.overlaps(it) for it in self.moves)

    def _trace(self, stall: Sequence[Acknowledgement], limit: float) -> None:
        span, what, _ = max(stall, key=lambda it: it.span.seconds)
        waits = self._cpu_waits.unusual_growth(span)
        result = f"{what} took {ms(span.seconds)} from {time_of_day(span.began)}, with a limit of {ms(limit)}"
        starved = max(it for name, it in waits.items() if name.endswith(STARVED))
        excess = max((it.span.seconds - self._worst_fsync(it.span) for it in stall if it.is_record), default=0)
        if excess < LIMIT_S and span.seconds <= limit:
            return
        if excess < LIMIT_S and (self._commit_delay(span) < span.seconds - limit <= starved or self._has_moved(span)):
            self._explained, self._worst_excess = self._explained + 1, max(self._worst_excess, excess)
            print(f"  CPU starvation or a move: {result}")
            return
        print(f"  TOO SLOW: {result}")
        self.failures.append(result)
        print(f"    {len(stall)} above the limit: {', '.join(sorted({it.of for it in stall}))}")
        print(f"    worst fsync meanwhile: {ms(self._worst_fsync(span))}")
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
