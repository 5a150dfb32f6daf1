#!/usr/bin/env python3
"""Measures what copies and the scrub cost the clients, and how well the controller balances, and prints tables.

The parts:
  copy    other producers' p99 while a replica is copied, without a throttle and with several
  idle    the rate of a copy in an idle cluster, and with --before that of another build
  scrub   throughput and p99 beside a scrub at the rate for 10 TB, and beside one that never rests
  join    the bytes that are copied to fill a fourth broker, against the fewest that even out the replicas
  cores   the busiest core against the mean, when partitions differ in their traffic

Every broker has two shards. Brokers and clients share this machine's cores, and the disk of --folder. All parts take
about 12 minutes, and three times --copied on the disk.
"""

import argparse
import itertools
import random
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from pathlib import Path

import workloads
from figures import machine, sections
from launcher import START, Process, run_main, until
from markdown_tables import spread, table
from rig import Json
from rig.cluster import Corelog
from rig.metrics import scrape
from rig.script import command_line
from rig.wire import Partition
from self_care import REPLICAS, STEP_S

SHARDS = 2
RECORD_BYTES = 1024
LONE_RECORDS = {"kind": "commit-latency", "rate": 1000, "warm-up": 1}
FULL_SPEED = {"kind": "produce", "partitions": 4, "slices": 4, "warm-up": 0.3}
# Deleted files go before the next measurement.
PROMPT_DELETION = "log.segment.delete.delay.ms=0"
# The brokers' disk holds more than their data.
EAGER_BALANCING = (
    "balance.interval.ms=1000", "balance.stable.after.ms=1000", "leader.imbalance.check.interval.seconds=1",
    "balance.disk.high.percent=100", "balance.disk.low.percent=100",
)
# A cluster is at rest if the controller has started no move in this many seconds, which are as many rounds.
AT_REST_S = 5


def in_turn[T](sides: Sequence[T], rounds: int) -> list[T]:
    return [side for number in range(rounds) for side in sections.in_turn(sides, number)]


def is_settled(partition: Partition) -> bool:
    return len(partition.in_sync) == len(partition.replicas) == REPLICAS and partition.leader == partition.replicas[0]


class Brokers(Corelog):
    broker_on_first_core = 0

    def measure(self, load: Json, *flags: str) -> Json:
        return workloads.measure(self.binaries, self.servers(), self.folder, load, *flags)

    def p99_ms(self, durability: str, seconds: float) -> float:
        report = self.measure({**LONE_RECORDS, "durability": durability, "duration": seconds})
        return float(report["latency"][0]["p99_us"]) / 1000

    def mb_per_s(self, durability: str, seconds: float) -> float:
        report = self.measure({**FULL_SPEED, "durability": durability, "duration": seconds})
        return float(report["throughput"][0]["mb_per_s"])

    def fill(self, topic: str, mebibytes: int) -> None:
        records = (mebibytes << 20) // RECORD_BYTES
        self.measure({"kind": "produce", "slices": 1, "warm-up": 0, "records": records}, "--topic", topic)

    def settle(self) -> None:
        machine.settle(self.folder, START)

    def wait_for_records(self, partitions: int) -> None:
        def count() -> int:
            return sum(map(bool, scrape(self.http[1], "partition_log_end_offset").values()))

        until(f"{partitions} partitions have records", lambda: count() >= partitions)

    def wait_until_at_rest(self) -> None:
        """Until the controller starts no more moves, and all have completed."""

        def is_at_rest() -> bool:
            moves = self.total("balance_moves_total")
            time.sleep(AT_REST_S)
            return all(map(is_settled, self.partitions())) and self.total("balance_moves_total") == moves

        until("the cluster is at rest", is_at_rest, STEP_S)


@contextmanager
def running(options: argparse.Namespace, size: int, *settings: str, program: Path | None = None) -> Iterator[Brokers]:
    settings = PROMPT_DELETION, *settings
    with Brokers(
        options.folder, size, options.binaries, settings, shards=SHARDS, program=program, is_temporary=True
    ) as cluster:
        machine.prepare_journals(cluster)
        yield cluster


