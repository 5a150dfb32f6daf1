"""The measurements of RESULTS.md. Each section yields its runs: what was loaded, and the figures."""

import argparse
import json
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from typing import Any

import peers
from launcher import Failed, run
from peers import Broker
from rig import Json
from rig.cluster import Corelog

from . import disks, machine
from .java_client import FULL_SPEED, JOBS, JavaClient, Target, run_job, start_java
from .tables import is_held

DURABILITIES = ("written", "sync")
SHARDS = (1, 2, 8, 16)
SHARDS_ON_A_VOLUME = (1, 8)
# Records a second, on several shards and on three replicas.
MODERATE_RATE = 10_000
WARM_UP_RATE = 20_000
MINUTE_RATE = 30_000
# Kafka is warm once its CPU time for a record has fallen by less than this in two such loads together.
LEAST_FALL, WARM_UP_LOAD_SECONDS, MOST_WARM_UP_LOADS = 0.03, 20, 30
MEMORY_DISK_BYTES = 8 << 30
# As peers.py sets up Kafka: a group starts at once, and deleted files go before the next load.
SETTINGS = (
    "group.initial.rebalance.delay.ms=0",
    "log.segment.delete.delay.ms=0",
    "log.segment.delete.step.bytes=2GiB",
)
PEERS = {"kafka": ("Apache Kafka", peers.install_kafka), "redis": ("Redis", peers.install_redis)}

# corelog-bench workloads.
LONE_RECORDS = {"kind": "end-to-end", "rate": 1000, "record-size": "100B"}
MANY_CLIENTS = {"kind": "many-clients", "producers": 2000, "partitions": 16, "record-size": "100B"}


class Skipped(Exception):
    """What this machine lacks for a section."""


class Rig:
    """What the sections share: the options, a temporary folder, Java's client and Kafka."""

    def __init__(self, options: argparse.Namespace, folder: Path) -> None:
        self.options, self.folder = options, folder
        # Of the other programs that have run.
        self.versions: dict[str, str] = {}
        # The runs that an interrupted attempt at the current section has finished, in their order.
        self.finished: list[Json] = []
        self._client: JavaClient | None = None
        self._kafka: Broker | None = None
        self._kafka_stack = ExitStack()

    def once(self, measure: Callable[..., Json], *arguments: object) -> Json:
        """The section's next run, which is measured unless it is finished already."""
        return self.finished.pop(0) if self.finished else measure(*arguments)

    def install(self, name: str) -> Any:
        """The jars of `kafka`, or the command of `redis`."""
        title, install = PEERS[name]
        try:
            installed, self.versions[name] = install(self.options.cache)
        except Failed as why:
            raise Skipped(f"{title} cannot be installed: {why}") from None
        return installed

    def client(self) -> JavaClient:
        """Starts and warms up the JVM at the first call."""
        if not self._client:
            require_programs("java", "javac")
            self.versions["java"] = peers.version_of("java")
            self._client = JavaClient(self.install("kafka"), self.folder)
            with self.corelog(self.folder) as target:
                self.warm_up(target, "written", self.options.jvm_warm_up / 2)
        return self._client

    def stop_client(self) -> None:
        if self._client:
            self._client.close()
            self._client = None

    def kafka(self) -> Broker:
        """Starts and warms up the broker at the first call."""
        if not self._kafka:
            self.client()
            self._kafka = broker = self._kafka_stack.enter_context(peers.kafka(self.install("kafka"), self.folder))
            target = Target(broker.address, broker.process.cpu_seconds, self.folder)
            self.warm_up(target, None, self.options.jvm_warm_up)
            self._load_until_warm(target)
        return self._kafka

    def _load_until_warm(self, target: Target) -> None:
        costs: list[float] = []
        while len(costs) < 3 or min(costs[-2:]) < (1 - LEAST_FALL) * min(costs[:-2]):
            if len(costs) == MOST_WARM_UP_LOADS:
                raise Failed(f"Kafka's CPU time still falls after {len(costs)} loads: {costs}")
            costs.append(self.client().load(target, None, WARM_UP_RATE, 1, WARM_UP_LOAD_SECONDS)["broker_cpu_s_per_gb"])

    def stop_kafka(self) -> None:
        self._kafka_stack.close()
        self._kafka = None

    def warm_up(self, target: Target, durability: str | None, seconds: float) -> None:
        """A JVM compiles only what it runs, so it gets both kinds of load."""
        for rate, share in (FULL_SPEED, 1 / 3), (WARM_UP_RATE, 2 / 3):
            self.client().load(target, durability, rate, 0, share * seconds)

    def load(self, target: Target, durability: str | None, rate: int) -> Json:
        return self.once(self.client().load, target, durability, rate, self.options.warm_up, self.options.seconds)

    @contextmanager
    def corelog_broker(self, folder: Path, scheme: str, shards: int = 1, under: Sequence[str] = ()) -> Iterator[Broker]:
        """All its shards share the broker's core. `under` is a command that runs it."""
        binaries = self.options.binaries
        with peers.corelog(binaries, folder, *SETTINGS, peers.PROMPT_RETENTION, shards=shards, under=under) as cluster:
            machine.prepare_journals(cluster)
            yield Broker(scheme + cluster.bootstrap() if scheme else cluster.servers(), cluster.processes[1])

    @contextmanager
    def corelog(self, folder: Path, shards: int = 1, under: Sequence[str] = ()) -> Iterator[Target]:
        with self.corelog_broker(folder, "kafka://", shards, under) as broker:
            yield Target(broker.address, broker.process.cpu_seconds, folder)


