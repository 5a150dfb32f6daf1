#!/usr/bin/env python3
"""Checks that a request which arrives at its partition's shard writes to no memory that shards share.

usage: broker/tests/shared_writes.py BINARIES

Two brokers run with a breakpoint on each atomic instruction (shared_writes.c). Each shard in turn gets
requests, in two rounds. A cache line is shared if shards write to it alternately. One instruction may
write to such a line as often as a shard makes its periodic reports, but not for each request.

If the disk scheduler finds a limit of the disk, shards take turns through shared memory by design.
The check then starts again with new brokers. Their data is in TMPDIR, so a tmpfs avoids most limits.

Exits with 3 without gcc, objdump or x86-64, if requests are too slow to tell them from reports, or if
the disk is at a limit each time.
"""

import os
import platform
import re
import shutil
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple, NoReturn

from launcher import START, Failed, run, run_main, until
from rig.local_cluster import LocalCluster
from rig.wire import FETCH, Connection, metadata, one_partition, record_batch

BROKERS, SHARDS, PARTITIONS = 2, 3, 12
WARM_UP, REQUESTS = 20, 150
# Shards report to the disk scheduler every 20 ms, and when its window of 200 ms ends.
REPORTS_PER_SECOND, SPARE_REPORTS = 55, 5
CACHE_LINE = 64
# A line that two shards write to in both rounds changes its writer this often. The allocator also gives
# one shard the memory that another has freed, which is a single change.
SHARED_CHANGES = 3
ATTEMPTS = 3
# The scheduler logs every plan. Metrics would miss a limit that lasts only a second.
LOG_FILTER = "info,corelog_log::resources::disk_scheduler=trace"
PLAN, UNLIMITED = re.compile(r"iops=\S+ gathers=\w+"), "iops=inf gathers=false"
# The mangled names of the scheduler, and of the journal's commits, into which parts of it are inlined.
TAKES_TURNS = re.compile(r"corelog_log_scheduler|RateLimiter|corelog_log\d+journal")
HIT = struct.Struct("3q")

# In the order of `gregs`, each with the names of its lowest 8, 4, 2 and 1 bytes.
NAMES = [
    *((f"r{it}", f"r{it}d", f"r{it}w", f"r{it}b") for it in range(8, 16)),
    *((f"r{it}", f"e{it}", it, f"{it}l") for it in ("di", "si", "bp")),
    *((f"r{it}x", f"e{it}x", f"{it}x", f"{it}l") for it in "bdac"),
    ("rsp",),
    ("rip",),
]
REGISTERS = {name: (index, 8 >> part) for index, names in enumerate(NAMES) for part, name in enumerate(names)}
INSTRUCTION = re.compile(
    r" *(?P<position>\w+):\t(?P<code>[^\t]+)\t(?:lock \w+ +(?:\S+,)?|xchg +%(?P<operand>\w+),)"
    r"(?P<displacement>-?0x\w+)?\((?:%(?P<base>\w+))?(?:,%(?P<index>\w+),(?P<scale>\d))?\)"
)


def skip(why: str) -> NoReturn:
    print(f"skipped: {why}", file=sys.stderr)
    sys.exit(3)


def build_library(broker: Path, folder: Path) -> list[str]:
    """Writes `breakpoints.so` to the folder. Returns the function that each breakpoint is in."""
    disassemble = 'objdump --disassemble --wide --section=.text "$0" | grep -E ">:$|\t(lock|xchg) "'
    listing = subprocess.check_output(["sh", "-c", disassemble, broker], text=True, env=os.environ | {"LC_ALL": "C"})
    function, functions, sites = "", [], []
    for line in listing.splitlines():
        if line.endswith(">:"):
            function = line.partition("<")[2].removesuffix(">:")
        elif found := INSTRUCTION.match(line):
            base, index, operand = (REGISTERS[it] if it else (-1, 0) for it in found.group("base", "index", "operand"))
            address = found["displacement"] or 0, base[0], index[0], found["scale"] or 0
            fields = f"0x{found['position']}", len(found["code"].split()), *address, *operand
            sites.append(f"{{{', '.join(map(str, fields))}}},\n")
            functions.append(function)
    if not sites:
        raise Failed(f"objdump finds no atomic instruction in {broker}")
    (folder / "sites.h").write_text(f"static const struct site sites[] = {{\n{''.join(sites)}}};\n")
    names = f'-DHITS="{folder}/hits"', f'-DPROGRAM="{broker}"'
    source = Path(__file__).with_suffix(".c")
    gcc = "gcc", "-std=c23", "-O1", "-shared", "-fPIC"
    run([*gcc, *names, "-I", folder, source, "-o", folder / "breakpoints.so"], START)
    return functions


