#!/usr/bin/env python3
"""Checks on Apache Kafka that corelog-bench measures what kafka-producer-perf-test measures.

    cargo build --release --package corelog-bench --features kafka-zstd
    bench/scripts/calibrate.py KAFKA_JARS [--delay-ms 30] [--keys random] [--compression zstd]

Both tools send random letters to 100 partitions with the same settings: with keys and without, near and 30 ms away,
with zstd and without. A fixed rate gives the median latency, and full speed the throughput and the stored bytes.
The check fails if our median or throughput is more than a fifth worse, or the stored bytes differ by more than a tenth.
It needs two idle cores, 10 GB and about ten minutes. The flags repeat single cases.
"""

import argparse
import json
import re
import statistics
import struct
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import product
from pathlib import Path
from subprocess import PIPE
from typing import BinaryIO, NamedTuple

import peers
from launcher import (
    START,
    Failed,
    Process,
    free_ports,
    run,
    run_main,
    until,
)
from markdown_tables import table
from peers import CLIENT_CORE
from rig import Json
from rig.proxy import Proxy
from rig.script import command_line
from rig.wire import LENGTH_ENDS_AT, LIST_OFFSETS, METADATA, array, ask, string

PARTITIONS, RECORD_BYTES, KEYS = 100, 1000, 10_000
KEY_DISTRIBUTIONS = ("none", "random")
# The defaults of corelog-bench for a workload file.
PRODUCER = ("acks=all", "batch.size=131072", "linger.ms=1")
# Records a second that no single producer reaches.
UNREACHABLE_RATE = 10_000_000
MOST_WORSE, MOST_BYTES_APART = 0.2, 0.1
# Kafka's tool prints its percentiles in whole milliseconds.
ROUNDING_MS = 0.5
DELETE_TOPICS = 20
JAVA_TOPIC = "perf-test"
JAVA_TOPIC_LIST = array([string(JAVA_TOPIC)])
# A partition in a ListOffsets response, of which only the error code is read.
LISTED_PARTITION = struct.Struct(">4xh16x")
# Of a batch's header: the length of what follows that field, and the number of records.
BATCH_HEADER = struct.Struct(">8xi45xi")


class Case(NamedTuple):
    keys: str
    compression: str

    def properties(self) -> list[str]:
        return [*PRODUCER, f"compression.type={self.compression}"]


class Figures(NamedTuple):
    median_ms: float
    records_per_s: float
    stored_bytes: float


