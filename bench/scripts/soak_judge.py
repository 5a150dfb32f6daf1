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

# No record may take this much longer than the slowest bare fsync beside it. A commit may also have to find its
# coordinator, which librdkafka tries once a second.
LIMIT_S, COMMIT_LIMIT_S = 1, 3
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
# A client learns of a move by its next request, which the slowest producer sends within this time.
NOTICE_S = 4
HANDOVERS = "elections_total{kind=handover}"
# An error, a broker's unplanned failover, or a problem of the copier.
LOGGED_ERROR = re.compile(r"(?m)^(\S+Z) +(?:ERROR |problem: |WARN .* is fenced: (?!it is stopping)).*")
# From a state to its alert, at most: a scrape, an evaluation, and a query.
ALERT_DELAY_S = 10
# The faults are too short to raise others. A follower's records stay in quarantine after the kill that it truncates for.
DISK_FULL, QUARANTINE = "CorelogDiskFull", "CorelogRecordsInQuarantine"


class Judge:
    def __init__(self, cluster: SoakCluster, prometheus: Prometheus, loops: Background) -> None:
        self.failures: list[str] = []
        # Each lasts until all replicas are in sync and all applications have made progress.
        self.faults: list[Span] = []
        self.moves: list[Span] = []
        self.raise_errors = loops.raise_errors
        self._cluster, evidence = cluster, cluster.log_folder
        self._fsyncs = [FsyncLoop(loops, it / "fsynced", evidence / f"fsyncs-{id}.log") for id, it in cluster.disks.items()]
        self._cpu_waits = Timeline(loops, CpuWaits(self._pids).read, MACHINE_SAMPLE_S, evidence / "cpu-waits.jsonl")
        self._pressure = Timeline(loops, pressure_seconds, MACHINE_SAMPLE_S, evidence / "pressure.jsonl")
        self._metrics = {
            broker: Timeline(loops, partial(metrics, address), METRICS_SAMPLE_S, evidence / f"metrics-{broker}.jsonl")
            for broker, address in cluster.http.items()
        }
        self._levels: dict[str, list[list[int]]] = {"MiB of memory": [], "descriptors": [], "MiB on disk": []}
        self._usage: list[tuple[list[int], list[int], list[int]]] = []
        self._alerts: list[tuple[Span, str]] = []
        self._judged, self._in_faults, self._explained, self._worst_excess = 0, 0, 0, 0.0
        loops.start(partial(self._watch_alerts, prometheus))

    def sample_usage(self) -> None:
        """No fault may be under way."""
        processes = [self._cluster.processes[it] for it in self._cluster.ids]
        self._usage.append((
            [it.memory() >> 20 for it in processes],
            [len(os.listdir(f"/proc/{it.pid}/fd")) for it in processes],
            [shutil.disk_usage(it).used >> 20 for it in self._cluster.disks.values()],
        ))

    def judge_step(self, acknowledgements: Sequence[Acknowledgement]) -> None:
        if not acknowledgements:
            raise Failed("nothing was acknowledged")
        judged = [it._replace(span=span) for it in acknowledgements if (span := self._before_faults(it.span))]
        self._judged += len(judged)
        self._in_faults += len(acknowledgements) - len(judged)
        times = sorted(it.span.seconds for it in acknowledgements)
        fsync = self._worst_fsync(Span.since(min(it.span.began for it in acknowledgements)))
        print(
            f"  {len(times)} acknowledgements, p50 {ms(times[len(times) // 2])}, p99 {ms(times[len(times) * 99 // 100])}, "
            f"worst {ms(times[-1])}, outside faults {ms(max((it.span.seconds for it in judged), default=0))}, "
            f"worst fsync {ms(fsync)}; {self._end_level()}"
        )
        limit = FSYNCS * fsync + SLACK_S
        for stall in overlapping([it for it in judged if it.span.seconds > min(limit, LIMIT_S)]):
            self._trace(stall, limit)

    def judge_levels(self) -> None:
        for unit, steps in self._levels.items():
            third = len(steps) // 3
            for broker, values in enumerate(zip(*steps, strict=True), 1):
                before, after = statistics.mean(values[-2 * third : -third]), statistics.mean(values[-third:])
                print(result := f"broker {broker} went from {before:.0f} to {after:.0f} {unit} in the last third")
                rises = sum(new > old for old, new in pairwise(values[-third - 1 :]))
                if after > GROWTH * before + GROWTH_SLACK or rises > GROWING_STEPS * third:
                    self.failures.append(result)

    def judge_run(self, errors: Sequence[tuple[Span, str]]) -> None:
        logs = [*self._cluster.log_folder.glob("**/broker-*.log"), self._cluster.log_folder / "copier.log"]
        found = ((log, it) for log in logs for it in LOGGED_ERROR.finditer(log.read_text()))
        logged = [(Span.at(it[1]), f"{log.name}: {it[0]}") for log, it in found]
        for span, line in logged:
            if self._is_in_fault(span):
                print(f"in a fault: {line}")
        for kind, events in ("errors in the logs", logged), ("errors of librdkafka", errors), ("alerts", self._alerts):
            unexplained = {what: span for span, what in reversed(events) if not self._is_in_fault(span)}
            self.failures += (f"outside faults, at {time_of_day(span.ended)}: {it}" for it, span in unexplained.items())
            print(f"{len({it for _, it in events})} different {kind}, {len(unexplained)} of them outside faults")
        if (alerts := {it.split()[0] for _, it in self._alerts}) - {QUARANTINE} != {DISK_FULL}:
            self.failures.append(f"the faults should raise {DISK_FULL}, and have raised {sorted(alerts)}")
        print(
            f"{self._judged:,} acknowledgements were outside the {len(self.faults)} faults, and {self._in_faults:,} in them. "
            f"CPU starvation or moves explained {self._explained} stalls, in which a record took up to "
            f"{ms(self._worst_excess)} longer than an fsync."
        )

    def _is_in_fault(self, span: Span) -> bool:
        return any(span.overlaps(it) for it in self.faults)

    def _before_faults(self, span: Span) -> Span | None:
        """A fault does not excuse the part of a wait that came before it."""
        ended = min((it.began for it in self.faults if span.overlaps(it)), default=span.ended)
        return Span(span.began, ended) if span.began <= ended else None

    def _pids(self) -> dict[str, int]:
        """A broker that is down has none."""
        running = {broker: it.pid for broker, it in self._cluster.processes.copy().items()}
        return {f"broker {it}": running.get(it, 0) for it in self._cluster.ids} | {"clients": os.getpid()}

    def _watch_alerts(self, prometheus: Prometheus, stopping: Event) -> None:
        while not stopping.wait(METRICS_SAMPLE_S):
            for alert in prometheus.alerts():
                if str(alert["state"]) == "firing":
                    name = alert["labels"].pop("alertname")
                    seen = Span.at(str(alert["activeAt"])).ended if name == QUARANTINE else time.monotonic()
                    self._alerts.append((Span(seen - ALERT_DELAY_S, seen), f"{name} {alert['labels']}"))

    def _worst_fsync(self, span: Span) -> float:
        return max(it.worst(span) for it in self._fsyncs)

    def _end_level(self) -> str:
        """Keeps the means of the step's samples."""
        for steps, samples in zip(self._levels.values(), zip(*self._usage, strict=True), strict=True):
            steps.append([round(statistics.mean(it)) for it in zip(*samples, strict=True)])
        self._usage.clear()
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
        span = Span(span.began - NOTICE_S, span.ended)
        samples = (it.around(span) for it in self._metrics.values())
        has_handover = any(old and new.get(HANDOVERS, 0) > old.get(HANDOVERS, 0) for old, new, _ in samples)
        return has_handover or any(span.overlaps(it) for it in self.moves)

    def _trace(self, stall: Sequence[Acknowledgement], limit: float) -> None:
        span, what, _ = max(stall, key=lambda it: it.span.seconds)
        waits = self._cpu_waits.unusual_growth(span)
        result = f"{what} took {ms(span.seconds)} from {time_of_day(span.began)}, with a limit of {ms(limit)}"
        starved = max(it for name, it in waits.items() if name.endswith(STARVED))
        excesses = [(it.span.seconds - self._worst_fsync(it.span), it.is_record) for it in stall]
        is_bounded = all(it < (LIMIT_S if is_record else COMMIT_LIMIT_S) for it, is_record in excesses)
        if is_bounded and span.seconds <= limit:
            return
        is_starved = self._commit_delay(span) < span.seconds - limit <= starved
        if is_bounded and (is_starved or self._has_moved(span)):
            self._explained += 1
            self._worst_excess = max(self._worst_excess, *(it if is_record else 0 for it, is_record in excesses))
            print(f"  {'CPU starvation' if is_starved else 'a move'}: {result}")
        else:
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
