"""Two secured Corelog clusters fail over with a lag, reverse and return, by the manual's commands."""

import itertools
import json
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

from confluent_kafka import KafkaException

from client import TIMEOUT, equal, eventually
from corelog_cluster import Corelog
from launcher import Failed, Process, until
from rig.background import Background

TOPICS = "orders", "invoices", "jobs"
PARTITIONS = 4
ROUNDS = 2

Work = Callable[[Corelog, Event], None]


class Applications:
    """A producer, an exactly-once copy of `orders` to `invoices`, and a share group on `jobs`."""

    def __init__(self) -> None:
        self.acknowledged: dict[str, set[bytes]] = {it: set() for it in TOPICS}
        self.done_jobs: set[bytes] = set()
        self._numbers = itertools.count()
        self._cluster_is_lost = False
        self._errors: list[Exception] = []

    @contextmanager
    def running(self, cluster: Corelog, *, produces: bool = True) -> Iterator[None]:
        self._cluster_is_lost = False
        works = [self._bill, self._work, *([self._produce] if produces else [])]
        with Background(*(partial(self._run, it, cluster) for it in works)):
            yield
        equal("the applications' errors", self._errors, [])

    def expect_errors(self) -> None:
        self._cluster_is_lost = True

    def await_progress(self) -> None:
        counted = [*self.acknowledged.values(), self.done_jobs]
        wanted = [len(it) + 200 for it in counted]
        until(
            "all applications advance",
            lambda: self._errors or all(len(a) >= b for a, b in zip(counted, wanted)),
            TIMEOUT,
        )

    def _run(self, work: Work, cluster: Corelog, stopping: Event) -> None:
        try:
            work(cluster, stopping)
        except (KafkaException, Failed) as error:
            if not self._cluster_is_lost:
                self._errors.append(error)

    def _produce(self, cluster: Corelog, stopping: Event) -> None:
        def delivered(error: object, record: Any) -> None:
            if not error:
                self.acknowledged[record.topic()].add(record.value())

        producer = cluster.producer()
        while not stopping.wait(0.005):
            for topic in "orders", "jobs":
                value = str(next(self._numbers))
                producer.produce(topic, value, key=value, on_delivery=delivered)
            producer.poll(0)
        producer.flush(1 if self._cluster_is_lost else TIMEOUT)
        producer.purge()

    def _bill(self, cluster: Corelog, stopping: Event) -> None:
        producer = cluster.producer(transactional_id="billing", transaction_timeout_ms=20_000)
        producer.init_transactions(TIMEOUT)
        with cluster.consumer("billing", session_timeout_ms=10_000) as consumer:
            consumer.subscribe(["orders"])
            while not stopping.is_set():
                if not (orders := [it for it in consumer.consume(50, 0.1) if not it.error()]):
                    continue
                # An order that is billed again after a failover gets another invoice.
                invoices = [b"%s/%d" % (it.value(), next(self._numbers)) for it in orders]
                producer.begin_transaction()
                for invoice in invoices:
                    producer.produce("invoices", invoice, key=invoice)
                offsets = consumer.position(consumer.assignment())
                group = consumer.consumer_group_metadata()
                producer.send_offsets_to_transaction(offsets, group, 15)
                producer.commit_transaction(15)
                self.acknowledged["invoices"].update(invoices)

    def _work(self, cluster: Corelog, stopping: Event) -> None:
        worker = cluster.share_consumer("workers")
        worker.subscribe(["jobs"])
        while not stopping.is_set():
            self.done_jobs.update(it.value() for it in worker.poll(0.1) if not it.error())
        worker.close()