class Tools(NamedTuple):
    """A running broker, and the two tools on it."""

    options: argparse.Namespace
    address: str
    folder: Path

    def with_our_tool(self, case: Case) -> Figures:
        median_ms = self.bench(case, self.options.rate)["aggregatedPublishLatency50pct"]
        rate = statistics.mean(self.bench(case, UNREACHABLE_RATE)["publishRate"])
        return Figures(median_ms, rate, self.stored_bytes())

    def bench(self, case: Case, rate: int) -> Json:
        options, workload, result = self.options, self.folder / "workload.yaml", self.folder / "result.json"
        keys = {
            "topics": 1,
            "partitionsPerTopic": PARTITIONS,
            "keyDistributor": "NO_KEY" if case.keys == "none" else "RANDOM_NANO",
            "messageSize": RECORD_BYTES,
            "producersPerTopic": 1,
            "producerRate": rate,
            "warmupDurationMinutes": options.warm_up / 60,
            "testDurationMinutes": options.seconds / 60,
            "sampleRateMillis": 1000,
        }
        workload.write_text(json.dumps(keys))
        command = ["taskset", "-c", CLIENT_CORE, options.binaries / "corelog-bench", f"--workload={workload}"]
        command += [f"--brokers=kafka://{self.address}", f"--openmessaging-output={result}"]
        command += [f"--producer-property={it}" for it in case.properties()]
        run(command, START + options.warm_up + options.seconds)
        figures: Json = json.loads(result.read_text())
        return figures

    def with_kafkas_tool(self, case: Case) -> Figures:
        rate, warm_up, seconds = self.options.rate, self.options.jvm_warm_up, self.options.seconds
        records = [f"--num-records={rate * (warm_up + seconds)}", f"--warmup-records={rate * warm_up}"]
        with self.perf_test(case, f"--throughput={rate}", *records) as tool:
            median_ms = next_number(tool, r"steady state .* (\d+) ms 50th")
        self.delete_java_topic()
        with self.perf_test(case, "--throughput=-1", f"--num-records={10**12}") as tool:
            rates = [next_number(tool, r"([\d.]+) records/sec") for _ in range(warm_up + seconds)]
        self.delete_java_topic()
        return Figures(median_ms, statistics.mean(rates[warm_up:]), self.stored_bytes())

    def perf_test(self, case: Case, *flags: str) -> Process:
        until("Kafka leads all partitions", self.create_java_topic, timeout=30, step=0.2)
        command = ["taskset", "-c", CLIENT_CORE, "java", "-Xmx512M", "-Duser.language=en"]
        command += ["-cp", f"{self.options.jars}/*", "org.apache.kafka.tools.ProducerPerformance", *flags]
        command += [f"--bootstrap-server={self.address}", f"--topic={JAVA_TOPIC}", "--reporting-interval=1000"]
        command += [f"--record-size={RECORD_BYTES}", f"--key-distribution={case.keys}"]
        command += [] if case.keys == "none" else [f"--record-key-range={KEYS}"]
        command += ["--command-property", *case.properties()]
        return Process(command, self.folder / "perf-test.log", name="kafka-producer-perf-test", stdout=PIPE)

    def create_java_topic(self) -> bool:
        """Returns whether it is ready. A producer hangs if Kafka refuses its first batch and takes the second."""
        ask(self.address, METADATA, 1, JAVA_TOPIC_LIST)
        request = struct.pack(">i", -1) + JAVA_TOPIC_LIST + struct.pack(">i", PARTITIONS)
        request += b"".join(struct.pack(">iq", partition, -1) for partition in range(PARTITIONS))
        listed = ask(self.address, LIST_OFFSETS, 1, request).read()[-PARTITIONS * LISTED_PARTITION.size :]
        return not any(error for (error,) in LISTED_PARTITION.iter_unpack(listed))

    def delete_java_topic(self) -> None:
        ask(self.address, DELETE_TOPICS, 1, JAVA_TOPIC_LIST + struct.pack(">i", 30_000))

    def stored_bytes(self) -> float:
        """The bytes for a record of the topic that was just deleted, whose files Kafka keeps for a moment."""

        def partitions() -> list[Path]:
            return list(self.folder.glob("logs/*-delete"))

        until("Kafka has marked one topic for deletion", lambda: len(partitions()) == PARTITIONS, timeout=20)
        with ExitStack() as stack:
            paths = [path for it in partitions() for path in it.glob("*.log")]
            segments = [stack.enter_context(path.open("rb", buffering=0)) for path in paths]
            found = [batch for it in segments for batch in batches(it)]
        return sum(size for size, _ in found) / sum(records for _, records in found)


def next_number(tool: Process, pattern: str) -> float:
    while not (found := re.search(pattern, tool.read_line())):
        pass
    return float(found[1])


def batches(segment: BinaryIO) -> Iterator[tuple[int, int]]:
    """The bytes and the records of each batch."""
    position = 0
    while len(header := segment.read(BATCH_HEADER.size)) == BATCH_HEADER.size:
        length, records = BATCH_HEADER.unpack(header)
        position = segment.seek(position + LENGTH_ENDS_AT + length)
        yield LENGTH_ENDS_AT + length, records


