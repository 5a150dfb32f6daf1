#!/usr/bin/env python3
"""Measures what `corelog console` costs the brokers and how fast it responds, and prints a table.

    cargo build --release
    bench/scripts/console.py [--only PART] [--large-gb 5] [--folder DIR]

The parts:
  tabs     CPU time of three brokers with 1,000 partitions and ten lagging groups, without a console and with ten tabs
  records  the first page of a large topic against one of 100 MB; producers beside a search of the large one
  topics   the list of --topics topics
"""

import argparse
import json
import os
import random
import statistics
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from threading import Event
from typing import Any, NamedTuple

import replicated
from launcher import START, Failed, Process, run_main, until
from markdown_tables import spread
from rig.background import Background
from rig.cluster import Corelog
from rig.script import command_line
from rig.wire import CREATE_TOPICS, ask

PARTITIONS = 6
REQUESTS = 200
REFRESH_SECONDS = 5


class Console(NamedTuple):
    port: int
    token: str

    @contextmanager
    def open(self, path: str) -> Iterator[HTTPResponse]:
        with closing(HTTPConnection("127.0.0.1", self.port, timeout=START)) as connection:
            connection.request("GET", f"/api/{path}", headers={"Authorization": f"Bearer {self.token}"})
            response = connection.getresponse()
            if response.status != 200:
                raise Failed(f"{path}: {response.read().decode()}")
            yield response

    def lines(self, path: str) -> list[Any]:
        with self.open(path) as response:
            return [json.loads(line) for line in response]

    def milliseconds(self, path: str, expected: bytes) -> float:
        start = time.perf_counter()
        with self.open(path) as response:
            if expected not in (body := response.read()):
                raise Failed(f"{path}: {body[-300:]!r}")
        return 1000 * (time.perf_counter() - start)


@contextmanager
def console_of(options: argparse.Namespace, cluster: Corelog) -> Iterator[Console]:
    """It stays off the first core, which a single broker has."""
    cores = sorted(os.sched_getaffinity(0))
    command = ["taskset", "-c", ",".join(map(str, cores[1:] or cores)), options.binaries / "corelog", "console"]
    command += [f"--brokers={cluster.servers()}", "--listen=127.0.0.1:0"]
    command += [f"--search-rate={options.search_rate}"] if options.search_rate else []
    with Process(command, cluster.folder / "console.log", name="the console") as console:
        address = console.wait_for_log(r":(\d+)/#(\w+)")
        yield Console(int(address[1]), address[2])


def row(figure: str, value: str) -> None:
    print(f"| {figure} | {value} |", flush=True)


def percentiles(milliseconds: list[float]) -> str:
    return f"p50 {statistics.median(milliseconds):.1f}, p99 {statistics.quantiles(milliseconds, n=100)[98]:.1f}"


def tabs(options: argparse.Namespace) -> None:
    paths = ["overview", "brokers", "shards", "topics", "topics/t0", "groups", "transactions", "group?name=g0"]

    def busy_percent(console: Console | None) -> float:
        start, before = time.monotonic(), cluster.cpu_seconds()
        for _ in range(options.rounds):
            if console:
                for path in paths:
                    console.lines(path)
            time.sleep(REFRESH_SECONDS)
        return 100 * float(cluster.cpu_seconds() - before) / (time.monotonic() - start)

    with replicated.corelog(options, 3) as cluster:
        for number in range(100):
            cluster.corelog.create_topic(f"t{number}", 10, 3)
        load = {"kind": "produce", "batch-size": "16KiB", "slices": 1, "warm-up": 0, "records": 2000}
        replicated.measure(options, cluster, None, load, "--topic=t0")
        for number in range(10):
            cluster.corelog("group", "reset-offsets", f"g{number}", "--topic=t0", "--to-earliest", "--execute")
        cluster.wait_until_in_sync()
        time.sleep(REFRESH_SECONDS)
        row("three idle brokers, % of a core", f"{busy_percent(None):.2f}")
        with console_of(options, cluster) as console, ExitStack() as live:
            for topic in ("t1", "t2"):
                live.enter_context(console.open(f"topics/{topic}/records?follow=true"))
            row("with ten tabs, two of them live", f"{busy_percent(console):.2f}")


