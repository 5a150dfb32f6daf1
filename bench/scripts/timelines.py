"""Records what the brokers and the machine did at each moment, so that a slow request can be traced afterwards."""

import json
import os
import statistics
import time
from collections import defaultdict, deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from glob import glob
from http.client import HTTPException
from itertools import pairwise
from pathlib import Path
from threading import Event
from typing import NamedTuple

from rig.background import Background
from rig.metrics import scrape

# How far back a timeline can be queried. Its file has the whole run.
RECENT_S = 600
FSYNC_PAUSE_S = 0.03
# A thread is starved if it waits this many times as long as it runs. One that spins waits too, as librdkafka's may
# while a broker stalls, but that is not the cause of the stall.
STARVATION = 5
STARVED = " while starved"

Values = dict[str, float]


class Span(NamedTuple):
    """Two readings of the monotonic clock."""

    began: float
    ended: float

    @staticmethod
    def since(began: float) -> Span:
        return Span(began, time.monotonic())

    @property
    def seconds(self) -> float:
        return self.ended - self.began

    @staticmethod
    def at(moment: str) -> Span:
        """Of a date and time as logs print them."""
        monotonic = datetime.fromisoformat(moment).timestamp() - time.time() + time.monotonic()
        return Span(monotonic, monotonic)

    def overlaps(self, other: Span) -> bool:
        return self.began <= other.ended and other.began <= self.ended


class FsyncLoop:
    """Overwrites one block and fsyncs it, again and again. `log` gets the start and the milliseconds of each."""

    def __init__(self, loops: Background, file: Path, log: Path) -> None:
        self._spans: deque[Span] = deque(maxlen=int(RECENT_S / FSYNC_PAUSE_S))
        self._running_since: float | None = None
        loops.start(lambda stopping: self._run(stopping, file, log))

    def worst(self, span: Span) -> float:
        running = [Span.since(began)] if (began := self._running_since) else []
        return max((it.seconds for it in (*running, *self._spans.copy()) if it.overlaps(span)), default=0)

    def _run(self, stopping: Event, file: Path, log: Path) -> None:
        block = os.urandom(4096)
        with file.open("wb") as written, log.open("w") as lines:
            while not stopping.wait(FSYNC_PAUSE_S):
                self._running_since = time.monotonic()
                os.pwrite(written.fileno(), block, 0)
                os.fsync(written)
                self._spans.append(span := Span.since(self._running_since))
                self._running_since = None
                print(time_of_day(span.began), f"{1000 * span.seconds:.1f}", file=lines)


class Timeline:
    """Calls `read` at an interval. `log` gets a line of JSON for each sample, with the values that have changed."""

    def __init__(self, loops: Background, read: Callable[[], Values], interval: float, log: Path) -> None:
        self._read = read
        self._samples = deque([self._sample()], maxlen=int(RECENT_S / interval))
        loops.start(lambda stopping: self._run(stopping, interval, log))

    def around(self, span: Span) -> tuple[Values, Values, float]:
        """The last sample before the span, the first after it, and the seconds between them."""
        samples = self._samples.copy()
        first, before = next((it for it in reversed(samples) if it[0].ended <= span.began), samples[0])
        last, after = next((it for it in samples if it[0].began >= span.ended), samples[-1])
        return before, after, last.ended - first.ended

    def unusual_growth(self, span: Span) -> Values:
        """By how much more than at its median rate each counter grew around the span."""
        before, after, seconds = self.around(span)
        steps = list(pairwise(self._samples.copy()))

        def usual_rate(name: str) -> float:
            return statistics.median((new[name] - old[name]) / (to.ended - at.ended) for (at, old), (to, new) in steps)

        return {name: max(0, after[name] - before[name] - usual_rate(name) * seconds) for name in after}

    def _sample(self) -> tuple[Span, Values]:
        began, values = time.monotonic(), self._read()
        return Span.since(began), values

    def _run(self, stopping: Event, interval: float, log: Path) -> None:
        last: Values = {}
        with log.open("w") as lines:
            while not stopping.wait(interval):
                span, values = self._sample()
                self._samples.append((span, values))
                changed = {name: round(value, 6) for name, value in values.items() if value != last.get(name)}
                head = {"at": time_of_day(span.began), "sample_seconds": round(span.seconds, 3)}
                print(json.dumps(head | changed), file=lines)
                last = values


class CpuSeconds(NamedTuple):
    ran: float = 0
    waited: float = 0

    def since(self, earlier: CpuSeconds) -> CpuSeconds:
        return CpuSeconds(self.ran - earlier.ran, self.waited - earlier.waited)


class CpuWaits:
    """The seconds for which processes were runnable without a CPU, and for which the hypervisor withheld one.

    Threads wait at the same time, so each sample adds only the longest wait in a process, and that of one CPU.
    """

    def __init__(self, pids: Callable[[], Mapping[str, int]]) -> None:
        self._pids = pids
        self._last: dict[str, dict[str, CpuSeconds]] = {}
        self._totals: Values = defaultdict(float)

    def read(self) -> Values:
        now = {name: thread_seconds(pid) for name, pid in self._pids().items()} | {"the machine": steal_seconds()}
        for name, threads in now.items():
            last = self._last.get(name, threads)
            grown = [seconds.since(last.get(it, CpuSeconds())) for it, seconds in threads.items()]
            self._totals[name] += max((it.waited for it in grown), default=0)
            self._totals[name + STARVED] += max((it.waited for it in grown if it.waited > STARVATION * it.ran), default=0)
        self._last = now
        return dict(self._totals)


def thread_seconds(pid: int) -> dict[str, CpuSeconds]:
    """https://docs.kernel.org/scheduler/sched-stats.html"""
    threads = {}
    for thread in glob("*", root_dir=f"/proc/{pid}/task"):
        # The thread may have ended.
        with suppress(OSError), open(f"/proc/{pid}/task/{thread}/schedstat", "rb", buffering=0) as file:
            ran, waited, _ = file.read(100).split()
            threads[thread] = CpuSeconds(int(ran) / 1e9, int(waited) / 1e9)
    return threads


def steal_seconds() -> dict[str, CpuSeconds]:
    cpus = (it.split() for it in Path("/proc/stat").read_text().splitlines()[1:] if it.startswith("cpu"))
    return {fields[0]: CpuSeconds(waited=int(fields[8]) / os.sysconf("SC_CLK_TCK")) for fields in cpus}


def pressure_seconds() -> Values:
    """For how long some task waited for each resource, if the kernel counts that."""
    seconds = {}
    for resource in "cpu", "io", "memory":
        with suppress(OSError):
            seconds[resource] = int(Path("/proc/pressure", resource).read_text().split()[4].split("=")[1]) / 1e6
    return seconds


def metrics(address: str) -> Values:
    """Without the buckets of histograms. A broker that is down has none."""
    try:
        return {name.replace('"', ""): value for name, value in scrape(address).items() if "_bucket{" not in name}
    except (OSError, HTTPException):
        return {}


def time_of_day(monotonic: float) -> str:
    """In UTC, as in the brokers' logs."""
    moment = datetime.fromtimestamp(time.time() - time.monotonic() + monotonic, UTC)
    return moment.time().isoformat("milliseconds")
