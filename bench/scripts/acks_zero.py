#!/usr/bin/env python3
# mypy: allow-untyped-calls
"""Proves that scaling a cluster loses no record at acks=0.

    bench/scripts/acks_zero.py KAFKA_JARS [--binaries target/release] [--folder DIR]

kafka-go's default writer, Java's producer, kcat and `corelog produce` each write to a topic. A fourth broker joins and
is filled by the balancer, another is restarted, and the fourth is drained and stopped. After each step, forwarding must
end because the clients have found their leaders. At last each topic must have every record once. It needs Go, Java and
kcat. If anything fails, the brokers' files and logs stay.
"""

import argparse
import re
import shutil
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path
from subprocess import PIPE

from clusters import ANSWER, Corelog
from launcher import (
    START,
    Command,
    Failed,
    Process,
    end_by_signals,
    free_ports,
    run,
    until,
)
from peers import ROOT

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


class Producer(threading.Thread):
    """Feeds numbered lines to a client. Each has a key before a colon, so that all partitions get some."""

    def __init__(self, cluster: Corelog, topic: str, command: Command) -> None:
        super().__init__(daemon=True)
        self.topic, self.sent = topic, 0
        self._cluster, self._ending = cluster, threading.Event()
        cluster.corelog("topic", "create", topic, f"--partitions={PARTITIONS}", "--replication-factor=3")
        self._process = cluster.enter_context(Process(command, cluster.folder / f"{topic}.log", stdin=PIPE))
        cluster.callback(self._ending.set)
        self.start()

    def run(self) -> None:
        assert self._process.stdin
        with self._process.stdin as lines:
            while not self._ending.wait(1 / RECORDS_A_SECOND):
                lines.write(f"{self.sent}:{self.sent:0100}\n".encode())
                self.sent += 1

    def finish(self) -> None:
        self._ending.set()
        self.join()
        if self._process.wait_for_exit(START):
            raise Failed(f"{self.topic} has failed")

    def stored(self) -> list[str]:
        return re.findall(r"(?m)\d{100}$", self._cluster.corelog("consume", self.topic, "-e"))


def commands(cluster: Corelog, jars: Path) -> dict[str, Command]:
    writer, servers = cluster.folder / "segmentio_writer", cluster.kafka_servers().removeprefix("kafka://")
    run(["go", "build", "-C", ROOT / "tools/conformance/go", "-o", writer, "./segmentio_writer"], 10 * START)
    java = (
        f"org.apache.kafka.tools.ConsoleProducer --bootstrap-server {servers} --topic java --request-required-acks 0 "
        "--timeout 5 --reader-property parse.key=true --reader-property key.separator=:"
    )
    return {
        "kafka-go": [writer, servers, "kafka-go"],
        "java": ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", *java.split()],
        "librdkafka": f"kcat -P -E -b {servers} -t librdkafka -K: -X acks=0".split(),
        "native": [cluster.binaries / "corelog", *f"produce native -b {cluster.servers()} -K: --acks=0 -q".split()],
    }


def forwarded(cluster: Corelog) -> int:
    total = 0
    for broker in cluster.processes:
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.http[broker]}/metrics", timeout=ANSWER) as response:
            values = re.findall(r"(?m)^corelog_forwarded_produces_total\S* (\d+)$", response.read().decode())
        total += sum(map(int, values))
    return total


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
    cluster.kafka[NEW_BROKER], cluster.own[NEW_BROKER], cluster.http[NEW_BROKER] = free_ports(3)
    cluster.programs[NEW_BROKER] = cluster.programs[1]
    cluster.start(NEW_BROKER)
    until("the new broker leads", lambda: sum(it.leader == NEW_BROKER for it in cluster.partitions()) >= 3, step=0.5)
    wait_until_redirected(cluster, "a broker has joined")

    cluster.stop(2)
    cluster.start(2)
    until("the restarted broker leads", lambda: any(it.leader == 2 for it in cluster.partitions()), step=0.5)
    wait_until_redirected(cluster, "a broker was restarted")

    cluster.corelog("broker", "drain", str(NEW_BROKER), "--replicas", "--yes")
    until("the broker is empty", lambda: all(NEW_BROKER not in it.replicas for it in cluster.partitions()), step=0.5)
    cluster.stop(NEW_BROKER)
    wait_until_redirected(cluster, "a broker has left")


def verify(cluster: Corelog, jars: Path) -> None:
    cluster.start(*cluster.ids)
    producers = [Producer(cluster, topic, command) for topic, command in commands(cluster, jars).items()]
    for producer in producers:
        until(f"{producer.topic} writes", producer.stored, step=1)
    scale(cluster)
    for producer in producers:
        producer.finish()
    # Nothing tells when the last records are committed.
    time.sleep(QUIET_SECONDS)
    faults = 0
    for producer in producers:
        stored = producer.stored()
        lost, duplicated = producer.sent - len(set(stored)), len(stored) - len(set(stored))
        print(f"{producer.topic}: {producer.sent} records, {lost} lost, {duplicated} duplicated", flush=True)
        faults += lost + duplicated
    if faults:
        raise Failed("records are lost or duplicated")


def main() -> None:
    end_by_signals()
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("jars", type=Path, help="the folder of Kafka's jars")
    arguments.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    options = arguments.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="corelog-acks-zero-", dir=options.folder)).resolve()
    try:
        with Corelog(folder, NEW_BROKER - 1, options.binaries.resolve(), SETTINGS) as cluster:
            verify(cluster, options.jars)
    except Failed as why:
        sys.exit(f"{why}\nThe brokers' files and logs stay in {folder}")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
