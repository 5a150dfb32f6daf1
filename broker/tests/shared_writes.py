#!/usr/bin/env python3
"""Checks that a request which arrives at its partition's shard writes to no memory that shards share.

usage: broker/tests/shared_writes.py BINARIES

Two brokers run with a breakpoint on each atomic instruction (shared_writes.c). A cache line is shared
if several shards write to it. One instruction may write to such a line as often as a shard makes its
periodic reports, but not for each request.

Exits with 3 without gcc, objdump or x86-64, or if requests are too slow to tell the two apart.
"""

import os
import platform
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from launcher import START, Failed, LocalCluster, run, run_main, until

BROKERS, SHARDS, PARTITIONS = 2, 3, 12
WARM_UP, REQUESTS = 20, 150
# Shards report to the disk scheduler every 20 ms, and when its window of 200 ms ends.
REPORTS_PER_SECOND, SPARE_REPORTS = 55, 5
CACHE_LINE = 64
PRODUCE, FETCH, METADATA = 0, 1, 3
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
    run(["gcc", "-O1", "-shared", "-fPIC", *names, "-I", folder, source, "-o", folder / "breakpoints.so"], START)
    return functions


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def varint(number: int) -> bytes:
    groups = [2 * number >> shift & 0x7F for shift in range(0, (2 * number).bit_length() or 1, 7)]
    return bytes([*(it | 0x80 for it in groups[:-1]), groups[-1]])


def batch_of(size: int) -> bytes:
    """One record with an empty key, and a value of this size."""
    record, now = bytes(4) + varint(size) + bytes(size + 1), int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + varint(len(record)) + record
    crc = 0xFFFFFFFF
    for byte in checked:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc ^ 0xFFFFFFFF) + checked


class Connection(ExitStack):
    """For one partition. https://kafka.apache.org/protocol has the messages."""

    def __init__(self, port: int, topic: str, partition: int = 0) -> None:
        super().__init__()
        self.socket = self.enter_context(socket.create_connection(("127.0.0.1", port), START))
        self.responses = self.enter_context(self.socket.makefile("rb"))
        self.topic, self.last_offset = topic, 0
        self.partition = struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, partition)
        self.rest = b""

    def call(self, api: int, version: int, body: bytes) -> None:
        request = struct.pack(">hhih", api, version, 0, -1) + body
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        (length,) = struct.unpack(">i", self.responses.read(4))
        self.rest = self.responses.read(length)[4:]

    def take(self, layout: str) -> tuple[Any, ...]:
        """The next fields of the response."""
        fields = struct.Struct(f">{layout}")
        taken, self.rest = self.rest[: fields.size], self.rest[fields.size :]
        return fields.unpack(taken)

    def produce(self, batch: bytes) -> None:
        self.call(PRODUCE, 3, struct.pack(">hhi", -1, -1, 30_000) + self.partition + struct.pack(">i", len(batch)) + batch)
        error, self.last_offset = self.take(f"{len(self.partition)}xhq")
        if error:
            raise Failed(f"a produce to {self.topic} has failed with error {error}")

    def fetch_last_batch(self) -> None:
        limits = struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0)
        self.call(FETCH, 4, limits + self.partition + struct.pack(">qi", self.last_offset, 1 << 20))
        error, length = self.take(f"4x{len(self.partition)}xh20xi")
        if error or not length:
            raise Failed(f"a fetch from {self.topic} has returned error {error} and {length} bytes")

    def leaders(self) -> dict[int, int]:
        """The port of each shard that leads a partition of the topic, and one such partition."""
        self.call(METADATA, 0, struct.pack(">i", 1) + string(self.topic))
        ports, leaders = {}, {}
        for _ in range(*self.take("i")):
            node, host_length = self.take("ih")
            (ports[node],) = self.take(f"{host_length}xi")
        for _ in range(*self.take(f"6x{len(string(self.topic))}xi")):
            partition, leader, replicas = self.take("2xiii")
            (in_sync,) = self.take(f"{4 * replicas}xi")
            self.take(f"{4 * in_sync}x")
            if leader in ports and in_sync == replicas:
                leaders[ports[leader]] = partition
        return leaders


class Write(NamedTuple):
    broker: int
    thread: int
    site: int
    address: int

    def line(self) -> tuple[int, int]:
        return self.broker, self.address // CACHE_LINE


