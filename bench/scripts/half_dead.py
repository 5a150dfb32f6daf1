#!/usr/bin/env python3
"""Twelve exactly-once copiers of Java's client work through faults that leave brokers half dead.

No client may get a fatal error, records that are sent during a fault must be copied while it lasts, and the output
must equal the input. Needs root, FUSE, loop devices, nftables, a C compiler, a JDK and a dynamically linked broker.
"""

import argparse
import itertools
import os
import random
import signal
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from threading import Event

from faulty_machines import (
    FaultyMachines,
    add_seed_and_folder,
    rerun_in_namespaces,
    verify_if_in_namespaces,
)
from java_load import JavaLoad
from rig.background import Background
from rig.script import command_line

FAULTS = (
    "failed-disk", "large-packets-lost", "clock-ahead", "slow-disk", "power-cut", "one-link-cut", "all-disks-slow",
    "pauses", "clock-behind", "isolated-one-way",
)
# Progress counts from here on, when sessions and leases have expired.
ONSET_S = 10
# Includes a demoted broker's probation.
RECOVERY_S = 600
MONTH_S = 30 * 86_400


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
            undo.enter_context(Background(partial(keep_pausing, cluster.processes[victim].pid)))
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


def keep_pausing(pid: int, is_over: Event) -> None:
    """For longer and shorter than a session."""
    for seconds in itertools.cycle((4, 1, 2)):
        os.kill(pid, signal.SIGSTOP)
        is_over.wait(seconds)
        os.kill(pid, signal.SIGCONT)
        if is_over.wait(0.5):
            return


def recover(cluster: FaultyMachines, copiers: JavaLoad) -> None:
    """Ends with leaders and coordinators on every broker, so that the next fault hits some."""

    def has_recovered() -> bool:
        copiers.counts()
        partitions = [it for broker in cluster.ids for it in cluster.partitions(asked=broker)]
        if any(len(it.in_sync) < len(it.replicas) for it in partitions):
            return False
        if all(it.leader == it.replicas[0] for it in partitions):
            return True
        cluster.corelog.attempt("topic", "elect", timeout=RECOVERY_S)
        return False

    cluster.heal()
    cluster.wait_until("all replicas are in sync under their preferred leaders", has_recovered, RECOVERY_S)
    copiers.wait_for_progress()


def verify(options: argparse.Namespace) -> None:
    with FaultyMachines(options.folder, options.binaries, options.seed) as cluster:
        copiers = JavaLoad("Copiers", cluster, options.jars)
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
    parser = command_line(__doc__)
    parser.add_argument("jars", type=Path, help="a directory with Kafka 4's client and SLF4J")
    parser.add_argument("--faults", type=int, default=20, help="how many (default: 20)")
    parser.add_argument("--only", action="append", choices=FAULTS, help="this kind of fault; may be repeated")
    add_seed_and_folder(parser, "chooses the brokers")
    options = parser.parse_args()
    verify_if_in_namespaces(verify, options)
    sys.exit(not rerun_in_namespaces(options.seed))


if __name__ == "__main__":
    main()
