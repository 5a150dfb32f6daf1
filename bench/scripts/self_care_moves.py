#!/usr/bin/env python3
"""Measures what it costs the clients when the controller fills a fourth broker, and prints tables.

The parts:
  links       the latency of lone records at acks=all while replicas are copied over narrow links.
              It fails if the copy more than doubles their median
  partitions  how fast empty replicas move, and how long a change of the metadata takes meanwhile.
              It fails below 100 replicas a second

Each takes about a minute, but some disks need minutes more to delete the partitions' directories.
Needs root: every broker runs in a network namespace, behind a router of its own.
"""

import argparse
import itertools
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from launcher import START, Command, Failed, run, run_main, until
from markdown_tables import table
from rig.background import Background
from rig.cluster import Corelog
from rig.script import command_line
from rig.wire import Connection, record_batch
from self_care import REPLICAS, SHARED_MACHINE, STEP_S

SETTINGS = (
    *SHARED_MACHINE, "auto.balance.enable=false", "balance.stable.after.ms=1000", "journal.file.bytes=16MiB",
    "cluster.secret=only-for-this-measurement",
)
# The longest wait in a router's queue.
QUEUE_MS = 120
USUAL_S = 8


def call(command: str) -> None:
    run(["sh", "-ec", command], START)


class RoutedBrokers(Corelog):
    """Packets queue in a router as they do in a network. A queue on the sender would hold its TCP back."""

    broker_on_first_core = 0

    def __init__(self, folder: Path | None, binaries: Path, settings: Sequence[str]) -> None:
        super().__init__(folder, REPLICAS, binaries, [*SETTINGS, *settings], is_temporary=True)
        self.machines = range(1, REPLICAS + 2)
        for it in self.machines:
            self.callback(call, f"ip link delete up{it}; ip netns delete router{it}; ip netns delete broker{it}")
            router, broker = f"ip -n router{it}", f"ip -n broker{it}"
            call(f"""
                ip netns add router{it}; ip netns add broker{it}
                ip link add up{it} type veth peer name outer netns router{it}
                {router} link add inner type veth peer name cable netns broker{it}
                ip address add 10.1.{it}.1/24 dev up{it}; ip link set up{it} up
                {router} address add 10.1.{it}.2/24 dev outer; {router} link set outer up
                {router} address add 10.0.{it}.1/24 dev inner; {router} link set inner up
                {broker} address add {self.host(it)}/24 dev cable; {broker} link set cable up; {broker} link set lo up
                ip route add {self.host(it)} via 10.1.{it}.2; {router} route add default via 10.1.{it}.1
                {broker} route add default via 10.0.{it}.1 congctl cubic
                nsenter --net=/run/netns/router{it} sysctl -q net.ipv4.ip_forward=1""")

    def host(self, broker: int) -> str:
        return f"10.0.{broker}.2"

    def command(self, broker: int) -> Command:
        return ["nsenter", f"--net=/run/netns/broker{broker}", *super().command(broker)]

    def limit_links(self, mbit: int) -> None:
        # A bucket for 2 ms, and for the largest packet of TCP's segmentation offload.
        limit = f"rate {mbit}mbit burst {max(70_000, mbit * 250)} latency {QUEUE_MS}ms"
        for broker, device in itertools.product(self.machines, ("inner", "outer")):
            call(f"tc -n router{broker} qdisc add dev {device} root tbf {limit}")

    def create(self, topic: str, partitions: int) -> None:
        self.corelog.create_topic(topic, partitions, REPLICAS)
        until("all know the topic", lambda: all(self.partitions(topic, asked=it) for it in self.ids))
        self.wait_until_in_sync()

    def start_balancing(self, added: int) -> None:
        self.corelog("config", "set", "--cluster", "auto.balance.enable=true")
        until("the first moves begin", lambda: any(added in it.replicas for it in self.partitions()), STEP_S, 0.25)

    def moved_to(self, broker: int) -> int:
        return sum(broker in it.replicas and len(it.replicas) == REPLICAS for it in self.partitions())

    def wait_for_moves(self, broker: int, count: int, seconds: float) -> float:
        """Returns the seconds until the broker had that many replicas, or until the time was up."""
        began = time.monotonic()
        while self.moved_to(broker) < count and time.monotonic() < began + seconds:
            time.sleep(0.5)
        return time.monotonic() - began


@contextmanager
def running(options: argparse.Namespace, *settings: str) -> Iterator[RoutedBrokers]:
    cluster = RoutedBrokers(options.folder, options.binaries, [*settings, *options.set])
    if options.logs:
        cluster.log_folder = options.logs
    with cluster:
        yield cluster
        for process in cluster.processes.values():
            for line in process.logged().splitlines():
                if " is demoted because " in line:
                    print(f"A demotion has disturbed this run: {line}\n")


