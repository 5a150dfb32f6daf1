#!/usr/bin/env python3
"""Measures tiered storage against its aims, with a store 30 ms away, and prints tables.

The rows:
  untiered  a broker without tiered topics, against the build of --before
  produce   producers at full speed beside uploads, on a broker of one shard
  latency   lone records' p99 beside uploads and 16 cold readers, and with the store down
  reader    one cold reader against four plain GETs
  first     the first cold record against one GET
  replica   a new replica of a partition that is 95 % remote, against one that is all local
  objects   start and failover with 100,000 objects, against none

The store is figures/distant_store.go, which says why it is not a real server. Sides take turns, and a row fails if the
counters of store and brokers show that it measured something else. Brokers have two shards unless the row says
otherwise. All rows take about 8 minutes, 7 GB of the disk of --folder and 5 GB of memory. Needs go, java and mvn.
"""

import argparse
import itertools
import os
import random
import shutil
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from figures import disks, distant_store
from figures.distant_store import UNREAD
from figures.raw_client import (
    EARLIEST_LOCAL,
    LATEST,
    Loads,
    Topic,
    batch_of,
    consumers,
    paced,
)
from figures.tiered_brokers import (
    BATCH_RECORDS,
    ELSEWHERE_NICE,
    MIB,
    TIERED,
    TieredBrokers,
    cores_without_first_shard,
    fill,
    once_accepted,
    running,
    wait_for_upload,
)
from launcher import START, Failed, Process, run_main, until
from markdown_tables import spread, table
from peers import CACHE, install_kafka
from rig import ROOT
from rig.script import command_line
from self_care import REPLICAS, STEP_S
from self_care_speed import (
    LONE_RECORDS,
    SHARDS,
    Copies,
    in_turn,
)

# Above this share of its disk a broker drops uploaded segments, and paces uploads less.
DISK_USE_MAX = 0.75
DISK_BYTES, IMAGE_BYTES = 7 * 10**9, 10 * 10**9
OBJECTS = 100_000


class Result(NamedTuple):
    what: str
    # Both by round.
    values: Sequence[float]
    references: Sequence[float]
    unit: str
    aim: float
    is_more_better: bool = False

    def cells(self) -> list[str]:
        ratio = statistics.median(self.values) / statistics.median(self.references)
        is_met = ratio >= self.aim if self.is_more_better else ratio <= self.aim
        figures = (f"{cell(it)} {self.unit}" for it in (self.values, self.references))
        aim = f"{'≥' if self.is_more_better else '≤'} {self.aim:g}"
        return [self.what, *figures, f"{ratio:.3f}", aim, "yes" if is_met else "no"]


def cell(values: Sequence[float]) -> str:
    return spread(values, "{:,.0f}" if statistics.median(values) >= 100 else "{:.2f}")


class Sides(defaultdict[str, list[Sequence[float]]]):
    """By side, the figures of each round."""

    def __init__(self) -> None:
        super().__init__(list)

    def column(self, side: str, number: int = 0) -> list[float]:
        return [it[number] for it in self[side]]

    def print(self, *head: str) -> None:
        table(head, [[side, *map(cell, zip(*runs, strict=True))] for side, runs in self.items()])


def check(holds: object, what: str) -> None:
    if not holds:
        raise Failed(f"the measurement is void, since it is not true that {what}")


def rates(seconds: float, *counters: Callable[[], float]) -> list[float]:
    """By how much each rises in a second."""
    before, began = [it() for it in counters], time.monotonic()
    time.sleep(seconds)
    return [(it() - first) / (time.monotonic() - began) for it, first in zip(counters, before, strict=True)]


def untiered(options: argparse.Namespace) -> Iterator[Result]:
    retention = "segment.bytes=64MiB", "retention.bytes=256MiB"
    loads = {"large batches at `sync`": (BATCH_RECORDS, "sync"), "single records at `written`": (1, "written")}
    sides, programs = Sides(), {"this build": options.binaries / "corelog-broker", "before": options.before}
    with ExitStack() as stack:
        builds = [(name, stack.enter_context(running(options, untiered=it))) for name, it in programs.items()]
        for load, (records, durability) in loads.items():
            batch = batch_of(records)
            for build, cluster in in_turn(builds, options.rounds + 1):
                topic = cluster.topic("load", 4, *retention, f"durability={durability}")
                with Loads(topic.produces(batch) for _ in range(SHARDS)) as producers:
                    time.sleep(options.seconds / 10)
                    rate, cpu = rates(options.seconds / 2, producers.total, cluster.cpu_seconds)
                sides[f"{load}, {build}"].append((rate / 1e6, cpu / rate * 1e9))
                cluster.delete(topic)
    sides.print("without tiered topics", "MB/s", "broker's CPU, s a GB")
    for load in loads:
        ours, theirs = (sides.column(f"{load}, {build}") for build in programs)
        yield Result(f"no tiered topics, against the build before: {load}", ours, theirs, "MB/s", 0.99, True)


