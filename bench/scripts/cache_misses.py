#!/usr/bin/env python3
"""Counts a broker's first-level data cache misses for a partition's batch.

Each produce has a batch for each of 100 partitions, at durability `sync`, and wakes a consumer's
fetch session. Valgrind simulates a cache of 32 KiB with 8 ways, so the machine's load hardly
matters. It sees all threads, but neither the kernel nor prefetches.
"""

import argparse
import re
import shutil
import struct
import tempfile
from contextlib import closing
from pathlib import Path

from launcher import Failed, StandaloneBroker, run, run_main, until
from rig.wire import CREATE_TOPICS, FETCH, PRODUCE, Connection, record_batch

PARTITIONS = 100
# The records of a batch, the bytes of a value, and the requests before and during the count. The
# second load runs long enough to include the writes to the segments.
LOADS = (1, 100, 30, 40), (2, 1000, 520, 260)
# An array of one topic, up to the number of its partitions.
TOPIC = struct.pack(">ih5si", 1, 5, b"keyed", PARTITIONS)
TIMEOUT = 120
VALGRIND = (
    "valgrind --quiet --tool=callgrind --fair-sched=yes --instr-atstart=no --cache-sim=yes "
    "--D1=32768,8,64 --I1=32768,8,64 --LL=1048576,16,64"
)


class Clients:
    """A producer, and a consumer that reads each produce before the next is sent."""

    def __init__(self, address: str) -> None:
        self.producer, self.consumer = Connection(address, TIMEOUT), Connection(address, TIMEOUT)
        self.offsets, self.session, self.epoch = [0] * PARTITIONS, 0, 0
        self.producer.call(CREATE_TOPICS, 4, TOPIC + struct.pack(">hiiib", 1, 0, 0, 1000 * TIMEOUT, 0))
        until("all partitions have a leader", self.can_fetch)

    def can_fetch(self) -> bool:
        self.send_fetch(0)
        return self.receive_fetch()

    def send_fetch(self, min_bytes: int) -> None:
        head = struct.pack(">iiiibii", -1, 30_000, min_bytes, 50 << 20, 0, self.session, self.epoch)
        positions = (
            struct.pack(">iiqqi", index, -1, offset, -1, 1 << 20)
            for index, offset in enumerate(self.offsets)
        )
        self.consumer.send(FETCH, 11, head + TOPIC + b"".join(positions) + bytes(6))

    def receive_fetch(self) -> bool:
        """Moves the positions, and returns whether there was no error."""
        response = self.consumer.receive().read()
        errors, self.session = struct.unpack_from(">4xhi", response)
        self.epoch += 1
        at, partition = 10 + len(TOPIC), struct.Struct(">ihq24xi")
        while at < len(response):
            index, error, high_watermark, length = partition.unpack_from(response, at)
            at += partition.size + length
            errors |= error
            if length:
                self.offsets[index] = high_watermark
        return not errors

    def exchange(self, records: int, value_bytes: int, requests: int) -> None:
        batch = record_batch([(None, bytes(value_bytes))] * records, timestamp=-1)
        batches = (struct.pack(">ii", index, len(batch)) + batch for index in range(PARTITIONS))
        produce = struct.pack(">hhi", -1, -1, 30_000) + TOPIC + b"".join(batches)
        for _ in range(requests):
            expected = [offset + records for offset in self.offsets]
            self.send_fetch(1)
            results = self.producer.call(PRODUCE, 7, produce).read()[len(TOPIC) : -4]
            if error := max((code for (code,) in struct.iter_unpack(">4xh24x", results)), key=abs):
                raise Failed(f"a produce has failed with error {error}")
            while self.receive_fetch() and self.offsets != expected:
                self.send_fetch(1)
            if self.offsets != expected:
                raise Failed("a fetch has failed")

    def close(self) -> None:
        self.producer.close()
        self.consumer.close()


def totals(profile: Path) -> dict[str, int]:
    lines = {
        line.split()[0]: line.split()[1:]
        for line in profile.read_text().splitlines()
        if line.strip()
    }
    return dict(zip(lines["events:"], map(int, lines["totals:"]), strict=False))


def count(binary: Path, folder: Path) -> None:
    """Prints a row for each load, and leaves its profile in `folder`."""
    command = [*VALGRIND.split(), f"--callgrind-out-file={folder}/callgrind.out", str(binary)]
    command += [f"--data-dir={folder}/data", "--cores=1", "--set=journal.file.bytes=16MiB"]
    with (
        StandaloneBroker(command, folder / "log") as broker,
        closing(Clients(broker.addresses["kafka"])) as clients,
    ):
        vgdb = "vgdb", f"--pid={broker.pid}"
        for number, (records, value_bytes, before, requests) in enumerate(LOADS, 1):
            clients.exchange(records, value_bytes, before)
            run([*vgdb, "instrumentation", "on"], TIMEOUT)
            clients.exchange(records, value_bytes, 3)
            run([*vgdb, "zero"], TIMEOUT)
            clients.exchange(records, value_bytes, requests)
            run([*vgdb, "dump"], TIMEOUT)
            run([*vgdb, "instrumentation", "off"], TIMEOUT)
            found, batches = totals(folder / f"callgrind.out.{number}"), requests * PARTITIONS
            misses, instructions = (found["D1mr"] + found["D1mw"]) / batches, found["Ir"] / batches
            load = f"{records} x {value_bytes} bytes"
            print(f"| {binary} | {load} | {misses:.0f} | {instructions:.0f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("brokers", nargs="+", type=Path, help="release builds of corelog-broker")
    parser.add_argument("--profiles", type=Path, help="a folder for callgrind's profiles")
    arguments = parser.parse_args()
    version = run(["valgrind", "--version"], TIMEOUT).strip()
    # In older versions, a thread that waits in io_uring_enter blocks all others.
    if [int(it) for it in re.findall(r"\d+", version)] < [3, 23]:
        raise Failed(f"{version} cannot run a broker: install 3.23 or later")
    print("| broker | batch | misses | instructions |\n|---|---|---|---|")
    for number, binary in enumerate(arguments.brokers, 1):
        with tempfile.TemporaryDirectory() as folder:
            count(binary, Path(folder))
            if arguments.profiles:
                arguments.profiles.mkdir(parents=True, exist_ok=True)
                for profile in Path(folder).glob("callgrind.out.*"):
                    shutil.copy(profile, arguments.profiles / f"{number}.{profile.name}")


if __name__ == "__main__":
    run_main(main, OSError, struct.error)