class Drill:
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self._stack, self._directory = stack, directory
        self.applications = Applications()
        self.saved: dict[str, set[bytes]] = {it: set() for it in TOPICS}
        self._files = (directory / f"saved-{it}.jsonl" for it in itertools.count())

    def start_copier(self, target: Corelog, source: Corelog) -> Process:
        command = [*target.program, "mirror", "run", *source.as_source]
        return self._stack.enter_context(Process(command, self._directory / "copier.log"))

    def reverse(self, old: Corelog, new: Corelog) -> int:
        """Returns the number of saved records."""
        file = next(self._files)
        printed = old.command(
            "mirror", "reverse", "--all", "--yes", f"--save={file}", *new.as_source
        )
        equal(f"a topic is copied anew: {printed}", "anew" in printed, False)
        records = [json.loads(it) for it in file.read_text().splitlines()] if file.exists() else []
        for record in records:
            self.saved[record["topic"]].add(record["value"].encode())
        return len(records)

    def round(self, primary: Corelog, standby: Corelog, copier: Process) -> Process:
        """Returns the standby's next copier."""
        applications = self.applications
        with applications.running(primary):
            applications.await_progress()
            verify(standby, primary, "--timeout=60s")
            eventually("the share group is copied", lambda: "jobs" in describe_workers(standby))
            # The link fails a moment before the primary.
            copier.stop(signal.SIGKILL)
            applications.await_progress()
            applications.expect_errors()
            primary.crash()
        standby.command("mirror", "failover", "--all", "--yes")
        with applications.running(standby):
            applications.await_progress()
            primary.restart()
            if not self.reverse(primary, standby):
                raise Failed("the failover had no lag")
            copier = self.start_copier(primary, standby)
            verify(primary, standby, "--records", "--timeout=60s")
            applications.await_progress()
        promoted = primary.command("mirror", "promote", "--all", *standby.as_source)
        equal(f"the return has a problem: {promoted}", "problem" in promoted, False)
        copier.stop()
        with applications.running(primary):
            applications.await_progress()
            equal("the records that a planned return saves", self.reverse(standby, primary), 0)
        return self.start_copier(standby, primary)

    def check(self, cluster: Corelog) -> None:
        applications = self.applications

        def values(topic: str) -> list[bytes]:
            return [it.value or b"" for it in cluster.read(topic)]

        with applications.running(cluster, produces=False):
            eventually("the jobs left", lambda: set(values("jobs")) - applications.done_jobs, set())
            ends = {("orders", index): end for index, end in enumerate(cluster.ends("orders"))}
            eventually("the billed offsets", lambda: cluster.committed("billing"), ends)
        for topic in TOPICS:
            found = values(topic)
            equal(f"the records of {topic} without duplicates", len(set(found)), len(found))
            lost = applications.acknowledged[topic] - set(found) - self.saved[topic]
            equal(f"the lost records of {topic}", lost, set())
            print(f"     {topic}: {len(found)} in the log, {len(self.saved[topic])} saved")
        billed = {it.split(b"/")[0] for it in [*values("invoices"), *self.saved["invoices"]]}
        equal("the orders without an invoice", set(values("orders")) - billed, set())


def verify(target: Corelog, source: Corelog, *options: str) -> None:
    target.command("mirror", "verify", *options, *source.as_source)


def describe_workers(cluster: Corelog) -> str:
    return cluster.attempt("group", "describe", "workers").stdout


def clusters_fail_over_and_return(binaries: Path, stack: ExitStack, directory: Path) -> None:
    primary, standby = (
        Corelog(stack, binaries, directory / it, "--brokers=3", "--cores=2", "--secure")
        for it in ("primary", "standby")
    )
    for topic in TOPICS:
        primary.create(topic, PARTITIONS)
    primary.command("config", "set", "--group=workers", "share.auto.offset.reset=earliest")
    drill = Drill(stack, directory)
    copier = drill.start_copier(standby, primary)
    eventually("the mirrors exist", lambda: set(TOPICS) <= set(standby.topics()))
    for _ in range(ROUNDS):
        copier = drill.round(primary, standby, copier)
    drill.check(primary)
    verify(standby, primary, "--records", "--timeout=60s")
