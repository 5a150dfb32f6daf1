"""Drives KeyedLoad.java and Jobs.java, and reads the counters of brokers and disk over the measured time."""

import json
from collections.abc import Callable
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from launcher import Failed, Process
from peers import CLIENT_CORE, Broker
from rig import Json

from . import machine

PARTITIONS, RECORD_BYTES = 100, 1000
FULL_SPEED = 0
# Of all replicas together. A load on a fast disk ends early rather than write more.
MAX_BYTES = 20 * 10**9
# Seconds that a load may take beyond its own time.
PATIENCE = 120

# The jobs of Jobs.java, and what each counts. The last one keeps a broker busy with deletions.
JOBS = {
    "bulk": "records of 1 KiB in batches of 256 KiB",
    "backlog": "records read from a backlog of 2 GiB, for the first time",
    "seeks": "seeks in such a backlog",
    "fanout": "deliveries of 5,000 records/s to ten consumers",
    "lz4": "keyed JSON records with lz4",
    "zstd": "keyed JSON records with zstd",
    "blocking": "sends that wait for their acknowledgement",
    "transactions": "transactions of ten records",
    "commits": "synchronous offset commits",
    "compacted": "records of 200 bytes to a compacted topic",
    "wide": "keyed records to 3,000 new partitions (not a steady state)",
}


class Target(NamedTuple):
    """Running brokers."""

    # kafka://HOST:PORT,...
    address: str
    cpu_seconds: Callable[[], float]
    # On the disk that holds their data.
    folder: Path
    replicas: int = 1


def start_java(jars: Path, folder: Path, source: str) -> Process:
    java = ["java", "-Xms1G", "-Xmx1G", "-XX:+AlwaysPreTouch", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"]
    command = ["taskset", "-c", CLIENT_CORE, *java, "-cp", f"{jars}/*", str(Path(__file__).with_name(source))]
    return Process(command, folder / "java.log", name="Java's client", stdin=PIPE, stdout=PIPE)


def run_job(client: Process, broker: Broker, job: str, warm_up: float, seconds: float) -> Json:
    """`client` runs Jobs.java."""
    client.write_line(f"{broker.address.removeprefix('kafka://')} {broker.process.pid} {warm_up} {seconds} {job}")
    figures: Json = json.loads(client.read_line(warm_up + seconds + 2 * PATIENCE))
    return figures


class JavaClient:
    """One JVM for all loads, so that every broker meets an equally warm client."""

    def __init__(self, jars: Path, folder: Path) -> None:
        self._process = start_java(jars, folder, "KeyedLoad.java")

    def close(self) -> None:
        self._process.close()

    def load(self, target: Target, durability: str | None, rate: int, warm_up: float, seconds: float) -> Json:
        """The figures of one load on a new topic. `rate` is in records a second; Kafka has no `durability`."""
        words = {
            "brokers": target.address.removeprefix("kafka://"),
            "partitions": PARTITIONS,
            "replicas": target.replicas,
            "record-bytes": RECORD_BYTES,
            "rate": rate,
            "warm-up": warm_up,
            "seconds": seconds,
            "max-bytes": MAX_BYTES // target.replicas,
            **({"topic.durability": durability} if durability else {}),
        }
        machine.settle(target.folder, patience=warm_up)
        timeout = warm_up + seconds + PATIENCE
        self._process.write_line(" ".join(f"{name}={value}" for name, value in words.items()))
        self._next_line(timeout)
        before = self._counters(target)
        self._next_line(timeout)
        used = {name: value - before[name] for name, value in self._counters(target).items()}
        result = self._next_line(timeout)
        records, seconds = result.pop("records"), result["seconds"]
        if not records:
            raise Failed(f"no record was acknowledged in {seconds:.0f} s")
        return {
            "rate": rate,
            **result,
            "records_per_s": records / seconds,
            "mb_per_s": records * RECORD_BYTES / seconds / 1e6,
            "broker_cpu_percent": 100 * used["broker"] / seconds,
            "broker_cpu_s_per_gb": used["broker"] / (records * RECORD_BYTES / 1e9),
            "client_cpu_percent": 100 * used["client"] / seconds,
            "steal_percent": 100 * used["steal"] / seconds,
            "disk_bytes_per_byte": used["disk_bytes"] / (records * RECORD_BYTES),
            "disk_writes_per_s": used["disk_writes"] / seconds,
        }

    def _counters(self, target: Target) -> dict[str, float]:
        written = machine.written(target.folder)
        return {
            "broker": target.cpu_seconds(),
            "client": self._process.cpu_seconds(),
            "steal": machine.cpu_times().stolen,
            "disk_bytes": written.bytes,
            "disk_writes": written.operations,
        }

    def _next_line(self, timeout: float) -> Json:
        try:
            parsed: Json = json.loads(self._process.read_line(timeout))
        except Failed:
            # The next load would take a late line for its own.
            self._process.kill()
            raise
        return parsed
