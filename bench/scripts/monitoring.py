#!/usr/bin/env python3
"""Checks that an operator sees what is wrong, on six brokers of two shards.

Under a known load, a real Prometheus evaluates every query of the dashboard and raises no alert. Then a
mirror stops, and the shipped rules must notice. Last, with a flooding client, a hot partition, a quota, a slow
follower and a slow disk in turn, the first screen of `corelog top` must name the cause.

It needs root, for its namespaces and for the slow disk.
"""

import argparse
import re
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from subprocess import DEVNULL

from faulty_machines import (
    add_seed_and_folder,
    mount_disks,
    rerun_in_namespaces,
    verify_if_in_namespaces,
)
from launcher import (
    Failed,
    Process,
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
from rig.background import LineProducer, repeating
from rig.cluster import Corelog
from rig.script import command_line

SETTINGS = ("journal.file.bytes=4MiB", "shard.memory.bytes=256MiB", "offsets.topic.num.partitions=3")
SLOW_DISK, SLOW_FOLLOWER = 2, 5
SCREEN_LINES = 24
# They extrapolate this test's minutes to a day, and fire only if that holds for much longer.
FORECASTS = {"CorelogDiskFillsUp", "CorelogTopicsOutgrowDisk"}


class Monitored(Corelog):
    def __init__(self, folder: Path, binaries: Path) -> None:
        super().__init__(folder, BROKERS, binaries, SETTINGS, cores=str(SHARDS))
        self.disk = mount_disks(self, [SLOW_DISK], 0, "ext4")[SLOW_DISK]

    def data_dir(self, broker: int) -> Path:
        return self.disk.mount_point / "data" if broker == SLOW_DISK else super().data_dir(broker)

    def run_corelog(self, *arguments: str) -> Process:
        return Process([*self.corelog.command, *arguments], self.folder / f"{arguments[0]}.log")

    def producing(self, client_id: str, topic: str, per_second: int, *flags: str) -> LineProducer:
        """Runs kcat, with librdkafka's defaults."""
        command = ["kcat", "-P", "-b", self.bootstrap(), "-t", topic, f"-Xclient.id={client_id}", *flags]
        return LineProducer(command, self.folder / "kcat.log", per_second, lambda _: b"x" * RECORD_BYTES)


def check_healthy(cluster: Monitored, servers: list[Prometheus]) -> None:
    for prometheus in servers:
        check_dashboard(prometheus)
        # Before that, Prometheus had not scraped every broker yet.
        seen = prometheus.query(f"max_over_time(ALERTS[{RATE_SECONDS}s])")
        raised = [it for it, _ in seen if it["alertname"] not in FORECASTS or it["alertstate"] == "firing"]
        if raised:
            raise Failed(f"a healthy cluster has raised {raised}:\n{cluster.corelog('cluster', 'describe')}")
    print("ok: every query of the dashboard shows the load, and no alert is raised")


def check_mirror_alerts(cluster: Monitored, prometheus: Prometheus, source: Corelog, copier: Process) -> None:
    def is_raised(name: str, **labels: str) -> Callable[[], bool]:
        wanted = {"alertname": name, **labels}
        return lambda: any(wanted.items() <= (it["labels"] | it["annotations"]).items() for it in prometheus.alerts())

    source.corelog("topic", "delete", "copied")
    runbook = "broker/docs/faults.md#a-mirror-has-stopped"
    for job in "corelog-mirror", "corelog-console":
        until(f"{job} raises the stop", is_raised("CorelogFinding", job=job, kind="mirror_stopped", runbook=runbook))
    copier.close()
    until("the lost copier raises an alert", is_raised("CorelogCopierDown"))
    print("ok: a stopped mirror and a lost copier raise alerts")


def check_prometheus(cluster: Monitored) -> None:
    folder, (copier_http, console_http) = cluster.folder, (f"127.0.0.1:{it}" for it in free_ports(2))
    with ExitStack() as stack:
        source = stack.enter_context(Corelog(folder / "source", 1, cluster.binaries, SETTINGS[:1], cores="1"))
        source.corelog("topic", "create", "copied", "-p1")
        mirror = "mirror", "run", f"--source={source.bootstrap()}", f"--http-listen={copier_http}"
        copier = stack.enter_context(cluster.run_corelog(*mirror))
        copier.wait_for_log("copying 1 topic")
        reader = [*cluster.corelog.command, "consume", "orders", "-g", "shipping"]
        stack.enter_context(Process(reader, folder / "reader.log", stdout=DEVNULL))
        console = cluster.run_corelog("console", "--listen=127.0.0.1:0", f"--http-listen={console_http}")
        stack.enter_context(console).wait_for_log("serving")
        cluster.corelog("cluster", "health", "--wait", "--strict")
        jobs = {"corelog": [*cluster.http.values()], "corelog-mirror": [copier_http], "corelog-console": [console_http]}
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
            clients = cluster.corelog.json("top", "--interval=500ms")["clients"]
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


def verify(options: argparse.Namespace) -> None:
    with Monitored(options.folder, options.binaries) as cluster:
        cluster.corelog("cluster", "health", "--wait")
        cluster.corelog("topic", "create", "orders", "backlog", "logs", "--partitions=12")
        cluster.corelog("produce", "backlog", "-qK:", stdin="".join(f"{it}:x\n" for it in range(BACKLOG)))
        cluster.corelog("group", "reset-offsets", "billing", "--topic=backlog", "--to-earliest", "--execute")
        with cluster.producing("shop", "orders", RECORDS_PER_SECOND):
            check_prometheus(cluster)
            check_top(cluster)


def main() -> None:
    parser = command_line(__doc__)
    add_seed_and_folder(parser, argparse.SUPPRESS)
    verify_if_in_namespaces(verify, parser.parse_args())
    sys.exit(not rerun_in_namespaces(0))


if __name__ == "__main__":
    main()
