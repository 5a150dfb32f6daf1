#!/usr/bin/env python3
"""Measures `corelog mirror` beside MirrorMaker 2, from one Kafka to a fresh Corelog at `sync`.

Each copies a backlog, of which the first half warms it up, and then follows 1,000 records a second.
Both brokers share core 0. The copier has core 1, as has the native producer that it is compared with.
It takes about two minutes, and needs a JDK, Maven and Python's confluent-kafka.
"""

import argparse
import os
import random
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import peers
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec
from launcher import (
    START,
    Command,
    Failed,
    Process,
    run,
    run_main,
    until,
)
from markdown_tables import table
from rig.cluster import Corelog
from rig.kafka import download_jars
from rig.script import command_line

TOPIC, PARTITIONS, RECORD_BYTES, BATCH_BYTES, RATE = "records", 8, 1024, 256 << 10, 1000
WARM_UP_SECONDS = 2


class Client:
    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.settings: dict[str, str | float] = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.admin = AdminClient(self.settings)

    def ends(self) -> list[int]:
        asked = {TopicPartition(TOPIC, it): OffsetSpec.latest() for it in range(PARTITIONS)}
        try:
            return [it.result().offset for it in self.admin.list_offsets(asked).values()]
        except KafkaException:
            return []

    def await_records(self, count: int) -> int:
        return until(f"{count} records are copied", lambda: found if (found := sum(self.ends())) >= count else 0)


def fill(kafka: Client, count: int) -> None:
    kafka.admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result()
    until("Kafka serves the topic", kafka.ends)
    producer = Producer(kafka.settings | {"batch.size": BATCH_BYTES, "linger.ms": 1000, "enable.idempotence": True})
    value = random.Random(1).randbytes(RECORD_BYTES)
    for index in range(count):
        producer.produce(TOPIC, value, partition=index % PARTITIONS)
        if index % 50_000 == 0:
            producer.flush(START)
    producer.flush(START)
    kafka.await_records(count)


def fresh_corelog(binaries: Path, folder: Path) -> Corelog:
    run(["sync"], peers.FLUSH)
    return peers.corelog(binaries, folder)


def native_rate(binaries: Path, broker: Corelog, folder: Path) -> float:
    load = {"kind": "full-speed", "partitions": PARTITIONS, "batch-size": f"{BATCH_BYTES >> 10}KiB", "warm-up": 1}
    report = peers.measure(binaries, peers.Broker(broker.servers(), broker.processes[1]), "sync", load, 3, folder)
    return float(report["sustained"][0]["mb_per_s"])


def mirror_maker(cache: Path, source: Client, target: Client, folder: Path) -> Command:
    """It has batches as large as the source's, since its default of 16 KiB would slow it."""
    jars = peers.kept(cache / f"mirror-maker-{peers.kafka_version()}", partial(download_jars, "mirror-maker"))
    (file := folder / "mm2.properties").write_text(
        f"""
        clusters=kafka,corelog
        kafka.bootstrap.servers={source.bootstrap}
        corelog.bootstrap.servers={target.bootstrap}
        kafka->corelog.enabled=true
        replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
        replication.factor=1
        checkpoints.topic.replication.factor=1
        heartbeats.topic.replication.factor=1
        offset-syncs.topic.replication.factor=1
        offset.storage.replication.factor=1
        status.storage.replication.factor=1
        config.storage.replication.factor=1
        offset-syncs.topic.location=target
        emit.heartbeats.enabled=false
        sync.topic.acls.enabled=false
        corelog.plugin.discovery=service_load
        corelog.producer.batch.size={BATCH_BYTES}
        corelog.producer.send.buffer.bytes=-1
        kafka.consumer.receive.buffer.bytes=-1
        """
    )
    # The JVM options of connect-mirror-maker.sh.
    java = "java -Xms256M -Xmx2G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35"
    return [*java.split(), "-cp", f"{jars}/*", "org.apache.kafka.connect.mirror.MirrorMaker", file]


def lags_ms(source: Client, target: Client, seconds: int) -> list[float]:
    """From the time at which a record is due at Kafka's producer, until Corelog's consumer has it."""
    count, lags = (WARM_UP_SECONDS + seconds) * RATE, []

    def send() -> None:
        producer, start = Producer(source.settings | {"linger.ms": 5}), time.monotonic()
        for index in range(count):
            due = start + index / RATE
            if (wait := due - time.monotonic()) > 0:
                time.sleep(wait)
            producer.produce(TOPIC, str(due).ljust(RECORD_BYTES), partition=index % PARTITIONS)
        producer.flush(START)

    with Consumer(target.settings | {"group.id": "lag", "enable.auto.commit": False}) as consumer:
        consumer.assign([TopicPartition(TOPIC, *it) for it in enumerate(target.ends())])
        with ThreadPoolExecutor() as pool:
            pool.submit(send)
            for _ in range(count):
                if (record := consumer.poll(START)) is None or record.error() or not (due := record.value()):
                    raise Failed("a record was not copied")
                lags.append(1000 * (time.monotonic() - float(due)))
    return lags[WARM_UP_SECONDS * RATE :]


def measure(command: Command, source: Client, target: Client, seconds: int, log: Path) -> list[str]:
    total = sum(source.ends())
    with Process(["taskset", "-c", peers.CLIENT_CORE, *command], log, name="the copier") as process:
        process.wait_until_ready(lambda: TOPIC in target.admin.list_topics(timeout=START).topics)
        megabytes = (total - target.await_records(total // 2)) * RECORD_BYTES / 1e6
        if not megabytes:
            raise Failed("the backlog is too small to measure: raise --records")
        start, cpu = time.monotonic(), process.cpu_seconds()
        target.await_records(total)
        rate, cpu = megabytes / (time.monotonic() - start), process.cpu_seconds() - cpu
        lags = statistics.quantiles(lags_ms(source, target, seconds), n=100)
        memory = process.memory("VmHWM") >> 20
    return [f"{rate:.0f}", f"{1000 * cpu / megabytes:.2f}", str(memory), f"{lags[49]:.0f}", f"{lags[98]:.0f}"]


def compare(options: argparse.Namespace, folder: Path) -> None:
    jars, _ = peers.install_kafka(options.cache)
    with fresh_corelog(options.binaries, folder) as broker:
        rows = [["a native producer", f"{native_rate(options.binaries, broker, folder):.0f}", *[""] * 4]]
    with peers.kafka(jars, folder) as kafka:
        os.sched_setaffinity(0, {int(peers.CLIENT_CORE)})
        source = Client(kafka.address.removeprefix("kafka://"))
        fill(source, options.records)
        for name in "MirrorMaker 2", "`corelog mirror`":
            with fresh_corelog(options.binaries, folder) as broker:
                target = Client(broker.bootstrap())
                if name == "MirrorMaker 2":
                    command = mirror_maker(options.cache, source, target, folder)
                else:
                    command = [*broker.corelog.command, "mirror", "run", f"--source={source.bootstrap}"]
                rows.append([name, *measure(command, source, target, options.seconds, folder / "copier.log")])
    table(["", "MB/s", "CPU seconds per GB", "peak memory, MiB", "p50 lag, ms", "p99 lag, ms"], rows)


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("--records", type=int, default=2_000_000, help="in the backlog, of 1 KiB each")
    parser.add_argument("--seconds", type=int, default=10, help="of the measurement of the lag")
    parser.add_argument("--folder", type=Path, help="for the brokers' data")
    parser.add_argument("--cache", type=Path, default=peers.CACHE)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.folder) as scratch:
        compare(arguments, Path(scratch))


if __name__ == "__main__":
    run_main(main, OSError, KafkaException)
