#!/usr/bin/env python3
"""Measures the memory of `corelog mirror run` with 10,000 partitions, and fails above 128 MiB.

It copies a backlog and eight groups between two Corelog brokers, idles, and sees all topics promoted.
It needs Python's confluent-kafka.
"""

import json
import time
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from launcher import ANY_PORT, Failed, Process, run_main
from markdown_tables import table
from rig.cluster import Corelog
from rig.script import command_line

PARTITIONS, GROUPS, RECORDS, RECORD_BYTES, LIMIT_MIB = 10_000, 8, 5, 10_000, 128
IDLE_SECONDS, TIMEOUT = 30, 600


def fill(source: Corelog, topics: int) -> None:
    names, width = [f"company.department.events-{it}" for it in range(topics)], PARTITIONS // topics
    for first in range(0, topics, 500):
        source.corelog("topic", "create", *names[first : first + 500], f"--partitions={width}", timeout=TIMEOUT)
    settings: dict[str, str | int] = {"bootstrap.servers": source.bootstrap(), "log_level": 0}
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


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("--topics", type=int, default=100, choices=[1, 10, 100, 1000, 10_000])
    parser.add_argument("--folder", type=Path, help="for the brokers' data")
    arguments = parser.parse_args()
    topics = arguments.topics
    broker = partial(Corelog, arguments.folder, 1, arguments.binaries, cores="1", is_temporary=True)
    with broker() as source, broker() as target:
        fill(source, topics)
        options = [f"--source={source.bootstrap()}", "--format=json"]
        command = [*target.corelog.command, "mirror", "run", *options, f"--http-listen={ANY_PORT}"]
        with Process(command, target.folder / "copier.log") as copier:
            copier.wait_for_log(f'"copying":{topics},.*"lag":0,', TIMEOUT)
            cpu = copier.cpu_seconds()
            time.sleep(IDLE_SECONDS)
            idle = (copier.cpu_seconds() - cpu) / IDLE_SECONDS
            promoted = target.corelog("mirror", "promote", "--all", f"--timeout={TIMEOUT}s", *options, timeout=TIMEOUT)
            copier.wait_for_log('(?s)"copying":[1-9].*"copying":0,', TIMEOUT)
            peak = copier.memory("VmHWM") >> 20
    row = [str(len(json.loads(promoted))), str(peak), f"{100 * idle:.0f} %"]
    table(["topics", "peak memory, MiB", "CPU while idle"], [row])
    if peak > LIMIT_MIB:
        raise Failed(f"the copier took more than {LIMIT_MIB} MiB")


if __name__ == "__main__":
    run_main(main, OSError, KafkaException)