@contextmanager
def searching(console: Console, rates: list[float]) -> Iterator[None]:
    """Searches the large topic for a text that it lacks. Adds the MB/s to `rates`."""
    total = 0

    def search(stop: Event) -> None:
        nonlocal total
        while not stop.is_set():
            read = 0
            with console.open("topics/large/records?text=customer-17") as response:
                while not stop.is_set() and (line := response.readline()):
                    if {"error", "unavailable"} & (fields := json.loads(line)).keys():
                        raise Failed(f"the search failed: {fields}")
                    read = fields.get("progress", {}).get("read_bytes", read)
            total += read

    start = time.monotonic()
    with Background(search):
        yield
    rates.append(total / 1e6 / (time.monotonic() - start))


def first_pages(console: Console, topic: str) -> None:
    path = f"topics/{topic}/records"
    first, last = (
        next(line["record"] for line in console.lines(f"{path}?from={end}") if "record" in line)
        for end in ("oldest", "newest")
    )
    seconds = (random.uniform(first["timestamp"], last["timestamp"]) / 1000 for _ in range(REQUESTS))
    times = [f"{datetime.fromtimestamp(it, UTC):%Y-%m-%dT%H:%M:%S.%fZ}" for it in seconds]
    for name, starts in (("the newest", ["newest"] * REQUESTS), ("from a random time", times)):
        took = [console.milliseconds(f"{path}?from={it}", b'"record"') for it in starts]
        row(f"100 records of the {topic} topic, {name}, ms", percentiles(took))


def records(options: argparse.Namespace) -> None:
    with replicated.corelog(options, 1) as cluster, console_of(options, cluster) as console:
        for topic, gigabytes in (("small", 0.1), ("large", options.large_gb)):
            cluster.corelog("topic", "create", topic, f"--partitions={PARTITIONS}", "--config=durability=written")
            load = {"kind": "produce", "batch-size": "64KiB", "slices": 1, "warm-up": 0}
            load["records"] = int(gigabytes * 1e9 / 1024)
            report = replicated.measure(options, cluster, None, load, f"--topic={topic}")
            row(f"the {topic} topic, GB", f"{report['verdict']['sent'] * 1024 / 1e9:.1f}")
        for topic in ("small", "large"):
            first_pages(console, topic)
        for figure, durability, name, table, field in (
            ("produce, MB/s", "written", "large", "throughput", "mb_per_s"),
            ("lone record at `sync`, p99, µs", "sync", "lone", "latency", "p99_us"),
        ):
            sides: tuple[list[float], list[float]] = [], []
            rates: list[float] = []
            for number in range(options.rounds):
                for is_on in (True, False) if number % 2 else (False, True):
                    with searching(console, rates) if is_on else ExitStack():
                        report = replicated.measure(options, cluster, durability, replicated.LOADS[name])
                    sides[is_on].append(report[table][0][field])
            ratios = [on / off for off, on in zip(*sides, strict=True)]
            row(figure, spread(sides[False]))
            row(f"beside a search at {statistics.median(rates):.0f} MB/s, ratio", spread(ratios, "{:.2f}"))


def topics(options: argparse.Namespace) -> None:
    with replicated.corelog(options, 1) as cluster:
        for first in range(0, options.topics, 100):
            names = [b"t%07d" % it for it in range(first, min(first + 100, options.topics))]
            # One partition and one replica; no assignments, no settings.
            body = b"".join(struct.pack(">h8sihii", 8, name, 1, 1, 0, 0) for name in names)
            ask(cluster.kafka[1], CREATE_TOPICS, 2, struct.pack(f">i{len(body)}si?", len(names), body, 60_000, False))
        with console_of(options, cluster) as console:
            until("all topics are listed", lambda: console.lines("topics")[0]["total"] >= options.topics)
            for query in ("sort=rate", "sort=name&find=7"):
                took = [console.milliseconds(f"topics?{query}", b'"name"') for _ in range(REQUESTS)]
                row(f"list of {options.topics:,} topics, `{query}`, ms", percentiles(took))


PARTS = {"tabs": tabs, "records": records, "topics": topics}


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("--only", action="append", choices=PARTS, help="may be repeated")
    arguments.add_argument("--large-gb", type=float, default=5, help="the size of the large topic")
    arguments.add_argument("--topics", type=int, default=10_000)
    arguments.add_argument("--search-rate", help="instead of the console's default")
    arguments.add_argument("--rounds", type=int, default=4)
    arguments.add_argument("--seconds", type=int, default=3, help="of each load, at least 3")
    arguments.add_argument("--folder", type=Path, default=Path(), help="for the brokers' data")
    options = arguments.parse_args()
    print("| figure | measured |\n|---|---|")
    for part in options.only or PARTS:
        PARTS[part](options)


if __name__ == "__main__":
    run_main(main, OSError)
