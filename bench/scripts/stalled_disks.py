#!/usr/bin/env python3
"""Stalls a broker's file system under load. The broker must go on answering, and then survive SIGKILL without a loss.

Needs root, FUSE, loop devices and confluent-kafka. CORELOG_IO_ENGINE=epoll tests the other engine.
"""

import time

from faulty_machines import call
from launcher import Failed, Process
from rig.wire import ask
from volumes import SYNC, WRITTEN, Machines, Scenario, run_scenarios

API_VERSIONS = 18
STALL_S = 3
ANSWER_S = 1


def expect_answers(machines: Machines, seconds: float) -> None:
    """Each request has a new connection, so that all shards get some."""
    end = time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        try:
            ask(machines.kafka[1], API_VERSIONS, 0, b"")
        except OSError as error:
            raise Failed(f"ApiVersions has no answer: {error}") from error
        if (took := time.monotonic() - began) > ANSWER_S:
            raise Failed(f"ApiVersions took {took:.1f} s")
        time.sleep(0.02)


def restart_and_verify(machines: Machines) -> None:
    machines.start_stopped()
    machines.load.verify(machines.load.acknowledged())


def freeze(machines: Machines) -> None:
    load, disk = machines.load, machines.disks[1]
    load.create(SYNC, WRITTEN)
    for topic in WRITTEN, SYNC:
        with load.running(topic):
            call("fsfreeze", "--freeze", disk.mount_point)
            try:
                expect_answers(machines, STALL_S)
            finally:
                call("fsfreeze", "--unfreeze", disk.mount_point)
            load.wait_for_progress()
            machines.kill(1)
        restart_and_verify(machines)


def neighbour(machines: Machines) -> None:
    """Another program writes and fsyncs on a slow disk. ext4 then holds all changes to the inodes that it commits."""
    load, disk = machines.load, machines.disks[1]
    load.create(SYNC, WRITTEN)
    write = ["dd", "if=/dev/zero", f"of={disk.mount_point}/neighbour", "bs=1M", "count=8", "conv=fsync", "status=none"]
    for topic in WRITTEN, SYNC:
        with load.running(topic):
            disk.delay_flushes(STALL_S)
            with Process(write) as writer:
                try:
                    expect_answers(machines, 3 * STALL_S)
                finally:
                    disk.delay_flushes(0)
                writer.wait_for_exit()
            load.wait_for_progress()
            machines.kill(1)
        restart_and_verify(machines)


if __name__ == "__main__":
    run_scenarios(__doc__, (Scenario(freeze), Scenario(neighbour)), rounds=2)