def require_programs(*programs: str) -> None:
    if missing := [it for it in programs if not shutil.which(it)]:
        raise Skipped(f"it needs {' and '.join(missing)}")


def require_cloud_volume() -> None:
    if not disks.cgroup_version():
        raise Skipped("it needs root, and the I/O controller of cgroups")


def require_loop_devices() -> None:
    require_programs("losetup", *(command[0] for command in disks.MKFS.values()))
    if not os.access("/dev/loop-control", os.W_OK):
        raise Skipped("it needs root, and loop devices")


def in_turn[T](sides: Sequence[T], number: int) -> Sequence[T]:
    """A B C, then C B A, so that a machine that drifts favours no side."""
    return sides[::-1] if number % 2 else sides


def native_load(rig: Rig, folder: Path, workload: str, record_size: str) -> Json:
    """corelog-bench's embedded broker and its clients get a core each."""
    file = rig.folder / "report.json"
    command = [rig.options.binaries / "corelog-bench", "--workload", workload, "--record-size", record_size]
    command += ["--partitions=4", "--durability=sync", "--data-dir", folder, "--output", file]
    if workload == "full-speed":
        command += ["--duration", str(rig.options.long_seconds)]
    run(command, 300 + 5 * rig.options.long_seconds)
    report = json.loads(file.read_text())
    row = report["throughput" if workload == "consume" else "sustained"][-1]
    return {
        "workload": workload,
        "record_bytes": report["workloads"][0]["settings"]["record_bytes"],
        "mb_per_s": row["mb_per_s"],
        "records_per_s": row["records_per_s"],
        "ceiling_mb_per_s": row["ceiling"]["mb_per_s"],
        "ceiling_percent": 100 * row["ceiling"]["share"],
        "steal_percent": 100 * report["steal"],
    }


def native(rig: Rig) -> Iterator[Json]:
    require_loop_devices()
    with disks.in_memory(MEMORY_DISK_BYTES) as folder:
        for workload, record_size in product(("full-speed", "consume"), ("1KiB", "100B")):
            yield rig.once(native_load, rig, folder, workload, record_size)


def minute(rig: Rig) -> Iterator[Json]:
    broker, options = rig.kafka(), rig.options
    with rig.corelog(rig.folder) as corelog:
        kafka = Target(broker.address, broker.process.cpu_seconds, rig.folder)
        sides = [("Kafka", kafka, None), ("Corelog", corelog, "sync")]
        for rate, (name, target, durability) in product((MINUTE_RATE, FULL_SPEED), sides):
            figures = rig.once(rig.client().load, target, durability, rate, options.warm_up, options.long_seconds)
            yield {"broker": name, "durability": durability, **figures}


def java(rig: Rig) -> Iterator[Json]:
    broker = rig.kafka()
    with rig.corelog(rig.folder) as corelog:
        kafka = Target(broker.address, broker.process.cpu_seconds, rig.folder)
        sides = [("Kafka", kafka, None), *(("Corelog", corelog, it) for it in DURABILITIES)]
        for number in range(rig.options.rounds):
            # A side that has fallen behind skips this round's higher rates.
            behind: set[str | None] = set()
            for rate, (name, target, durability) in product([*rig.options.rate, FULL_SPEED], in_turn(sides, number)):
                if rate == FULL_SPEED or durability not in behind:
                    figures = {"broker": name, "durability": durability, **rig.load(target, durability, rate)}
                    if not is_held(figures):
                        behind.add(durability)
                    yield figures