class Client(Connection):
    """For one partition."""

    def __init__(self, address: str, topic: str, partition: int) -> None:
        super().__init__(address)
        self.topic, self.partition, self.last_offset = topic, partition, 0

    def append(self, batch: bytes) -> None:
        error, self.last_offset = self.produce(self.topic, self.partition, batch)
        if error:
            raise Failed(f"a produce to {self.topic} has failed with error {error}")

    def fetch_last_batch(self) -> None:
        limits, partition = struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0), one_partition(self.topic, self.partition)
        response = self.call(FETCH, 4, limits + partition + struct.pack(">qi", self.last_offset, 1 << 20))
        error, length = response.take(f"4x{len(partition)}xh20xi")
        if error or not length:
            raise Failed(f"a fetch from {self.topic} has returned error {error} and {length} bytes")


# A broker, and a cache line of its memory.
type Line = tuple[int, int]


class Write(NamedTuple):
    broker: int
    shard: int
    site: int
    address: int

    def line(self) -> Line:
        return self.broker, self.address // CACHE_LINE


class Breakpoints:
    def __init__(self, hits: Path, functions: list[str], cluster: LocalCluster) -> None:
        self.hits, self.functions = hits, functions
        # A shard's threads for blocking calls have its name and its core.
        self.shards = {
            int(thread.name): (broker["id"], int(name[1]))
            for broker in cluster.description["brokers"]
            for thread in Path(f"/proc/{broker['pid']}/task").iterdir()
            if (name := re.fullmatch(r"shard-(\d+)\n", (thread / "comm").read_text()))
        }

    def during(self, request: Callable[[Client], None], client: Client, count: int) -> tuple[list[Write], float]:
        """The shards' atomic writes beside the requests, in order, and the reports that fit into their time."""
        began = time.monotonic()
        os.truncate(self.hits, 0)
        for _ in range(count):
            request(client)
        noted = self.hits.read_bytes()
        reports = (time.monotonic() - began) * REPORTS_PER_SECOND + SPARE_REPORTS
        hits = HIT.iter_unpack(noted[: len(noted) - len(noted) % HIT.size])
        return [Write(*self.shards[thread], site, address) for thread, site, address in hits if thread in self.shards], reports

    def check(self, what: str, request: Callable[[Client], None], clients: list[Client]) -> set[str]:
        """Returns the functions that write to shared memory for requests."""
        warm_ups, runs = ([self.during(request, it, count) for it in clients] for count in (WARM_UP, REQUESTS))
        if not all(writes for writes, _ in runs):
            raise Failed("no shard has hit a breakpoint: the broker must be linked dynamically")
        if min(reports for _, reports in runs) >= REQUESTS:
            skip(f"{what} takes as long as the time between two reports")
        changes, last_writers = Counter[Line](), dict[Line, int]()
        for write in (it for writes, _ in warm_ups + runs for it in writes):
            changes[write.line()] += last_writers.get(write.line(), write.shard) != write.shard
            last_writers[write.line()] = write.shard
        shared = Counter[str]()
        for writes, reports in runs:
            for write, count in Counter(writes).items():
                if count > reports and changes[write.line()] >= SHARED_CHANGES:
                    shared[self.functions[write.site]] += count
        requests = REQUESTS * len(runs)
        print(f"{what}: {shared.total() / requests:.1f} writes to shared memory")
        for function, count in shared.most_common():
            print(f"    {count / requests:.1f} in {run(['c++filt', function], START).strip()}")
        return set(shared)


