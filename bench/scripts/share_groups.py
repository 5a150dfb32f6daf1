#!/usr/bin/env python3
"""Measures Java's share consumer on Kafka and on Corelog, each on one core with the client on another.

Each load is a new group that processes the backlog of one partition. The first round warms up the JVMs, and is not counted.
"""

import os
import tempfile
from pathlib import Path

import peers
from launcher import START, Command, run, run_main
from markdown_tables import spread, table
from peers import CLIENT_CORE, Broker
from rig.kafka import SHARE_GROUPS_ON_ONE_NODE
from rig.script import command_line

# A member may get its assignment only with its second heartbeat.
SETTINGS = "group.share.heartbeat.interval.ms=500", "group.share.min.heartbeat.interval.ms=500", "offsets.topic.num.partitions=1"


def measure(broker: Broker, jars: Path, seconds: float, rounds: int, small_fetches: bool) -> dict[str, list[float]]:
    # The previous broker's dirty pages must not slow this one.
    os.sync()
    # On one core, the optimising compiler would take the client's time for minutes.
    java = "java", "-Xmx1G", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "-cp", f"{jars}/*"
    arguments = broker.address.removeprefix("kafka://"), broker.process.pid, seconds, 1 + rounds, small_fetches
    command: Command = ["taskset", "-c", CLIENT_CORE, *java, Path(__file__).with_name("ShareLoad.java"), *map(str, arguments)]
    figures: dict[str, list[float]] = {}
    for line in run(command, (1 + rounds) * (START + 10 * seconds)).splitlines():
        name, value = line.split("\t")
        figures.setdefault(name, []).append(float(value))
    return {name: values[1:] for name, values in figures.items()}


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("jars", type=Path, help="Kafka's jars, as tools/conformance/run.sh installs them in kafka-4")
    parser.add_argument("--folder", type=Path, default=Path(tempfile.gettempdir()), help="on the disk to be measured")
    parser.add_argument("--seconds", type=float, default=10, help="of each load")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--small-fetches", action="store_true", help="lower fetch.max.bytes to about the size of a poll")
    options = parser.parse_args()
    arguments, columns = (options.jars, options.seconds, options.rounds, options.small_fetches), {}
    with peers.corelog(options.binaries, options.folder, *SETTINGS, peers.PROMPT_RETENTION) as cluster:
        columns["Corelog"] = measure(Broker(cluster.bootstrap(), cluster.processes[1]), *arguments)
    with peers.kafka(options.jars, options.folder, *SETTINGS, *SHARE_GROUPS_ON_ONE_NODE) as broker:
        columns["Apache Kafka"] = measure(broker, *arguments)
    rows = [
        [name, *(spread(it[name], "{:,.0f}" if min(values) >= 10 else "{:.2f}") for it in columns.values())]
        for name, values in columns["Corelog"].items()
    ]
    table(["figure", *columns], rows)


if __name__ == "__main__":
    run_main(main)
