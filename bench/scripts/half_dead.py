#!/usr/bin/env python3
# mypy: allow-untyped-calls
"""Twelve exactly-once copiers of Java's client work through faults that leave brokers half dead.

No client may get a fatal error, records that are sent during a fault must be copied while it lasts, and the output
must equal the input. Needs root, FUSE, loop devices, nftables, a C compiler, a JDK and a dynamically linked broker.
"""

import argparse
import itertools
import os
import random
import signal
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from clusters import Corelog
from faulty_machines import FaultyMachines, rerun_in_namespaces
from launcher import Failed, Process, end_by_signals, until
from peers import ROOT

FAULTS = (
    "failed-disk", "large-packets-lost", "clock-ahead", "slow-disk", "power-cut", "one-link-cut", "all-disks-slow",
    "pauses", "clock-behind", "isolated-one-way",
)
# Progress counts from here on, when sessions and leases have expired.
ONSET_S = 10
# The clients' default `transaction.timeout.ms`.
PROGRESS_S = 60
# Includes a demoted broker's probation.
RECOVERY_S = 600
MONTH_S = 30 * 86_400


class Counts(NamedTuple):
    sent: int
    copied: int
    aborts: int


class Copiers:
    program = "Copiers"

    def __init__(self, cluster: Corelog, jars: Path, *arguments: str) -> None:
        command = [
            "java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
            "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
            "-cp", f"{jars}/*", f"{ROOT}/tools/conformance/java/{self.program}.java",
            cluster.kafka_servers().removeprefix("kafka://"), *arguments,
        ]
        log, name = cluster.folder / f"{self.program}.log", f"{self.program}.java"
        self._process = cluster.enter_context(Process(command, log, name=name, stdin=PIPE, stdout=PIPE))

    def counts(self) -> Counts:
        self._process.write_line("")
        line = self._process.read_line(RECOVERY_S)
        if not line[:1].isdigit():
            raise Failed(f"{self.program}.java has ended: {line}")
        return Counts(*map(int, line.split()))

    def wait_for_progress(self) -> None:
        # The round after `sent` may be under way already.
        begun = self.counts().sent + 1
        until(f"{self.program}.java has made progress", lambda: self.counts().copied > begun, PROGRESS_S, 0.2)

    def finish(self) -> str:
        try:
            report = self._process.communicate(timeout=2 * PROGRESS_S)[0].decode()
        except subprocess.TimeoutExpired:
            raise Failed("the output cannot be read to its end") from None
        if self._process.returncode:
            raise Failed(report)
        return report.strip()


def inject(fault: str, cluster: FaultyMachines, victim: int, undo: ExitStack) -> None:
    """`undo` gets the steps that must precede `FaultyMachines.heal`."""
    others, disk = [it for it in cluster.ids if it != victim], cluster.disks[victim]
    match fault:
        case "failed-disk":
            disk.fail()
            undo.callback(disk.mount)
            undo.callback(disk.unmount)
            undo.callback(cluster.kill, victim)
        case "slow-disk":
            disk.delay_flushes(0.3)
        case "all-disks-slow":
            for each in cluster.disks.values():
                each.delay_flushes(0.2)
        case "large-packets-lost":
            for other in others:
                cluster.lose_packets(victim, other, above_bytes=1400)
        case "one-link-cut":
            cluster.cut(victim, others[0])
        case "isolated-one-way":
            for other in others:
                cluster.lose_packets(other, victim)
        case "clock-ahead":
            cluster.shift_clock(victim, MONTH_S)
        case "clock-behind":
            cluster.shift_clock(victim, -MONTH_S)
        case "pauses":
            is_over = threading.Event()
            thread = threading.Thread(target=keep_pausing, args=(cluster.processes[victim].pid, is_over))
            thread.start()
            undo.callback(thread.join)
            undo.callback(is_over.set)
        case "power-cut":
            for process in cluster.processes.values():
                process.send_signal(signal.SIGSTOP)
            for broker in cluster.ids:
                cluster.kill(broker)
                cluster.disks[broker].power_off()
                cluster.disks[broker].power_on()
            cluster.cut(victim, *others)
            cluster.start(*others)
        case _:
            raise ValueError(fault)


def keep_pausing(pid: int, is_over: threading.Event) -> None:
    """For longer and shorter than a session."""
    for seconds in itertools.cycle((4, 1, 2)):
        os.kill(pid, signal.SIGSTOP)
        is_over.wait(seconds)
        os.kill(pid, signal.SIGCONT)
        if is_over.wait(0.5):
            return


def recover(cluster: FaultyMachines, copiers: Copiers) -> None:
    """Ends with leaders and coordinators on every broker, so that the next fault hits some."""

    def has_recovered() -> bool:
        copiers.counts()
        if ended := [broker for broker, process in cluster.processes.items() if process.poll() is not None]:
            raise Failed(f"brokers {ended} have ended")
        partitions = [it for broker in cluster.ids for it in cluster.partitions(broker)]
        if any(len(it.in_sync) < len(it.replicas) for it in partitions):
            return False
        if all(it.leader == it.replicas[0] for it in partitions):
            return True
        elect = [str(cluster.binaries / "corelog"), "topic", "elect", "--brokers", cluster.servers()]
        subprocess.run(elect, capture_output=True, timeout=RECOVERY_S, check=False)
        return False

    cluster.heal()
    until("all replicas are in sync under their preferred leaders", has_recovered, RECOVERY_S, 0.5)
    copiers.wait_for_progress()


def verify(options: argparse.Namespace) -> None:
    with FaultyMachines(options.folder, options.binaries, options.seed) as cluster:
        cluster.start(*cluster.ids)
        copiers = Copiers(cluster, options.jars)
        copiers.wait_for_progress()
        victims = itertools.cycle(random.Random(options.seed).sample(cluster.ids, len(cluster.ids)))
        for fault in itertools.islice(itertools.cycle(options.only or FAULTS), options.faults):
            victim, began = next(victims), time.monotonic()
            role = "controller" if victim == cluster.controller() else "broker"
            print(f"{time.strftime('%T')} {fault}, {role} {victim}: ", end="", flush=True)
            with ExitStack() as undo:
                inject(fault, cluster, victim, undo)
                time.sleep(ONSET_S)
                copiers.wait_for_progress()
            ended = time.monotonic()
            print(f"copied within {ended - began:.0f} s, ", end="", flush=True)
            recover(cluster, copiers)
            print(f"recovered in {time.monotonic() - ended:.0f} s, {copiers.counts().aborts} aborts so far", flush=True)
        print(copiers.finish())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("jars", type=Path, help="a directory with Kafka 4's client and SLF4J")
    parser.add_argument("--binaries", type=Path, default=ROOT / "target/release")
    parser.add_argument("--faults", type=int, default=20, help="how many (default: 20)")
    parser.add_argument("--only", action="append", choices=FAULTS, help="this kind of fault; may be repeated")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help="chooses the brokers")
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    end_by_signals()
    if options.folder and os.getpid() == 1:
        try:
            verify(options)
        except Failed as failure:
            sys.exit(f"FAILED: {failure}")
    elif not rerun_in_namespaces(options.seed):
        sys.exit(1)


if __name__ == "__main__":
    main()