def compare(kafka: Tools, case: Case) -> list[str]:
    """The cells of a row. The last one is empty if the tools agree."""
    try:
        ours, theirs = kafka.with_our_tool(case), kafka.with_kafkas_tool(case)
    except Failed as why:
        until("Kafka has removed the partitions", lambda: not any(kafka.folder.glob("logs/corelog-bench-*")))
        return ["", "", "", str(why)]
    misses = {
        "median": ours.median_ms > (1 + MOST_WORSE) * (theirs.median_ms + ROUNDING_MS),
        "throughput": ours.records_per_s < (1 - MOST_WORSE) * theirs.records_per_s,
        "stored bytes": abs(ours.stored_bytes / theirs.stored_bytes - 1) > MOST_BYTES_APART,
    }
    cells = [f"{our:,.1f} against {their:,.0f}" for our, their in zip(ours, theirs, strict=True)]
    return [*cells, ", ".join(name for name, is_missed in misses.items() if is_missed)]


def on_kafka(options: argparse.Namespace) -> Iterator[list[str]]:
    """One broker serves all cases. It has a listener for each delay, which advertises the port of a proxy."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.folder))).resolve()
        delays = options.delay_ms or (0, 30)
        links = {it: stack.enter_context(closing(Proxy(delay_s=it / 1000))) for it in delays if it}
        controller, *free = (f"127.0.0.1:{it}" for it in free_ports(len(links) + 2))
        addresses = dict(zip([0, *links], free, strict=True))
        advertised = addresses | {delay_ms: link.address for delay_ms, link in links.items()}
        settings = [
            f"listeners={listeners(addresses)},CONTROLLER://{controller}",
            f"advertised.listeners={listeners(advertised)}",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT," + ",".join(f"DELAY{it}:PLAINTEXT" for it in addresses),
            "inter.broker.listener.name=DELAY0",
            f"controller.quorum.voters=1@{controller}",
            f"log.dirs={folder}/logs",
            f"num.partitions={PARTITIONS}",
            # The files of a deleted topic stay long enough to be opened, and go during the next warm-up.
            "log.segment.delete.delay.ms=2000",
        ]
        stack.enter_context(peers.kafka(options.jars, folder, *settings))
        for delay_ms, link in links.items():
            link.switch(addresses[delay_ms])
        for _ in range(options.kafka_warm_ups):
            print("warm-up:", Tools(options, addresses[0], folder).with_our_tool(Case("random", "none")), file=sys.stderr)
        for delay_ms, *case in product(delays, options.keys or KEY_DISTRIBUTIONS, options.compression or ("none", "zstd")):
            row = [str(delay_ms), *case, *compare(Tools(options, addresses[delay_ms], folder), Case(*case))]
            print(*row, sep="; ", file=sys.stderr)
            yield row


def listeners(addresses: dict[int, str]) -> str:
    return ",".join(f"DELAY{delay_ms}://{address}" for delay_ms, address in addresses.items())


def main() -> None:
    arguments = command_line(__doc__)
    add = arguments.add_argument
    add("jars", type=Path, help="the folder of Kafka's jars, 4.4 or later")
    add("--delay-ms", type=int, action="append", help="default: 0 and 30")
    add("--keys", choices=KEY_DISTRIBUTIONS, action="append", help="default: both")
    add("--compression", action="append", help="default: none and zstd")
    add("--rate", type=int, default=2000, help="records a second for the median")
    add("--seconds", type=int, default=5, help="measured of each load")
    add("--warm-up", type=int, default=3, help="seconds of each load of corelog-bench before that")
    add("--jvm-warm-up", type=int, default=10, help="the same for Kafka's tool")
    add("--kafka-warm-ups", type=int, default=2, help="pairs of loads that a new broker gets first")
    add("--folder", type=Path, help="for Kafka's data; default: the system's temporary folder")
    options = arguments.parse_args()
    rows = list(on_kafka(options))
    table(["delay, ms", "keys", "compression", "median, ms", "records/s", "stored bytes a record", "missed"], rows)
    if any(row[-1] for row in rows):
        sys.exit("corelog-bench does not measure what kafka-producer-perf-test measures")


if __name__ == "__main__":
    run_main(main, OSError)