def held(load: Iterator[int], uploaded: Callable[[], int], backlog_max: int, waits: list[float]) -> Iterator[int]:
    """A producer that waits while it is too far ahead of the uploads."""
    produced, allowed, before = 0, backlog_max, uploaded()
    for size in load:
        yield size
        produced += size
        while produced > allowed and produced > (allowed := uploaded() - before + backlog_max):
            began = time.monotonic()
            time.sleep(0.01)
            waits.append(time.monotonic() - began)
            yield 0


def produce(options: argparse.Namespace) -> Iterator[Result]:
    """Of two cores the broker's uploads share the spare one with the producer and the store."""
    # How far the producer may be ahead of the uploads. The larger limit only protects the disk.
    backlogs = {"no tiering": 0, "tiered": 4 << 30, "tiered, at most 768 MiB ahead of the uploads": 768 * MIB}
    plain, _, bounded = backlogs
    sides, batch = Sides(), batch_of(BATCH_RECORDS)
    with running(options, shards=1) as cluster:

        def uploaded() -> int:
            return cluster.store.counter("received_bytes")

        for side, backlog in in_turn([*backlogs.items()], options.rounds):
            configs = [*TIERED, f"local.retention.bytes={256 * MIB}"] if backlog else ["retention.bytes=256MiB"]
            topic, waits = cluster.topic(UNREAD, 4, "segment.bytes=64MiB", *configs), list[float]()
            load = held(topic.produces(batch), uploaded, backlog, waits) if backlog else topic.produces(batch)
            with Loads([load], cores_without_first_shard()) as producer:
                time.sleep(options.seconds / 3)
                # The bound holds from the first wait on, if there ever is one.
                deadline = time.monotonic() + options.seconds / 2
                while side == bounded and not waits and time.monotonic() < deadline:
                    time.sleep(0.05)
                waits.clear()
                rate, upload_rate, cpu = rates(options.seconds, producer.total, uploaded, cluster.cpu_seconds)
            check(bool(upload_rate > 1e6) == bool(backlog), "the tiered topic is uploaded, and no other")
            sides[side].append((rate / 1e6, upload_rate / 1e6, sum(waits), 100 * cpu))
            cluster.delete(topic)
        check(not cluster.total("remote_copy_errors_total"), "no upload failed")
    sides.print("one producer at `sync`", "produced, MB/s", "uploaded, MB/s", "waited, s", "broker's CPU, % of a core")
    # The lower of the two rates, so that a growing backlog counts for nothing.
    kept_up = [min(it[:2]) for it in sides[bounded]]
    yield Result("produce while uploads keep up, against no tiering", kept_up, sides.column(plain), "MB/s", 0.7, True)


