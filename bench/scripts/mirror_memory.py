#!/usr/bin/env python3
# mypy: allow-untyped-calls
"""Measures the memory of `corelog mirror run` with 10,000 partitions, and fails above 128 MiB.

It copies a backlog and eight groups between two Corelog brokers, idles, and sees all topics promoted.
It needs Python's confluent-kafka.
"""

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path

import peers
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from launcher import ANY_PORT, Failed, Process, StandaloneBroker, end_by_signals, run
from markdown_tables import table

PARTITIONS, GROUPS, RECORDS, RECORD_BYTES, LIMIT_MIB = 10_000, 8, 5, 10_000, 128
IDLE_SECONDS, TIMEOUT = 30, 600


def fill(corelog: Path, source: StandaloneBroker, topics: int) -> None:
    names, width = [f"company.department.events-{it}" for it in range(topics)], PARTITIONS // topics
    for first in range(0, topics, 500):
        create = ["topic", "create", *names[first : first + 500], f"--partitions={width}"]
        run([corelog, *create, f"--brokers={source.addresses['native']}"], TIMEOUT)
    settings: dict[str, str | int] = {"bootstrap.servers": source.addresses["kafka"], "log_level": 0}
    offsets = [TopicPartition(name, index, RECORDS) for name in names for index in range(width)]
    for first in range(0, PARTITIONS, 500):
        producer = Producer(settings)
        for it in offsets[first : first + 500] * RECORDS:
            producer.produce(it.topic, bytes(RECORD_BYTES), partition=it.partition)
        if producer.flush(TIMEOUT):
            raise Failed("the source does not take the records")
    for group in range(GROUPS):
        with Consumer(settings | {"group.id": f"group-{group}"}) as consumer:
            for first in range(0, PARTITIONS, 500):
                consumer.commit(offsets=offsets[first : first + 500], asynchronous=False)


def main(binaries: Path, topics: int, folder: Path) -> None:
    def broker(name: str) -> StandaloneBroker:
        command = [f"{binaries}/corelog-broker", f"--data-dir={folder / name}", "--cores=1"]
        return StandaloneBroker(command, folder / f"{name}.log")

    corelog = binaries / "corelog"
    with broker("source") as source, broker("target") as target:
        fill(corelog, source, topics)
        options = [f"--source={source.addresses['kafka']}", f"--brokers={target.addresses['native']}", "--format=json"]
        with Process([corelog, "mirror", "run", *options, f"--http-listen={ANY_PORT}"], folder / "log") as copier:
            usage = peers.Broker("", copier)
            copier.wait_for_log(f'"copying":{topics},.*"lag":0,', TIMEOUT)
            cpu = usage.cpu_seconds()
            time.sleep(IDLE_SECONDS)
            idle = (usage.cpu_seconds() - cpu) / IDLE_SECONDS
            promoted = run([corelog, "mirror", "promote", "--all", f"--timeout={TIMEOUT}s", *options], TIMEOUT)
            copier.wait_for_log('(?s)"copying":[1-9].*"copying":0,', TIMEOUT)
            peak = usage.memory("VmHWM") >> 20
    row = [str(len(json.loads(promoted))), str(peak), f"{100 * idle:.0f} %"]
    table(["topics", "peak memory, MiB", "CPU while idle"], [row])
    if peak > LIMIT_MIB:
        raise Failed(f"the copier took more than {LIMIT_MIB} MiB")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--topics", type=int, default=100, choices=[1, 10, 100, 1000, 10_000])
    parser.add_argument("--folder", type=Path, help="for the brokers' data")
    parser.add_argument("--binaries", type=Path, default=peers.ROOT / "target/release")
    arguments = parser.parse_args()
    end_by_signals()
    try:
        with tempfile.TemporaryDirectory(dir=arguments.folder) as scratch:
            main(arguments.binaries, arguments.topics, Path(scratch))
    except (Failed, OSError, KafkaException) as why:
        sys.exit(str(why))
