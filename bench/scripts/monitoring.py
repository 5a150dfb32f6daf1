#!/usr/bin/env python3
# mypy: allow-untyped-calls
"""Checks that an operator sees what is wrong, on six brokers of two shards.

Under a known load, a real Prometheus evaluates every query of the dashboard and raises no alert. Then a
mirror stops, and the shipped rules must notice. Last, with a flooding client, a hot partition, a quota, a slow
follower and a slow disk in turn, the first screen of `corelog top` must name the cause.

It needs root, for its namespaces and for the slow disk.
"""

import argparse
import ctypes
import json
import os
import re
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE

from clusters import Corelog
from faulty_machines import CLONE_NEWNS, Disk, call, rerun_in_namespaces
from launcher import (
    START,
    Failed,
    Process,
    StandaloneBroker,
    end_by_signals,
    free_ports,
    until,
)
from monitoring_queries import (
    BACKLOG,
    BROKERS,
    RATE_SECONDS,
    RECORD_BYTES,
    RECORDS_PER_SECOND,
    SHARDS,
    Prometheus,
    check_dashboard,
)
from peers import ROOT

SETTINGS = ("journal.file.bytes=4MiB", "shard.memory.bytes=256MiB", "offsets.topic.num.partitions=3")
SLOW_DISK, SLOW_FOLLOWER = 2, 5
SCREEN_LINES = 24
# They extrapolate this test's minutes to a day, and fire only if that holds for much longer.
FORECASTS = {"CorelogDiskFillsUp", "CorelogTopicsOutgrowDisk"}


class Monitored(Corelog):
    def __init__(self, folder: Path, binaries: Path) -> None:
        call("ip", "link", "set", "lo", "up")
        super().__init__(folder, BROKERS, binaries, SETTINGS)
        self.disk = Disk(folder / "disk", 0, "ext4")
        # The disk's process would hang at its exit if it were the last to hold the file system that it serves.
        if ctypes.CDLL(None).unshare(CLONE_NEWNS):
            raise Failed("cannot create a mount namespace")
        self.disk.mount()
        self.callback(self.disk.unmount)

    def data_dir(self, broker: int) -> Path:
        return self.disk.mount_point / "data" if broker == SLOW_DISK else self.folder / f"broker-{broker}"

    def command(self, broker: int) -> list[str]:
        return [f"--cores={SHARDS}" if str(it).startswith("--cores") else it for it in super().command(broker)]

    def run_corelog(self, *arguments: str) -> Process:
        command: list[str | Path] = [self.binaries / "corelog", *arguments, "--brokers", self.servers()]
        return Process(command, self.folder / f"{arguments[0]}.log")

    @contextmanager
    def producing(self, client_id: str, topic: str, per_second: int, *flags: str) -> Iterator[None]:
        """Runs kcat, with librdkafka's defaults."""
        servers = self.kafka_servers().removeprefix("kafka://")
        command = ["kcat", "-P", "-b", servers, "-t", topic, f"-Xclient.id={client_id}", *flags]
        began, sent = time.monotonic(), 0

        def send() -> None:
            nonlocal sent
            due = int((time.monotonic() - began) * per_second)
            lines = memoryview((b"x" * RECORD_BYTES + b"\n") * (due - sent))
            while lines and kcat.stdin:
                lines = lines[kcat.stdin.write(lines) :]
            sent = due
            time.sleep(0.005)

        with ExitStack() as stack:
            kcat = Process(command, self.folder / "kcat.log", stdin=PIPE, stdout=DEVNULL)
            stack.enter_context(repeating(send))
            stack.enter_context(kcat)
            yield


@contextmanager
def repeating(step: Callable[[], None]) -> Iterator[None]:
    ended = threading.Event()

    def repeat() -> None:
        # The process that a step writes to may be closed first.
        with suppress(BrokenPipeError, ValueError):
            while not ended.is_set():
                step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def check_healthy(cluster: Monitored, servers: list[Prometheus]) -> None:
    for prometheus in servers:
        check_dashboard(prometheus)
        # Before that, Prometheus had not scraped every broker yet.
        seen = prometheus.query(f"max_over_time(ALERTS[{RATE_SECONDS}s])")
        raised = [it for it, _ in seen if it["alertname"] not in FORECASTS or it["alertstate"] == "firing"]
        if raised:
            raise Failed(f"a healthy cluster has raised {raised}:\n{cluster.corelog('cluster', 'describe')}")
    print("ok: every query of the dashboard shows the load, and no alert is raised")


def check_mirror_alerts(cluster: Monitored, prometheus: Prometheus, source: StandaloneBroker, copier: Process) -> None:
    def is_raised(name: str, **labels: str) -> Callable[[], bool]:
        wanted = {"alertname": name, **labels}
        return lambda: any(wanted.items() <= (it["labels"] | it["annotations"]).items() for it in prometheus.alerts())

    call(cluster.binaries / "corelog", "topic", "delete", "copied", "-b", source.addresses["native"])
    runbook = "broker/docs/faults.md#a-mirror-has-stopped"
    for job in "corelog-mirror", "corelog-console":
        until(f"{job} raises the stop", is_raised("CorelogFinding", job=job, kind="mirror_stopped", runbook=runbook))
    copier.close()
    until("the lost copier raises an alert", is_raised("CorelogCopierDown"))
    print("ok: a stopped mirror and a lost copier raise alerts")