def connect(stack: ExitStack, cluster: LocalCluster, replicas: int) -> list[Client]:
    """Creates a topic, and connects to each shard."""
    topic = f"replicas-{replicas}"
    cluster.corelog.create_topic(topic, PARTITIONS, replicas)

    def on_all_shards() -> dict[str, int] | None:
        """The address of each shard, and a partition that it leads."""
        nodes, partitions = metadata(cluster.description["brokers"][0]["kafka"])
        in_sync = (it for it in partitions if it.topic == topic and len(it.in_sync) == replicas)
        leaders = {nodes[it.leader]: it.number for it in in_sync if it.leader in nodes}
        return leaders if len(leaders) == BROKERS * SHARDS else None

    leaders = until(f"each shard leads a partition of {topic}", on_all_shards)
    return [stack.enter_context(Client(address, topic, partition)) for address, partition in leaders.items()]


def has_taken_turns(cluster: LocalCluster) -> bool:
    plans = {it for broker in cluster.description["brokers"] for it in PLAN.findall(Path(broker["log"]).read_text())}
    if not plans:
        raise Failed(f"no broker has logged a plan of its disk scheduler: compare `{PLAN.pattern}` with the log")
    return plans != {UNLIMITED}


def attempt(corelog: Path, broker: Path, folder: Path, functions: list[str]) -> tuple[set[str], bool]:
    """The functions that write to shared memory for requests, and whether the disk was at a limit."""
    small, large = (record_batch([(b"", bytes(it))]) for it in (1000, 100_000))
    with ExitStack() as stack:
        data = stack.enter_context(tempfile.TemporaryDirectory())
        flags = [f"--brokers={BROKERS}", f"--cores={SHARDS}", f"--data-dir={data}/cluster", f"--program={broker}"]
        flags += ["--set=kafka.shard.listeners=true", "--set=journal.file.bytes=4MiB"]
        env = os.environ | {"LD_PRELOAD": f"{folder}/breakpoints.so", "RUST_LOG": LOG_FILTER}
        cluster = stack.enter_context(LocalCluster(corelog, flags, Path(data, "log"), env))
        breakpoints = Breakpoints(folder / "hits", functions, cluster)
        alone, replicated = (connect(stack, cluster, it) for it in (1, BROKERS))
        writers = [
            breakpoints.check("a small produce", lambda it: it.append(small), alone),
            breakpoints.check("a fetch", Client.fetch_last_batch, alone),
            breakpoints.check("a produce that bypasses the journal", lambda it: it.append(large), alone),
            breakpoints.check("a produce with a follower's append", lambda it: it.append(small), replicated),
        ]
        return set[str]().union(*writers), has_taken_turns(cluster)


def main() -> None:
    if len(sys.argv) != 2:
        raise Failed(__doc__)
    if platform.machine() != "x86_64" or not all(map(shutil.which, ("gcc", "objdump"))):
        skip("this needs x86-64, gcc and objdump")
    corelog, broker = (Path(sys.argv[1], it).resolve() for it in ("corelog", "corelog-broker"))
    # TMPDIR may forbid executing the library.
    with tempfile.TemporaryDirectory(dir=".") as name:
        folder = Path(name).resolve()
        functions = build_library(broker, folder)
        (folder / "hits").touch()
        # The brokers inherit it, and shared_writes.c depends on it.
        os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
        for _ in range(ATTEMPTS):
            writers, was_limited = attempt(corelog, broker, folder, functions)
            if not writers:
                return
            if not (was_limited and all(map(TAKES_TURNS.search, writers))):
                raise Failed("requests write to memory that shards share: count on the shard, and report periodically")
            print("the disk was at a limit, so the shards had to take turns")
    skip(f"the disk was at a limit {ATTEMPTS} times: set TMPDIR to a tmpfs or an idle disk")


if __name__ == "__main__":
    run_main(main)
