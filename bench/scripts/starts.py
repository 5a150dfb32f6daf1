#!/usr/bin/env python3
"""Measures how long topics take to create, and a broker to start and to stop, with many partitions.

    cargo build --release
    bench/scripts/starts.py [--binaries target/release] [--folder DIR] [--partitions 100,1000,10000] [--rounds 1]

Each round begins with an empty data folder inside DIR, which decides what disk is measured, and takes it
away at its end. A topic is created, records go to all of its partitions, and the broker is killed and
started, stopped and started. A start ends when the broker says where it listens. Prints a line of a table
for each number of partitions: medians, in seconds. Needs Python alone.
"""

import statistics
import tempfile
import time
from pathlib import Path

from launcher import Command, StandaloneBroker, run_main
from rig.cli import Cli
from rig.script import command_line

STEPS = ["create", "start after kill -9", "stop", "start after a stop", "idle stop"]
# Average records per partition. They are keyed, so that almost every partition gets some.
RECORDS = 10
# For a start with many partitions on a slow disk.
TIMEOUT_SECONDS = 3600


def start(binaries: Path, folder: Path) -> StandaloneBroker:
    command: Command = [binaries / "corelog-broker", "--data-dir", folder / "data"]
    return StandaloneBroker(command, folder / "log", timeout=TIMEOUT_SECONDS)


def stop(broker: StandaloneBroker) -> float:
    begun = time.monotonic()
    broker.terminate()
    # A wait with a timeout polls, which would add to the time.
    broker.wait()
    return time.monotonic() - begun


def create(binaries: Path, broker: StandaloneBroker, partitions: int) -> float:
    begun, corelog = time.monotonic(), Cli(binaries / "corelog", broker.addresses["native"])
    # The command may time out. A retry waits for the same topic creation.
    while corelog.attempt("topic", "create", "many", f"--partitions={partitions}", "--if-not-exists").returncode:
        broker.expect_running()
    return time.monotonic() - begun


def fill(binaries: Path, broker: StandaloneBroker, partitions: int) -> None:
    lines = "".join(f"key {number}:some value, {number}\n" for number in range(RECORDS * partitions))
    corelog = Cli(binaries / "corelog", broker.addresses["native"])
    corelog("produce", "many", "--quiet", "--key-separator", ":", stdin=lines, timeout=TIMEOUT_SECONDS)


def measure(binaries: Path, folder: Path, partitions: int) -> list[float]:
    with start(binaries, folder) as broker:
        took = [create(binaries, broker, partitions)]
        fill(binaries, broker, partitions)
        broker.kill()
    with start(binaries, folder) as broker:
        fill(binaries, broker, partitions)
        took += [broker.startup_seconds, stop(broker)]
    with start(binaries, folder) as broker:
        took += [broker.startup_seconds, stop(broker)]
    return took


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("--folder", type=Path)
    arguments.add_argument("--partitions", default="100,1000,10000")
    arguments.add_argument("--rounds", type=int, default=1)
    chosen = arguments.parse_args()
    print("| partitions |", " | ".join(STEPS), "|")
    print("|" + "---|" * (len(STEPS) + 1))
    for partitions in map(int, chosen.partitions.split(",")):
        rounds = []
        for _ in range(chosen.rounds):
            with tempfile.TemporaryDirectory(prefix="corelog-starts-", dir=chosen.folder) as folder:
                rounds.append(measure(chosen.binaries, Path(folder), partitions))
        medians = [f"{statistics.median(step):.1f}" for step in zip(*rounds)]
        print(f"| {partitions:,} |", " | ".join(medians), "|", flush=True)


if __name__ == "__main__":
    run_main(main)