class Breakpoints:
    def __init__(self, hits: Path, functions: list[str], cluster: LocalCluster) -> None:
        self.hits, self.functions = hits, functions
        self.broker_of_shard = {
            int(thread.name): broker["id"]
            for broker in cluster.description["brokers"]
            for thread in Path(f"/proc/{broker['pid']}/task").iterdir()
            if re.fullmatch(r"shard-\d+\n", (thread / "comm").read_text())
        }

    def during(self, request: Callable[[Connection], None], connection: Connection) -> tuple[Counter[Write], float]:
        """The shards' atomic writes beside the requests, and the reports that fit into their time."""
        for _ in range(WARM_UP):
            request(connection)
        began = time.monotonic()
        os.truncate(self.hits, 0)
        for _ in range(REQUESTS):
            request(connection)
        noted, shards = self.hits.read_bytes(), self.broker_of_shard
        reports = (time.monotonic() - began) * REPORTS_PER_SECOND + SPARE_REPORTS
        hits = HIT.iter_unpack(noted[: len(noted) - len(noted) % HIT.size])
        return Counter(Write(shards[hit[0]], *hit) for hit in hits if hit[0] in shards), reports

    def check(self, what: str, request: Callable[[Connection], None], connections: list[Connection]) -> bool:
        runs = [self.during(request, it) for it in connections]
        if not all(writes for writes, _ in runs):
            raise Failed("no shard has hit a breakpoint: the broker must be linked dynamically")
        if min(reports for _, reports in runs) >= REQUESTS:
            skip(f"{what} takes as long as the time between two reports")
        writers = defaultdict(set)
        for write in (it for writes, _ in runs for it in writes):
            writers[write.line()].add(write.thread)
        shared = Counter[str]()
        for writes, reports in runs:
            for write, count in writes.items():
                if count > reports and len(writers[write.line()]) > 1:
                    shared[self.functions[write.site]] += count
        requests = REQUESTS * len(runs)
        print(f"{what}: {shared.total() / requests:.1f} writes to shared memory")
        for function, count in shared.most_common():
            print(f"    {count / requests:.1f} in {run(['c++filt', function], START).strip()}")
        return not shared


def connect(stack: ExitStack, corelog: Path, cluster: LocalCluster, replicas: int) -> list[Connection]:
    """Creates a topic, and connects to each shard."""
    topic, addresses = f"replicas-{replicas}", cluster.description["brokers"][0]
    sizes = f"--partitions={PARTITIONS}", f"--replication-factor={replicas}"
    run([corelog, "--brokers", addresses["native"], "topic", "create", topic, *sizes], START)
    with Connection(int(addresses["kafka"].rpartition(":")[2]), topic) as first:

        def on_all_shards() -> dict[int, int] | None:
            return leaders if len(leaders := first.leaders()) == BROKERS * SHARDS else None

        leaders = until(f"each shard leads a partition of {topic}", on_all_shards)
    return [stack.enter_context(Connection(port, topic, partition)) for port, partition in leaders.items()]


def main() -> None:
    if len(sys.argv) != 2:
        raise Failed(__doc__)
    if platform.machine() != "x86_64" or not all(map(shutil.which, ("gcc", "objdump"))):
        skip("this needs x86-64, gcc and objdump")
    corelog, broker = (Path(sys.argv[1], it).resolve() for it in ("corelog", "corelog-broker"))
    small, large = batch_of(1000), batch_of(100_000)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="."))).resolve()
        functions = build_library(broker, folder)
        (folder / "hits").touch()
        # The brokers inherit it, and shared_writes.c depends on it.
        os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
        flags = [f"--brokers={BROKERS}", f"--cores={SHARDS}", f"--data-dir={folder}/cluster", f"--program={broker}"]
        flags += ["--set=kafka.shard.listeners=true", "--set=journal.file.bytes=4MiB"]
        preload = os.environ | {"LD_PRELOAD": f"{folder}/breakpoints.so"}
        cluster = stack.enter_context(LocalCluster(corelog, flags, folder / "log", preload))
        breakpoints = Breakpoints(folder / "hits", functions, cluster)
        alone, replicated = (connect(stack, corelog, cluster, it) for it in (1, BROKERS))
        passed = [
            breakpoints.check("a small produce", lambda it: it.produce(small), alone),
            breakpoints.check("a fetch", Connection.fetch_last_batch, alone),
            breakpoints.check("a produce that bypasses the journal", lambda it: it.produce(large), alone),
            breakpoints.check("a produce with a follower's append", lambda it: it.produce(small), replicated),
        ]
    if not all(passed):
        raise Failed("requests write to memory that shards share: count on the shard, and report periodically")


if __name__ == "__main__":
    run_main(main)