class Producer:
    """Sends one batch at a time at acks=all, to a topic's partitions in turn."""

    def __init__(self, cluster: RoutedBrokers, topic: str, value_bytes: int) -> None:
        self.cluster, self.topic, self.batch = cluster, topic, record_batch([(None, bytes(value_bytes))])
        self.connections = {id: cluster.enter_context(Connection(it)) for id, it in cluster.kafka.items()}
        self.leaders = self._look_up()
        self.turns = itertools.cycle(self.leaders)

    def send(self) -> None:
        partition = next(self.turns)
        until("a record is acknowledged", lambda: self._try(partition), step=0.01)

    def _look_up(self) -> dict[int, int]:
        return {it.number: it.leader for it in self.cluster.partitions(self.topic)}

    def _try(self, partition: int) -> bool:
        if connection := self.connections.get(self.leaders[partition]):
            error, _ = connection.produce(self.topic, partition, self.batch)
            if not error:
                return True
        self.leaders = self._look_up()
        return False


@contextmanager
def timing(action: Callable[[], object], interval: float) -> Iterator[list[float]]:
    """Repeats the action, and collects its milliseconds. A slow one counts for each turn that it has held up."""
    times: list[float] = []

    def repeat(ended: Event) -> None:
        while not ended.is_set():
            began = time.monotonic()
            action()
            took = time.monotonic() - began
            times.extend([took * 1000] * max(1, round(took / interval)))
            ended.wait(interval - took)

    with Background(repeat):
        yield times


def percentiles(times: Sequence[float]) -> list[str]:
    return [f"{sorted(times)[int(len(times) * share)]:.1f}" for share in (0.5, 0.9, 0.99)]


def links(options: argparse.Namespace) -> None:
    with running(options, "balance.interval.ms=2000") as cluster:
        cluster.create("copied", options.replicas * (REPLICAS + 1) // REPLICAS)
        cluster.create("live", REPLICAS + 1)
        filler = Producer(cluster, "copied", options.batch_bytes)
        for _ in range(options.copied * 10**6 * (REPLICAS + 1) // REPLICAS // options.batch_bytes):
            filler.send()
        added = cluster.add_broker()
        os.sync()
        if options.mbit:
            cluster.limit_links(options.mbit)
        producer = Producer(cluster, "live", 1024)
        with timing(producer.send, 0.01) as usual:
            time.sleep(USUAL_S)
        with timing(producer.send, 0.01) as beside:
            cluster.start_balancing(added)
            before = cluster.metric(added, "replication_received_bytes_total")
            beside.clear()
            took = cluster.wait_for_moves(added, options.replicas + REPLICAS, options.seconds)
        rate = (cluster.metric(added, "replication_received_bytes_total") - before) / 1e6 / took
    ratio = statistics.median(beside) / statistics.median(usual)
    rows = [["no copy", *percentiles(usual), "", ""], ["a copy", *percentiles(beside), f"{ratio:.2f}", f"{rate:.1f}"]]
    table(["lone records beside", "median, ms", "p90, ms", "p99, ms", "median against no copy", "copied, MB/s"], rows)
    if ratio > 2:
        raise Failed("the copy has more than doubled the producer's median")


def partitions(options: argparse.Namespace) -> None:
    with running(options) as cluster:
        cluster.create("empty", options.partitions)
        cluster.create("changed", 1)
        added, values = cluster.add_broker(), itertools.count(10**9)

        def change() -> None:
            cluster.corelog("config", "set", "--topic=changed", f"retention.ms={next(values)}")

        with timing(change, 0.25) as usual:
            time.sleep(USUAL_S)
        cluster.start_balancing(added)
        with timing(change, 0.25) as beside:
            took = cluster.wait_for_moves(added, options.partitions * REPLICAS // (REPLICAS + 1), options.seconds)
            moved = cluster.moved_to(added)
    rows = [["no moves", *percentiles(usual), "", ""], ["moves", *percentiles(beside), f"{moved}", f"{moved / took:.0f}"]]
    table(["a topic's setting beside", "median, ms", "p90, ms", "p99, ms", "replicas moved", "in a second"], rows)
    if moved / took < 100:
        raise Failed("fewer than 100 empty replicas have moved in a second")


PARTS = {part.__name__: part for part in (links, partitions)}


def main() -> None:
    parser = command_line(__doc__)
    add = parser.add_argument
    add("--only", action="append", choices=PARTS, help="may be repeated")
    add("--seconds", type=float, default=25, help="the longest time for which the moves are measured")
    add("--mbit", type=int, default=100, help="of each broker's link in each direction; 0 sets no limit")
    add("--copied", type=int, default=240, help="MB that the new broker gets in `links`")
    add("--replicas", type=int, default=12, help="that hold those bytes; a multiple of 3")
    add("--batch-bytes", type=int, default=500_000, help="of the batches that are copied")
    add("--partitions", type=int, default=10_000, help="in `partitions`")
    add("--set", action="append", default=[], help="a setting of all brokers; may be repeated")
    add("--logs", type=Path, help="a folder that gets the brokers' logs")
    add("--folder", type=Path, help="on the disk to be measured; default: the system's temporary folder")
    add("--is-inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.is_inside:
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.argv, "--is-inside"])
    call("mount -t tmpfs tmpfs /run; ip link set lo up; sysctl -q net.ipv4.ip_forward=1")
    for name in options.only or PARTS:
        print(f"## {name}\n", flush=True)
        PARTS[name](options)


if __name__ == "__main__":
    run_main(main)