def check_prometheus(cluster: Monitored) -> None:
    folder, (copier_port, console_port) = cluster.folder, free_ports(2)
    with ExitStack() as stack:
        command = [str(cluster.binaries / "corelog-broker"), f"--data-dir={folder}/source", "--cores=1"]
        source = stack.enter_context(StandaloneBroker([*command, f"--set={SETTINGS[0]}"], folder / "source.log"))
        call(cluster.binaries / "corelog", "topic", "create", "copied", "-p1", "-b", source.addresses["native"])
        mirror = "mirror", "run", f"--source={source.addresses['kafka']}", f"--http-listen=127.0.0.1:{copier_port}"
        copier = stack.enter_context(cluster.run_corelog(*mirror))
        copier.wait_for_log("copying 1 topic")
        reader: list[str | Path] = [cluster.binaries / "corelog", "consume", "orders", "-g", "shipping", "-b", cluster.servers()]
        stack.enter_context(Process(reader, folder / "reader.log", stdout=DEVNULL))
        console = cluster.run_corelog("console", "--listen=127.0.0.1:0", f"--http-listen=127.0.0.1:{console_port}")
        stack.enter_context(console).wait_for_log("serving")
        cluster.corelog("cluster", "health", "--wait", "--strict")
        jobs = {"corelog": [*cluster.http.values()], "corelog-mirror": [copier_port], "corelog-console": [console_port]}
        servers = [stack.enter_context(Prometheus(folder, jobs, is_summed)) for is_summed in (False, True)]
        check_healthy(cluster, servers)
        check_mirror_alerts(cluster, servers[0], source, copier)


def expect_on_top(cluster: Monitored, cause: str, pattern: str) -> None:
    """The statements precede the tables. No second screen is taken."""
    screen = cluster.corelog("top")
    print(f"{cause}:\n" + re.sub("(?m)^", "    ", screen))
    if len(screen.splitlines()) > SCREEN_LINES or not re.search(pattern, screen.split("\n\n")[0]):
        raise Failed(f"the first screen of `corelog top` does not name {cause}")


def check_top(cluster: Monitored) -> None:
    def has_begun(client_id: str, field: str = "produce_bytes") -> None:
        def is_listed() -> bool:
            clients = json.loads(cluster.corelog("top", "--interval=500ms", "--format=json"))["clients"]
            return any(it["client_id"] == client_id and it[field] for it in clients)

        until(f"{client_id} has {field}", is_listed)

    with cluster.producing("runaway-job", "logs", 10 * RECORDS_PER_SECOND):
        has_begun("runaway-job")
        expect_on_top(cluster, "a flooding client", r"the busiest is client runaway-job at 127.0.0.1: [89]\d %")
        cluster.corelog("quota", "set", "--client-id=runaway-job", "producer_byte_rate=100KiB")
        has_begun("runaway-job", "throttled_ms")
        expect_on_top(cluster, "a quota", "a quota has throttled client runaway-job")
    with cluster.producing("one-key", "logs", 5 * RECORDS_PER_SECOND, "-p7"):
        has_begun("one-key")
        expect_on_top(cluster, "a hot partition", "partition logs-7 is hot")

    def starve() -> None:
        for how, seconds in (signal.SIGSTOP, 0.1), (signal.SIGCONT, 0.02):
            cluster.processes[SLOW_FOLLOWER].send_signal(how)
            time.sleep(seconds)

    cluster.corelog("broker", "drain", str(SLOW_FOLLOWER))
    with repeating(starve):
        expect_on_top(cluster, "a slow follower", rf"\A.* for follower {SLOW_FOLLOWER};")
    cluster.corelog("broker", "undrain", str(SLOW_FOLLOWER))
    cluster.disk.delay_flushes(0.05)
    expect_on_top(cluster, "a slow disk", rf"\A.* for the disk of broker {SLOW_DISK};")
    cluster.disk.delay_flushes(0)


def verify(folder: Path, binaries: Path) -> None:
    with Monitored(folder, binaries) as cluster:
        cluster.start(*cluster.ids)
        cluster.corelog("cluster", "health", "--wait")
        cluster.corelog("topic", "create", "orders", "backlog", "logs", "--partitions=12")
        (folder / "backlog").write_text("".join(f"{it}:x\n" for it in range(BACKLOG)))
        with (folder / "backlog").open() as lines:
            producer: list[str | Path] = [binaries / "corelog", "produce", "backlog", "-qK:", "-b", cluster.servers()]
            if Process(producer, stdin=lines).wait_for_exit(START):
                raise Failed("the backlog was not produced")
        cluster.corelog("group", "reset-offsets", "billing", "--topic=backlog", "--to-earliest", "--execute")
        with cluster.producing("shop", "orders", RECORDS_PER_SECOND):
            check_prometheus(cluster)
            check_top(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    parser.add_argument("--seed", help=argparse.SUPPRESS)
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    end_by_signals()
    if options.folder and os.getpid() == 1:
        try:
            verify(options.folder, options.binaries)
        except Failed as failure:
            sys.exit(f"FAILED: {failure}")
    elif not rerun_in_namespaces(0):
        sys.exit(1)


if __name__ == "__main__":
    main()
