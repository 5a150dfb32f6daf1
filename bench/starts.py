#!/usr/bin/env python3
"""Measures how long topics take to create, and a broker to start and to stop, with many partitions.

    cargo build --release
    bench/starts.py [--binaries target/release] [--folder DIR] [--partitions 100,1000,10000] [--rounds 1]

Each round begins with an empty data folder inside DIR, which decides what disk is measured, and takes it
away at its end. A topic is created, records go to all of its partitions, and the broker is killed and
started, stopped and started. A start ends when the broker says where it listens. Prints a line of a table
for each number of partitions: medians, in seconds. Needs Python alone.
"""

import argparse
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

STEPS = ["create", "start after kill -9", "stop", "start after a stop", "idle stop"]
# Average records per partition. They are keyed, so that almost every partition gets some.
RECORDS = 10


class Broker:
    """A broker that serves. `took` is how long it needed until then."""

    running = []

    def __init__(self, binaries, folder):
        begun = time.monotonic()
        ports = [f"--{name}=127.0.0.1:0" for name in ("listen", "kafka-listen", "http-listen")]
        self.process = subprocess.Popen(
            [binaries / "corelog-broker", "--data-dir", folder / "data", *ports],
            stdout=subprocess.PIPE,
            stderr=(folder / "log").open("a"),
            text=True,
        )
        self.running.append(self)
        line = self.process.stdout.readline()
        if not line:
            sys.exit(f"the broker did not start:\n{(folder / 'log').read_text()}")
        self.took = time.monotonic() - begun
        self.address = line.split()[1]

    def end(self, how):
        begun = time.monotonic()
        self.process.send_signal(how)
        self.process.wait()
        self.running.remove(self)
        return time.monotonic() - begun


def create(binaries, broker, partitions):
    begun = time.monotonic()
    command = [binaries / "corelog", "--brokers", broker.address, "topic", "create", "many"]
    command += ["--partitions", str(partitions), "--if-not-exists"]
    # The command may time out. A retry waits for the same topic creation.
    while subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).returncode:
        if broker.process.poll() is not None:
            sys.exit("the broker ended")
    return time.monotonic() - begun


def fill(binaries, broker, partitions):
    lines = "".join(f"key {number}:some value, {number}\n" for number in range(RECORDS * partitions))
    command = [binaries / "corelog", "--brokers", broker.address, "produce", "many", "--quiet"]
    filled = subprocess.run([*command, "--key-separator", ":"], input=lines, text=True, capture_output=True)
    if filled.returncode:
        sys.exit(filled.stderr)


def measure(binaries, folder, partitions):
    broker = Broker(binaries, folder)
    took = [create(binaries, broker, partitions)]
    fill(binaries, broker, partitions)
    broker.end(signal.SIGKILL)
    broker = Broker(binaries, folder)
    took.append(broker.took)
    fill(binaries, broker, partitions)
    took.append(broker.end(signal.SIGTERM))
    broker = Broker(binaries, folder)
    took.append(broker.took)
    took.append(broker.end(signal.SIGTERM))
    return took


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    target = Path(__file__).resolve().parent.parent / "target/release"
    arguments.add_argument("--binaries", type=Path, default=target)
    arguments.add_argument("--folder", type=Path)
    arguments.add_argument("--partitions", default="100,1000,10000")
    arguments.add_argument("--rounds", type=int, default=1)
    chosen = arguments.parse_args()
    print("| partitions |", " | ".join(STEPS), "|")
    print("|" + "---|" * (len(STEPS) + 1))
    for partitions in map(int, chosen.partitions.split(",")):
        rounds = []
        for _ in range(chosen.rounds):
            folder = Path(tempfile.mkdtemp(prefix="corelog-starts-", dir=chosen.folder))
            try:
                rounds.append(measure(chosen.binaries, folder, partitions))
            finally:
                for broker in Broker.running:
                    broker.process.kill()
                shutil.rmtree(folder)
        medians = [f"{statistics.median(step):.1f}" for step in zip(*rounds)]
        print(f"| {partitions:,} |", " | ".join(medians), "|", flush=True)


if __name__ == "__main__":
    main()