def latency(options: argparse.Namespace) -> Iterator[Result]:
    """Another producer gives the uploads their work. It also runs without tiering, when nobody reads."""
    plain, busy, down = "no tiering", "uploads and 16 cold readers", "the same with the store down"
    readers, bytes_per_s, sides, rng = 16, 25e6, Sides(), random.Random(0)
    with running(options) as cluster:
        store, (cold, end) = cluster.store, cluster.cold_topic(readers, options.mebibytes * 2 // 3)
        for side in in_turn([plain, busy, down], options.rounds):
            configs = ["segment.bytes=8MiB", *(TIERED if side != plain else [])]
            lone, bulk = cluster.topic("lone", 1, *configs), cluster.topic(UNREAD, 2, *configs)
            batches = paced(bulk.produces(batch_of(BATCH_RECORDS)), bytes_per_s)
            with ExitStack() as stack:
                producer = stack.enter_context(Loads([batches]))
                if side != plain:
                    wait_for_upload(bulk)
                stack.enter_context(store.down() if side == down else nullcontext())
                starts = [rng.randrange(end) for _ in range(readers if side != plain else 0)]
                read_by_each = stack.enter_context(consumers(cold, starts, end, ELSEWHERE_NICE))
                before, began = (producer.total(), store.control("counters")), time.monotonic()
                report = cluster.measure({**LONE_RECORDS, "duration": options.seconds}, "--topic", lone.name)
                seconds, produced, reads = time.monotonic() - began, producer.total() - before[0], read_by_each()
                lag = cluster.total("remote_lag_seconds")
                names = "received_bytes", "sent_bytes", "refused"
                uploaded, downloaded, refused = (store.counter(it) - before[1].get(it, 0) for it in names)
            check(bool(refused) == (side == down), "the broker met the store down, and only when it should")
            check(side != busy or all(reads), "every cold reader got records")
            moved = (it / seconds / 1e6 for it in (produced, uploaded, sum(reads), downloaded))
            sides[side].append((report["latency"][0]["p99_us"] / 1000, *moved, lag))
            cluster.delete(lone, bulk)
    sides.print("lone records at `sync`", "p99, ms", "other producer, MB/s", "uploaded", "read", "downloaded", "lag, s")
    for side in sides:
        check(min(sides.column(side, 1)) > 0.9 * bytes_per_s / 1e6, f"the other producer kept its rate with {side}")
    written, stored, read, fetched = (sum(sides.column(busy, it)) for it in range(1, 5))
    # The rest is in open segments, or has been due for a moment.
    check(stored > written / 2 and statistics.median(sides.column(busy, 5)) < 2, "the uploads kept up")
    check(fetched > 0.9 * read, "the cold records came from the store")
    usual = sides.column(plain)
    yield Result(f"p99 of a lone record beside {busy}, against no tiering", sides.column(busy), usual, "ms", 2)
    yield Result(down, sides.column(down), usual, "ms", 1.1)


@contextmanager
def java_reader(options: argparse.Namespace) -> Iterator[Callable[[Topic, int], tuple[float, float]]]:
    """Yields a function that reads a topic up to an end, and returns the bytes and the seconds."""
    jars, _ = install_kafka(options.cache)
    source = ROOT / "bench/scripts/figures/TimedReader.java"
    command = ["java", "-Xms512M", "-Xmx512M", "-XX:+AlwaysPreTouch", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
    command += ["-cp", f"{jars}/*", str(source)]
    with Process(command, name="Java's consumer", stdin=PIPE, stdout=PIPE) as java:

        def read(topic: Topic, end: int) -> tuple[float, float]:
            java.write_line(f"{topic.address} {topic.name} {end} {options.seconds}")
            words = java.read_line(START + options.seconds).split()
            return int(words[0]) * len(batch_of(BATCH_RECORDS)) / BATCH_RECORDS, float(words[1])

        yield read


def reader(options: argparse.Namespace) -> Iterator[Result]:
    gets, java, local = "four GETs of whole objects", "Java's consumer", "Java's consumer, local records"
    sides = Sides()
    with java_reader(options) as read_by_java, running(options) as cluster:
        store, (cold, end) = cluster.store, cluster.cold_topic(1, options.mebibytes)
        warm = fill(cluster.topic("local", 1, "durability=written"), end // BATCH_RECORDS // 2)
        objects = store.objects(cold.name)
        # Not counted: the JVM compiles.
        read_by_java(warm, end // 2)
        cluster.settle()

        def timed(*loads: Iterator[int]) -> tuple[float, float]:
            began = time.monotonic()
            with Loads(loads) as it:
                time.sleep(options.seconds / 2)
                return it.total(), time.monotonic() - began

        reads: dict[str, Callable[[], tuple[float, float]]] = {
            gets: lambda: timed(*(store.gets(itertools.cycle(objects)) for _ in range(4))),
            java: lambda: read_by_java(cold, end),
            "bare fetches": lambda: timed(cold.fetches(0, 0, end)),
            local: lambda: read_by_java(warm, end // 2),
        }
        for side, read in in_turn([*reads.items()], options.rounds):
            before = store.counter("sent_bytes")
            size, seconds = read()
            downloaded = store.counter("sent_bytes") - before
            check(size and (side == local or downloaded > 0.9 * size), f"{side} got the records from the store")
            sides[side].append((size / seconds / 1e6, downloaded / size))
    sides.print("reader", "MB/s", "bytes from the store for a byte")
    yield Result("one cold reader, against four plain GETs", sides.column(java), sides.column(gets), "MB/s", 0.8, True)


def first_record_ms(topic: Topic, offset: int) -> float:
    began = time.monotonic()
    for size in topic.fetches(0, offset, offset + 1):
        if size:
            break
        check(time.monotonic() - began < START, f"offset {offset} of {topic.name} can be read")
    return 1000 * (time.monotonic() - began)


def first(options: argparse.Namespace) -> Iterator[Result]:
    fetched, got = [], []
    with running(options) as cluster:
        store, (cold, _) = cluster.store, cluster.cold_topic(1, options.mebibytes // 3)
        # Backwards and once each, so that nothing of an object is in the cache. The uploads have loaded the list.
        for it in reversed(store.objects(cold.name)):
            before = store.counter("sent_bytes")
            fetched.append(first_record_ms(cold, it.offsets()[len(it.offsets()) // 2]))
            check(store.counter("sent_bytes") - before > 0.9 * MIB, "the record came from the store")
            began = time.monotonic()
            sum(store.gets([it], MIB))
            got.append(1000 * (time.monotonic() - began))
    yield Result("first cold record, against one GET of 1 MiB", fetched, got, "ms", 3)


class TimedCopies(Copies):
    def __init__(self, cluster: TieredBrokers, topic: Topic) -> None:
        self.cluster, self.topic = cluster, topic.name
        self.source = self.target = self.partition().leader
        self.targets = itertools.cycle(it for it in cluster.ids if it != self.source)

    def once(self) -> tuple[float, float]:
        """The milliseconds from the command until the replica is in sync, and the MB that it copied."""
        before, began = self.cluster.total("replication_received_bytes_total"), time.monotonic()
        self.begin()
        until("the copy is complete", self.is_complete, STEP_S, 0.005)
        seconds = time.monotonic() - began
        copied = self.cluster.total("replication_received_bytes_total") - before
        self.end()
        return 1000 * seconds, copied / 1e6


def replica(options: argparse.Namespace) -> Iterator[Result]:
    size, sides = options.mebibytes * len(batch_of(BATCH_RECORDS)), Sides()
    with running(options, 2) as cluster:
        segments = f"segment.bytes={max(2 * MIB, size // 200)}"
        tiered = cluster.topic(UNREAD, 1, segments, *TIERED, f"local.retention.bytes={size // 20}")
        fill(tiered, options.mebibytes)
        until("93 % are remote", lambda: tiered.offset(EARLIEST_LOCAL) > 0.93 * tiered.offset(LATEST), STEP_S)
        local = fill(cluster.topic("local", 1, segments), options.mebibytes)
        cluster.settle()
        topics = [("95 % remote", tiered, 0.05), ("all local", local, 1)]
        for side, topic, share in in_turn(topics, options.rounds):
            ms, copied = TimedCopies(cluster, topic).once()
            check(share - 0.002 < copied * 1e6 / size < share + 0.02, f"the replica copied {share:.0%} of the log")
            sides[side].append((ms, copied))
    sides.print("new replica", "in sync after, ms", "copied, MB")
    remote, whole = (sides.column(side) for side, *_ in topics)
    yield Result("a new replica in sync with 95 % remote, against all local", remote, whole, "ms", 0.1)


def with_objects(cluster: TieredBrokers, keeps_them: bool) -> None:
    """Creates the topic `listed`. Its records expire, or each becomes an object of which only the last has bytes."""
    store, topic = cluster.store, cluster.topic("listed", 1, *TIERED, replicas=len(cluster.ids))
    cluster.move_to_store(fill(topic, OBJECTS // BATCH_RECORDS))
    uploaded = store.objects(topic.name)
    cluster.move_to_store(fill(topic, 1, 1))
    if keeps_them:
        added = [it.key_for(offset) for it in uploaded for offset in it.offsets()]
        store.control("replace", removed=[it.key for it in uploaded], added=added, size=32 * MIB)
        check(len(store.objects(topic.name)) == OBJECTS + 1, "the store has all objects")
    else:
        cluster.configure(topic, "retention.ms=1")
        until("the objects have expired", lambda: not store.objects(topic.name))
    cluster.configure(topic, "retention.ms=-1", "local.retention.ms=-2")


def acknowledged_ms(cluster: TieredBrokers, began: float) -> float:
    once_accepted(lambda: fill(cluster.at_leader("listed"), 1, 1))
    return 1000 * (time.monotonic() - began)


def start(cluster: TieredBrokers) -> float:
    """From the start of a single broker's process until it has acknowledged a record."""
    cluster.stop(1)
    with ThreadPoolExecutor(1) as pool:
        began, starting = time.monotonic(), pool.submit(cluster.start, 1)
        until("the process runs", lambda: cluster.processes or starting.done(), step=0.001)
        ms = acknowledged_ms(cluster, began)
        starting.result()
    return ms


def failover(cluster: TieredBrokers) -> float:
    """From the kill of a leader that is not the controller until its successor has acknowledged a record."""
    cluster.start_stopped()
    cluster.wait_until_in_sync()
    controller = cluster.controller()
    victim, other = (it for it in cluster.ids if it != controller)
    cluster.corelog("topic", "reassign", "listed", f"--replicas={victim},{other},{controller}", "--yes")

    def leads() -> bool:
        cluster.corelog("topic", "elect", "listed")
        return cluster.at_leader("listed").address == cluster.kafka[victim]

    until(f"broker {victim} leads", leads)
    acknowledged_ms(cluster, 0)
    began = time.monotonic()
    cluster.kill(victim)
    return acknowledged_ms(cluster, began)


def objects(options: argparse.Namespace) -> Iterator[Result]:
    for event, size, rounds in (start, 1, 5 * options.rounds), (failover, REPLICAS, 3 * options.rounds):
        sides = Sides()
        with running(options, size) as many, running(options, size) as none:
            with_objects(many, keeps_them=True)
            with_objects(none, keeps_them=False)
            for side, cluster in in_turn([("many", many), ("none", none)], rounds):
                # A listing that still runs would disturb the other side.
                with (none if cluster is many else many).store.down():
                    sides[side].append([event(cluster)])
            listed, ms = many.store.counter("listed_keys"), event(many)
            ms += first_record_ms(many.at_leader("listed"), OBJECTS)
            check(many.store.counter("listed_keys") - listed > OBJECTS, "the new leader listed all objects")
            check(len(many.store.objects("listed")) > OBJECTS, "all objects still count")
            check(not none.store.objects("listed"), "the other side has no object")
        print(f"The first cold record comes {ms / 1000:.1f} s after a {event.__name__}, once all is listed.\n")
        what = f"{event.__name__} with {OBJECTS:,} objects, against none"
        yield Result(what, sides.column("many"), sides.column("none"), "ms", 1.1)


ROWS = {row.__name__: row for row in (untiered, produce, latency, reader, first, replica, objects)}


def check_disk(folder: Path) -> None:
    """As for `df` and a broker, reserved blocks are neither used nor free."""
    disk = shutil.disk_usage(folder)
    if (missing := disk.used + DISK_BYTES - DISK_USE_MAX * (disk.used + disk.free)) > 0:
        remedy = f"free {missing / 1e9:.1f} GB, or use --loop"
        raise Failed(f"the run would fill the disk of {folder} beyond {DISK_USE_MAX:.0%}: {remedy}")


def main() -> None:
    parser = command_line(__doc__)
    add = parser.add_argument
    add("--only", action="append", choices=ROWS, help="may be repeated")
    add("--short", action="store_true", help="one brief round with little data, to check the script")
    add("--seconds", type=float, default=6, help="of a load; some take half of that")
    add("--rounds", type=int, default=3)
    add("--mebibytes", type=int, default=2560, help="of the partitions that are read and copied")
    add("--window", type=int, default=4, help="MiB of a request in a round trip, as Linux's TCP allows; 0 is no limit")
    add("--store-option", action="append", default=[], help="NAME=VALUE for the brokers; may be repeated")
    add("--before", type=Path, help="the corelog-broker of a build without tiered storage")
    add("--folder", type=Path, default=Path(tempfile.gettempdir()), help="on the disk to be measured")
    add("--loop", action="store_true", help="as root: use a new XFS in an image of 10 GB in --folder")
    add("--cache", type=Path, default=CACHE, help="where Kafka's jars are installed")
    options = parser.parse_args()
    rows = options.only or ROWS
    if "untiered" in rows and not options.before:
        parser.error("the row `untiered` needs --before")
    if options.short:
        options.seconds, options.rounds, options.mebibytes = 3, 1, 768
    for name in [it for it in os.environ if it.startswith("AWS_")]:
        del os.environ[name]
    results, failures = list[Result](), []
    try:
        disk = disks.loop_mounted("XFS", options.folder, IMAGE_BYTES) if options.loop else nullcontext(options.folder)
        with disk as options.folder, distant_store.built() as options.store:
            check_disk(options.folder)
            for name in rows:
                print(f"## {name}\n", flush=True)
                began = time.monotonic()
                try:
                    results.extend(ROWS[name](options))
                except Failed as why:
                    failures.append(f"{name}: {why}")
                print(f"{name} took {time.monotonic() - began:.0f} s", file=sys.stderr)
    except Failed as why:
        failures.append(str(why))
    finally:
        table(["", "measured", "against", "ratio of medians", "aim", "met"], [it.cells() for it in results])
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    run_main(main)