def jobs(rig: Rig) -> Iterator[Json]:
    """A first run of each job warms up Kafka and the client. Kafka is measured last, with the warmest client."""

    def measure(broker: Broker, job: str) -> Json:
        machine.settle(rig.folder, patience=rig.options.seconds)
        return run_job(client, broker, job, rig.options.warm_up / 2, rig.options.seconds / 2)

    kafka = rig.kafka()
    with ExitStack() as stack:
        client = stack.enter_context(start_java(rig.install("kafka"), rig.folder, "Jobs.java"))
        sides: list[tuple[str, Broker, str | None]] = []
        for level in DURABILITIES:
            serving = rig.corelog_broker(rig.folder, "kafka://", under=["env", f"CORELOG_LOG_DURABILITY={level}"])
            sides.append(("Corelog", stack.enter_context(serving), level))
        sides.append(("Kafka", kafka, None))
        for job in JOBS:
            # `wide` runs the same code as the jobs before it, and Kafka would still be deleting its partitions.
            if job != "wide" and len(rig.finished) < len(sides):
                measure(kafka, job)
            for name, broker, durability in sides:
                yield {"broker": name, "durability": durability, **rig.once(measure, broker, job)}


def shards(rig: Rig) -> Iterator[Json]:
    rig.client()
    for count in SHARDS:
        with rig.corelog(rig.folder, count) as target:
            yield {"shards": count, "durability": "sync", **rig.load(target, "sync", MODERATE_RATE)}


def replicas(rig: Rig) -> Iterator[Json]:
    rig.client()
    with Corelog(rig.folder, 3, rig.options.binaries, SETTINGS, is_temporary=True) as cluster:
        machine.prepare_journals(cluster)
        target = Target(f"kafka://{cluster.bootstrap()}", cluster.cpu_seconds, rig.folder, replicas=3)
        for rate, durability in product((MODERATE_RATE, FULL_SPEED), DURABILITIES):
            yield {"durability": durability, **rig.load(target, durability, rate)}


def on_a_volume(rig: Rig, folder: Path, durability: str, count: int) -> Json:
    """A new broker, which has to find the limits by itself. That takes it a longer warm-up."""
    with disks.cloud_volume(folder) as limited, rig.corelog(folder, count, limited) as target:
        figures = rig.client().load(target, durability, FULL_SPEED, 3 * rig.options.warm_up, rig.options.seconds)
    return {"durability": durability, "shards": count, **figures}


def volume(rig: Rig) -> Iterator[Json]:
    require_cloud_volume()
    rig.client()
    for durability, count in product(DURABILITIES, SHARDS_ON_A_VOLUME):
        yield rig.once(on_a_volume, rig, rig.folder, durability, count)


def xfs(rig: Rig) -> Iterator[Json]:
    require_cloud_volume()
    require_loop_devices()
    rig.client()
    for file_system in disks.MKFS:
        with disks.loop_mounted(file_system, rig.options.folder) as root:
            yield {"file_system": file_system, **rig.once(on_a_volume, rig, root, "sync", 1)}


def small_requests(rig: Rig, broker: Broker, durability: str, load: Json) -> Json:
    options = rig.options
    load = {**load, "warm-up": options.warm_up / 2}
    report = peers.measure(options.binaries, broker, durability, load, options.seconds, rig.folder)
    latency = report["latency"][0]
    rate = latency["sent"] * load["rate"] if "rate" in load else report["throughput"][0]["records_per_s"]
    # Samples count from the start of corelog-bench. In this window it has connected, and does not yet read back.
    end = load["warm-up"] + options.seconds
    samples = [it for it in report["samples"] if end - options.seconds / 2 <= it.seconds <= end]
    if len(samples) < 2:
        raise Failed("the load was too short to sample the broker's CPU time: raise --seconds")
    busy = (samples[-1].cpu_seconds - samples[0].cpu_seconds) / (samples[-1].seconds - samples[0].seconds)
    return {
        "workload": load["kind"],
        "records_per_s": rate,
        "p50_ms": latency["p50_us"] / 1000,
        "p99_ms": latency["p99_us"] / 1000,
        "broker_cpu_percent": 100 * busy,
        "broker_cpu_us_per_record": 1e6 * busy / rate,
    }


def redis(rig: Rig) -> Iterator[Json]:
    program = rig.install("redis")
    for durability, appendfsync in zip(DURABILITIES, ("everysec", "always"), strict=True):
        with ExitStack() as stack:
            sides = [
                ("Redis", stack.enter_context(peers.redis(program, rig.folder, appendfsync))),
                ("Corelog", stack.enter_context(rig.corelog_broker(rig.folder, ""))),
            ]
            for number, load in enumerate([*[LONE_RECORDS] * rig.options.rounds, MANY_CLIENTS]):
                for name, broker in in_turn(sides, number):
                    figures = rig.once(small_requests, rig, broker, durability, load)
                    yield {"broker": name, "durability": durability, **figures}


SECTIONS: dict[str, Callable[[Rig], Iterator[Json]]] = {
    section.__name__: section for section in (native, minute, java, jobs, shards, replicas, volume, xfs, redis)
}