class Copies:
    """A partition with one replica, which is copied to another broker again and again."""

    topic = "copied"

    def __init__(self, cluster: Brokers, mebibytes: int) -> None:
        self.cluster, self.megabytes = cluster, mebibytes * 2**20 / 1e6
        cluster.corelog.create_topic(self.topic, 1, 1)
        cluster.fill(self.topic, mebibytes)
        self.source = self.partition().leader
        self.targets = itertools.cycle(it for it in cluster.ids if it != self.source)
        self.target = self.source
        cluster.settle()

    def partition(self) -> Partition:
        return self.cluster.partitions(self.topic)[0]

    def is_complete(self) -> bool:
        return self.target in self.partition().in_sync

    def copied_megabytes(self) -> float:
        series = scrape(self.cluster.http[self.target], "partition_log_end_offset")
        return sum(it for labels, it in series.items() if f'topic="{self.topic}"' in labels) * RECORD_BYTES / 1e6

    def place(self, brokers: Sequence[int], *flags: str) -> None:
        self.cluster.corelog("topic", "reassign", self.topic, f"--replicas={','.join(map(str, brokers))}", "--yes", *flags)

    def begin(self, throttle_mb: int | None = None) -> None:
        """The next broker gets a copy, which replaces the last one."""
        self.target = next(self.targets)
        self.place([self.source, self.target], *([f"--throttle={throttle_mb * 10**6}"] if throttle_mb else []))

    def end(self) -> None:
        self.place([self.source], "--watch")
        directory = self.cluster.directory(self.target, self.partition())
        until("the copy is deleted", lambda: not directory.exists())
        self.cluster.settle()

    def beside_producers(self, durability: str, seconds: float, throttle_mb: int | None) -> tuple[float, float]:
        """Their p99 in ms, and the MB/s that are copied from their warm-up to their end."""
        produced, copied = self.cluster.total("produce_records_total"), 0.0
        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(self.cluster.p99_ms, durability, seconds)
            until("the producers run", lambda: load.done() or self.cluster.total("produce_records_total") > produced)
            began = time.monotonic()
            self.begin(throttle_mb)
            while not wait([load], timeout=0.1).done:
                if self.is_complete():
                    copied += self.megabytes
                    self.begin(throttle_mb)
        rate = (copied + self.copied_megabytes()) / (time.monotonic() - began)
        self.end()
        return load.result(), rate

    def idle_rate(self) -> float:
        self.begin()
        began = time.monotonic()
        until("the copy is complete", self.is_complete, STEP_S, 0.02)
        rate = self.megabytes / (time.monotonic() - began)
        self.end()
        return rate


def copy(options: argparse.Namespace) -> None:
    rows = []
    with running(options, REPLICAS) as cluster:
        copies = Copies(cluster, options.copied)
        # Not counted: the disk is slow for a while after it was filled.
        cluster.p99_ms("sync", options.seconds / 2)
        for durability in options.durability:
            # The usual p99 is measured between the copies, since the disk drifts.
            usual, runs = [cluster.p99_ms(durability, options.seconds / 3)], {}
            for throttle in [None, *options.throttle]:
                runs[throttle] = copies.beside_producers(durability, options.seconds / (3 if throttle else 1), throttle)
                usual.append(cluster.p99_ms(durability, options.seconds / 3))
            rows.append([f"`{durability}`", "none", spread(usual, "{:.2f}"), "", ""])
            for throttle, (p99, rate) in runs.items():
                name = f"{throttle} MB/s" if throttle else "no throttle"
                ratio = p99 / statistics.median(usual)
                rows.append([f"`{durability}`", name, f"{p99:.2f}", f"{ratio:.2f}", f"{rate:.0f}"])
    table(["lone records", "copy", "p99, ms", "against no copy", "copied, MB/s"], rows)


