"""Brokers with a store of their own, and their topics, for tiered_speed.py."""

import argparse
import os
import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from launcher import until
from self_care import STEP_S
from self_care_speed import (
    PROMPT_DELETION,
    SHARDS,
    Brokers,
)

from . import distant_store, machine
from .distant_store import Store
from .raw_client import (
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    Refused,
    Topic,
    batch_of,
)

MIB = 1 << 20
# Of 1 KiB each, so a batch has just under a MiB.
BATCH_RECORDS = 1000
TIERED = ("remote.storage.enable=true", "retention.ms=-1")
SETTINGS = (PROMPT_DELETION, "log.retention.check.interval.ms=250", "auto.balance.enable=false")
# The store and the cold readers stand for other machines, so they give way to the brokers.
ELSEWHERE_NICE = 19


class TieredBrokers(Brokers):
    store: Store

    def topic(self, name: str, partitions: int, *configs: str, replicas: int = 1) -> Topic:
        """Creates it, and waits until its leader answers."""
        self.corelog.create_topic(name, partitions, replicas, *configs)

        def ends() -> Topic:
            topic = self.at_leader(name)._replace(partitions=partitions)
            for partition in range(partitions):
                topic.offset(LATEST, partition)
            return topic

        return once_accepted(ends)

    def at_leader(self, name: str) -> Topic:
        leader = next((it.leader for it in self.partitions(name)), -1)
        if leader not in self.processes:
            raise Refused(f"{name} has no leader")
        return Topic(self.kafka[leader], name)

    def delete(self, *topics: Topic) -> None:
        for topic in topics:
            self.corelog("topic", "delete", topic.name)
        until("their files are gone", lambda: not any(any(self.folder.glob(f"*/data/{it.name}-*")) for it in topics))
        self.settle()

    def settle(self) -> None:
        machine.settle(self.folder, patience=2)

    def configure(self, topic: Topic, *configs: str) -> None:
        self.corelog("config", "set", "--topic", topic.name, *configs)

    def move_to_store(self, topic: Topic) -> int:
        """Returns the end of the partitions once no record is local, so that every read is cold."""
        self.configure(topic, "local.retention.ms=1")
        end = topic.offset(LATEST)

        def is_remote() -> bool:
            return all(topic.offset(EARLIEST_LOCAL, it) == end for it in range(topic.partitions))

        until(f"{topic.name} has no local records", is_remote, STEP_S)
        return end

    def cold_topic(self, partitions: int, batches: int) -> tuple[Topic, int]:
        topic = self.topic("cold", partitions, *TIERED, "durability=written")
        fill(topic, batches // partitions * partitions)
        end = self.move_to_store(topic)
        self.settle()
        return topic, end


def once_accepted(request: Callable[[], Topic]) -> Topic:
    """Repeats a request until a leader takes it."""

    def attempt() -> Topic | None:
        try:
            return request()
        except (Refused, OSError, struct.error):
            return None

    topic: Topic = until("a leader takes the request", attempt, step=0.002)
    return topic


def fill(topic: Topic, batches: int, records: int = BATCH_RECORDS) -> Topic:
    sum(topic.produces(batch_of(records), batches))
    return topic


def wait_for_upload(topic: Topic) -> None:
    until(f"{topic.name} has records in the store", lambda: topic.offset(LATEST_TIERED) >= 0)


def cores_without_first_shard() -> list[int]:
    """Those that a broker of one shard leaves: see `broker_on_first_core`."""
    cores = sorted(os.sched_getaffinity(0))
    return cores[:1] + cores[2:]


@contextmanager
def running(
    options: argparse.Namespace, size: int = 1, shards: int = SHARDS, untiered: Path | None = None
) -> Iterator[TieredBrokers]:
    """Brokers with a store of their own, or those of the program `untiered` without one."""
    with ExitStack() as stack:
        cluster = TieredBrokers(
            options.folder, size, options.binaries, SETTINGS, shards=shards, program=untiered, is_temporary=True
        )
        if not untiered:
            spare = ",".join(map(str, cores_without_first_shard()))
            place = ["taskset", "-c", spare] if shards == 1 else ["nice", f"-n{ELSEWHERE_NICE}"]
            command = [*place, options.store, f"-window={options.window * MIB}"]
            cluster.store = stack.enter_context(distant_store.running(command))
            cluster.settings = [*SETTINGS, *cluster.store.settings(options.store_option)]
        machine.prepare_journals(stack.enter_context(cluster))
        yield cluster
