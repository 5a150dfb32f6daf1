"""The long loads of peers.py and replicated.py: their flags, settings and table cells."""

import argparse
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

Json = dict[str, Any]

# Seconds of each load before it is measured, in which a JVM on one core compiles its code.
JVM_WARM_UP = 60
SAMPLE_SECONDS = 0.25

# corelog-bench workloads. Records have 1 KiB unless stated.
LOADS: dict[str, Json] = {
    "steady": {"kind": "steady", "partitions": 16, "linger-ms": 5},
    "100-partitions": {"kind": "steady", "partitions": 100, "linger-ms": 5, "rate": 100_000},
    "small-requests": {
        "kind": "steady",
        "producers": 16,
        "record-size": "100B",
        "linger-ms": 0,
        "rate": 8000,
    },
    "many-clients": {"kind": "many-clients", "partitions": 16, "record-size": "100B"},
    "full-speed": {"kind": "full-speed"},
    "many-partitions": {"kind": "many-partitions", "slices": 1},
}

PERCENTILES = {"p50, ms": "p50_us", "p99, ms": "p99_us", "p99.9, ms": "p999_us"}
OVER_TIME = {
    "median second's p99, ms": "median_second_p99_us",
    "worst second's, ms": "worst_second_p99_us",
    "longest pause, ms": "longest_pause_us",
}
USAGE = ["CPU, s/GB", "CPU, µs/record", "RSS, MiB"]
# The titles of `cells`, by kind of workload.
HEADS = {
    "steady": ["records/s", *PERCENTILES, *OVER_TIME, "seconds above 5 ×", *USAGE],
    "many-clients": ["records/s", *PERCENTILES],
    "full-speed": ["MB/s", "longest pause, ms"],
    "many-partitions": ["records/s", "% of one partition"],
}


def add_arguments(arguments: argparse.ArgumentParser) -> None:
    add = arguments.add_argument
    add("--durability", choices=["written", "sync"], help="only this, or a peer's equivalent")
    add("--warm-up", type=float, default=JVM_WARM_UP, help="seconds before each long load")
    add("--steady-seconds", type=float, default=120, help="of each load at a fixed rate")
    add("--full-speed-seconds", type=float, default=300)
    add("--many-seconds", type=float, default=15, help="of many-clients and many-partitions")
    add("--rate", type=int, default=20_000, help="records of 1 KiB a second, of steady")
    add("--clients", type=int, default=2000, help="of many-clients")


def durabilities(options: argparse.Namespace) -> list[str]:
    return [options.durability] if options.durability else ["written", "sync"]


def workload(name: str, options: argparse.Namespace) -> Json:
    """The settings of a load, with the flags applied."""
    load = LOADS[name]
    durations = {"steady": options.steady_seconds, "full-speed": options.full_speed_seconds}
    duration = durations.get(load["kind"], options.many_seconds)
    flags = {"steady": {"rate": options.rate}, "many-clients": {"producers": options.clients}}
    return {**load, **flags.get(name, {}), "warm-up": options.warm_up, "duration": duration}


class Sample(NamedTuple):
    """What the brokers have used, some seconds after corelog-bench was started."""

    seconds: float
    cpu_seconds: float
    resident_bytes: int


@contextmanager
def sampling(cpu_seconds: Callable[[], float], memory: Callable[[], int]) -> Iterator[list[Sample]]:
    samples: list[Sample] = []
    began, done = time.monotonic(), threading.Event()

    def sample() -> None:
        # A broker that has ended fails the load, which reports it.
        with suppress(OSError, TypeError):
            while not done.wait(SAMPLE_SECONDS):
                samples.append(Sample(time.monotonic() - began, cpu_seconds(), memory()))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield samples
    finally:
        done.set()
        thread.join()


def usage(load: Json, report: Json, rate: float) -> list[str]:
    """CPU time and memory while the load was certainly running, without the warm-up."""
    end = load["warm-up"] + load["duration"]
    # The load began late by at most the time that the run spent on anything else. Under overload,
    # most of that time comes after the load.
    start = load["warm-up"] + min(report["elapsed_s"] - end, load["duration"] / 2)
    samples = [it for it in map(Sample._make, report["samples"]) if start <= it.seconds <= end]
    if len(samples) < 2:
        return ["not measured: raise --steady-seconds", "", ""]
    first, last = samples[0], samples[-1]
    each = (last.cpu_seconds - first.cpu_seconds) / (last.seconds - first.seconds) / rate
    per_gb = each * 1e9 / report["workloads"][0]["settings"]["record_bytes"]
    memory = f"{first.resident_bytes >> 20:,} to {last.resident_bytes >> 20:,}"
    return [f"{per_gb:,.2f}", f"{each * 1e6:,.1f}", memory]


def milliseconds(figures: Json, columns: dict[str, str]) -> list[str]:
    return [f"{figures[name] / 1000:,.2f}" for name in columns.values()]


def cells(load: Json, report: Json) -> list[str]:
    """`report` is the JSON of corelog-bench, with the result of `sampling` as "samples"."""
    if load["kind"] == "full-speed":
        figure = report["sustained"][0]
        return [f"{figure['mb_per_s']:,.0f}", f"{figure['longest_pause_us'] / 1000:,.0f}"]
    if load["kind"] == "many-partitions":
        figure = report["throughput"][0]
        return [f"{figure['records_per_s']:,.0f}", f"{100 * figure['ceiling']['share']:.0f}"]
    percentiles = milliseconds(report["latency"][0], PERCENTILES)
    if load["kind"] == "many-clients":
        return [f"{report['throughput'][0]['records_per_s']:,.0f}", *percentiles]
    rate, seconds = report["latency"][0]["sent"] * load["rate"], report["steady"][0]["broker"]
    over_time = [*milliseconds(seconds, OVER_TIME), str(seconds["slow_seconds"])]
    return [f"{rate:,.0f}", *percentiles, *over_time, *usage(load, report, rate)]