def idle(options: argparse.Namespace) -> None:
    programs = {"this build": None, **({"--before": options.before} if options.before else {})}
    with ExitStack() as stack:
        clusters = {name: stack.enter_context(running(options, 2, program=it)) for name, it in programs.items()}
        sides = [(name, Copies(cluster, options.copied // 4)) for name, cluster in clusters.items()]
        rates: dict[str, list[float]] = {name: [] for name in programs}
        for name, copies in in_turn(sides, options.rounds):
            rates[name].append(copies.idle_rate())
    table(["idle cluster", "copied, MB/s"], [[name, spread(it)] for name, it in rates.items()])


def scrub(options: argparse.Namespace) -> None:
    # The default interval means 8 MB/s for 10 TB. Few and small segments spread that rate over so short a load.
    mebibytes = 256
    intervals = {"off": -1, "as for 10 TB": (mebibytes << 20) // 8000, "never rests": 100}
    # Of each round: the load's figure, and the MB/s that the scrub has read beside it.
    runs: dict[tuple[str, str], list[tuple[float, float]]] = {}
    with running(options, 1) as cluster:
        cluster.corelog.create_topic("scrubbed", 4, 1, "segment.bytes=4MiB")
        cluster.fill("scrubbed", mebibytes)
        # Latency comes first, since a disk is slow for a while after a load at full speed.
        for figure, load in ("p99", cluster.p99_ms), ("rate", cluster.mb_per_s):
            for name, interval in in_turn([*intervals.items()], options.rounds):
                cluster.stop(1)
                cluster.settle()
                cluster.settings = [PROMPT_DELETION, f"log.scrub.interval.ms={interval}"]
                cluster.start(1)
                before, began = cluster.total("scrub_bytes_total"), time.monotonic()
                value = load("sync", options.seconds / 5)
                read = (cluster.total("scrub_bytes_total") - before) / 1e6 / (time.monotonic() - began)
                runs.setdefault((name, figure), []).append((value, read))

    def cells(name: str, figure: str, form: str) -> list[str]:
        values, read = zip(*runs[name, figure], strict=True)
        return [spread(values, form), f"{statistics.median(read):.0f}"]

    head = ["scrub", "full speed, MB/s", "scrubbed, MB/s", "lone records' p99, ms", "scrubbed, MB/s"]
    table(head, [[name, *cells(name, "rate", "{:.0f}"), *cells(name, "p99", "{:.2f}")] for name in intervals])


def partition_sizes(cluster: Brokers, topic: str) -> list[float]:
    """The bytes of their records, smallest first."""
    series = scrape(cluster.http[1], "partition_log_end_offset")
    return sorted(it * RECORD_BYTES for labels, it in series.items() if f'topic="{topic}"' in labels)


def join(options: argparse.Namespace) -> None:
    # A topic's partitions, and the MiB that each gets. It grows in steps, so its older partitions are the larger ones.
    topics = {"orders": (12, 4), "clicks": (8, 8), "audit": (4, 1)}
    # Leaders move while the topics are filled. In a cluster that has run for a while, their backoff is over.
    with running(options, REPLICAS, *EAGER_BALANCING, "balance.backoff.ms=3000") as cluster:
        for topic, (partitions, mebibytes) in topics.items():
            for count in range(partitions // 4, partitions + 1, partitions // 4):
                if count == partitions // 4:
                    cluster.corelog.create_topic(topic, count, REPLICAS)
                else:
                    cluster.corelog("topic", "add-partitions", topic, f"--count={count}")
                cluster.fill(topic, count * mebibytes)
        cluster.wait_until_at_rest()
        # The new broker must get a quarter of each topic's replicas, each of another partition.
        sizes = [partition_sizes(cluster, topic) for topic in topics]
        fewest = sum(sum(it[: len(it) * REPLICAS // (REPLICAS + 1)]) for it in sizes)
        before = cluster.total("replication_received_bytes_total")
        added = cluster.add_broker()
        until("it has replicas", lambda: any(added in it.replicas for it in cluster.partitions()), STEP_S)
        cluster.wait_until_at_rest()
        copied = cluster.total("replication_received_bytes_total") - before
        counts = [sum(broker in it.replicas for it in cluster.partitions()) for broker in cluster.ids]
    row = [", ".join(map(str, counts)), f"{fewest / 1e6:.0f}", f"{copied / 1e6:.0f}", f"{copied / fewest:.2f}"]
    table(["replicas of the four brokers", "fewest needed, MB", "copied, MB", "ratio"], [row])


def busiest(cluster: Brokers, metrics: Sequence[str], seconds: float) -> list[float]:
    """For each counter, the largest rate of a shard against the mean of all."""

    def counters() -> list[list[float]]:
        return [[it for broker in cluster.ids for it in scrape(cluster.http[broker], name).values()] for name in metrics]

    before = counters()
    time.sleep(seconds)
    grown = ([b - a for a, b in zip(*pair, strict=True)] for pair in zip(before, counters(), strict=True))
    return [max(it) / statistics.mean(it) for it in grown]


def cores(options: argparse.Namespace) -> None:
    # The rates fall as in Zipf's law. The busiest partition has a little less than a core's fair share.
    rates = [2000 // rank for rank in range(4, 4 + 3 * REPLICAS * SHARDS)]
    metrics, results = ("produce_bytes_total", "shard_cpu_seconds_total"), []
    for seed in range(options.rounds):
        with running(options, REPLICAS, *EAGER_BALANCING, "auto.balance.enable=false") as cluster, ExitStack() as loads:
            for number, rate in enumerate(random.Random(seed).sample(rates, len(rates))):
                topic = f"topic-{number}"
                cluster.corelog.create_topic(topic, 1, REPLICAS)
                load = {"kind": "commit-latency", "rate": rate, "duration": 2 * STEP_S, "linger-ms": 20}
                file = cluster.folder / f"{topic}.toml"
                command = workloads.command(options.binaries, cluster.servers(), file, load, "--topic", topic)
                loads.enter_context(Process(command, file.with_suffix(".log")))
            cluster.wait_for_records(len(rates))
            unbalanced = busiest(cluster, metrics, AT_REST_S)
            cluster.corelog("config", "set", "--cluster", "auto.balance.enable=true")
            cluster.wait_until_at_rest()
            results.append([unbalanced, busiest(cluster, metrics, AT_REST_S)])
    by_state = zip(("as created", "balanced"), zip(*results, strict=True), strict=True)
    rows = [[state, *(spread(it, "{:.2f}") for it in zip(*runs, strict=True))] for state, runs in by_state]
    table(["busiest core against the mean", "bytes from producers", "CPU time"], rows)


PARTS = {part.__name__: part for part in (copy, idle, scrub, join, cores)}


def main() -> None:
    parser = command_line(__doc__)
    add = parser.add_argument
    add("--only", action="append", choices=PARTS, help="may be repeated")
    add("--seconds", type=float, default=30, help="of the copy without a throttle; other loads take a part of that")
    add("--copied", type=int, default=4096, help="MiB of the partition that is copied")
    add("--throttle", type=int, nargs="*", default=[50, 100, 200], help="the throttles to compare with, in MB/s")
    add("--durability", nargs="+", default=["sync", "written"], help="of the producers beside the copy")
    add("--rounds", type=int, default=3, help="of `idle`, `scrub` and `cores`")
    add("--before", type=Path, help="another build's corelog-broker")
    add("--folder", type=Path, help="on the disk to be measured; default: the system's temporary folder")
    options = parser.parse_args()
    for name in options.only or PARTS:
        print(f"## {name}\n", flush=True)
        PARTS[name](options)


if __name__ == "__main__":
    run_main(main)
