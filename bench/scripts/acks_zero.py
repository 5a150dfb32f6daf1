#!/usr/bin/env python3
"""Proves that scaling a cluster loses no record at acks=0.

    bench/scripts/acks_zero.py KAFKA_JARS [--binaries target/release] [--folder DIR]

kafka-go's default writer, Java's producer, kcat and `corelog produce` each write to a topic. A fourth broker joins and
is filled by the balancer, another is restarted, and the fourth is drained and stopped. After each step, forwarding must
end because the clients have found their leaders. At last each topic must have every record once. It needs Go, Java and
kcat. If anything fails, the brokers' files and logs stay.
"""

import re
import time
from functools import partial
from pathlib import Path

from launcher import (
    START,
    Command,
    Failed,
    run,
    run_main,
    until,
)
from rig import ROOT
from rig.background import LineProducer
from rig.cluster import Corelog
from rig.script import command_line, kept_on_failure

# The disk is shared with whatever else is on the machine.
SETTINGS = (
    "journal.file.bytes=4MiB", "broker.session.timeout.ms=9000", "balance.interval.ms=500", "balance.stable.after.ms=0",
    "balance.backoff.ms=0", "balance.disk.high.percent=100", "balance.disk.low.percent=100",
    "leader.imbalance.check.interval.seconds=1", "cluster.secret=what all brokers of this test know",
)
PARTITIONS, NEW_BROKER = 4, 4
RECORDS_A_SECOND = 50
# Longer than any of the clients collects a batch.
QUIET_SECONDS = 3
# Far less than `metadata.max.age.ms`, after which they would find their leaders anyway.
REDIRECT_SECONDS = 60


def start_producer(cluster: Corelog, topic: str, command: Command) -> LineProducer:
    """Each line has a key before a colon, so that all partitions get some."""
    cluster.corelog.create_topic(topic, PARTITIONS, 3)
    log = cluster.folder / f"{topic}.log"
    return cluster.enter_context(LineProducer(command, log, RECORDS_A_SECOND, lambda it: b"%d:%0100d" % (it, it)))


def stored_in(cluster: Corelog, topic: str) -> list[str]:
    return re.findall(r"(?m)\d{100}$", cluster.corelog("consume", topic, "-e"))


def commands(cluster: Corelog, jars: Path) -> dict[str, Command]:
    writer, servers = cluster.folder / "segmentio_writer", cluster.bootstrap()
    run(["go", "build", "-C", ROOT / "tools/conformance/go", "-o", writer, "./segmentio_writer"], 10 * START)
    java = (
        f"org.apache.kafka.tools.ConsoleProducer --bootstrap-server {servers} --topic java --request-required-acks 0 "
        "--timeout 5 --reader-property parse.key=true --reader-property key.separator=:"
    )
    return {
        "kafka-go": [writer, servers, "kafka-go"],
        "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", *java.split()],
        "librdkafka": f"kcat -P -E -b {servers} -t librdkafka -K: -X acks=0".split(),
        "native": [*cluster.corelog.command, "produce", "native", "-K:", "--acks=0", "-q"],
    }


def forwarded(cluster: Corelog) -> int:
    return int(cluster.total("forwarded_produces_total"))


def wait_until_redirected(cluster: Corelog, step: str) -> None:
    def is_quiet() -> bool:
        before = forwarded(cluster)
        time.sleep(QUIET_SECONDS)
        return forwarded(cluster) == before

    began = time.monotonic()
    until("all clients have found their leaders", is_quiet, REDIRECT_SECONDS)
    seconds = time.monotonic() - began - QUIET_SECONDS
    print(f"{step}: forwarding ends within {seconds:.0f} s; the brokers count {forwarded(cluster)}", flush=True)


def scale(cluster: Corelog) -> None:
    cluster.add_broker()
    until("the new broker leads", lambda: sum(it.leader == NEW_BROKER for it in cluster.partitions()) >= 3, step=0.5)
    wait_until_redirected(cluster, "a broker has joined")

    cluster.restart(2)
    until("the restarted broker leads", lambda: any(it.leader == 2 for it in cluster.partitions()), step=0.5)
    wait_until_redirected(cluster, "a broker was restarted")

    cluster.corelog("broker", "drain", str(NEW_BROKER), "--replicas", "--yes")
    until("the broker is empty", lambda: all(NEW_BROKER not in it.replicas for it in cluster.partitions()), step=0.5)
    cluster.stop(NEW_BROKER)
    wait_until_redirected(cluster, "a broker has left")


def verify(cluster: Corelog, jars: Path) -> None:
    producers = {topic: start_producer(cluster, topic, command) for topic, command in commands(cluster, jars).items()}
    for topic in producers:
        until(f"{topic} writes", partial(stored_in, cluster, topic), step=1)
    scale(cluster)
    for topic, producer in producers.items():
        if producer.finish():
            raise Failed(f"{topic} has failed")
    # Nothing tells when the last records are committed.
    time.sleep(QUIET_SECONDS)
    faults = 0
    for topic, producer in producers.items():
        stored = stored_in(cluster, topic)
        lost, duplicated = producer.sent - len(set(stored)), len(stored) - len(set(stored))
        print(f"{topic}: {producer.sent} records, {lost} lost, {duplicated} duplicated", flush=True)
        faults += lost + duplicated
    if faults:
        raise Failed("records are lost or duplicated")


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("jars", type=Path, help="the folder of Kafka's jars")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    options = arguments.parse_args()
    with (
        kept_on_failure(options.folder) as folder,
        Corelog(folder, NEW_BROKER - 1, options.binaries, SETTINGS) as cluster,
    ):
        verify(cluster, options.jars)


if __name__ == "__main__":
    run_main(main)
