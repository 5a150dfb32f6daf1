#!/usr/bin/env python3
"""Runs everything at once for two hours, on three brokers with TLS and unequal shards, beside a build and fsync loops.

librdkafka, Java and the Rust client use transactions, compaction, tiered topics, a share group and a mirror. The
cluster begins on an older build. Each minute has a step: the upgrade of a broker, a kill, a full disk, moves between
brokers or between shards, or a read from the object store. Upgrades, kills and full disks are *faults*, from which
everything must recover within 30 s.

- No acknowledged record may be lost, doubled or reordered.
- Outside faults, no record may take a second longer than the slowest bare fsync beside it. No record or commit may
  take three times the step's slowest fsync plus 100 ms, unless CPU starvation or a move explains that.
- Each ERROR or failover in a broker's log, each problem of the copier, each error of librdkafka and each alert of the
  shipped rules must fall into a fault.
- The brokers' memory, descriptors and disks must level off. A restart would hide a leak, so the kills are in the first
  sixth of the run, and at its end.

It needs root for loop devices, confluent-kafka, a JDK and Prometheus.
"""

import argparse
import gc
import itertools
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from launcher import Failed, Process, run_main
from mixed_load import MixedLoad
from mixed_topics import TIERED
from monitoring_queries import Prometheus
from rig import ROOT
from rig.background import Background
from rig.script import absolute, command_line, kept_on_failure
from soak_applications import Applications
from soak_cluster import FULL_S, RECOVERY_S, SoakCluster
from soak_judge import JUDGING_DELAY_S, Judge
from timelines import Span, time_of_day

# After the last kill, the caches and the allocator's pages must fill before the second third begins.
LEVEL_MINUTES = 60
REBUILD = 'while cargo build --locked --package corelog-broker --target-dir "$0"; do rm -r "$0"; done'

# It returns what it has done.
Step = Callable[[], str]


class Soak:
    def __init__(self, cluster: SoakCluster, applications: Applications, judge: Judge, step_s: float) -> None:
        self._cluster, self._applications, self._judge, self._step_s = cluster, applications, judge, step_s
        self._began = time.monotonic()

    def run(self, minutes: int) -> None:
        # The clients have been finding their leaders and coordinators.
        self._applications.take_acknowledgements()
        for step in self._steps(60 * minutes):
            self._take(step)
        if minutes >= LEVEL_MINUTES:
            self._judge.judge_levels()
        else:
            print(f"Memory, descriptors and disks are not judged in less than {LEVEL_MINUTES} minutes.")
        for _ in 2 * [*self._cluster.ids]:
            self._take(partial(self._inject, self._cluster.kill_one))
        self._take(self._applications.verify_mirror)

    def _steps(self, seconds: float) -> Iterator[Step]:
        def kill_if_early() -> str:
            return kill() if time.monotonic() < self._began + seconds / 6 else "nothing happened"

        def fill() -> str:
            with self._applications.without_verifier():
                return self._inject(cluster.fill_disk, FULL_S)

        cluster, read_store = self._cluster, partial(self._applications.load.read_again, TIERED)
        upgrade, kill = (partial(self._inject, it) for it in (cluster.upgrade_one, cluster.kill_one))
        to_shards, to_brokers = (partial(self._move, it) for it in (cluster.move_to_shards, cluster.move_replicas))
        cycle = to_shards, kill_if_early, to_brokers, fill, read_store, kill_if_early, kill_if_early
        yield from (to_brokers, upgrade, kill, upgrade, upgrade, cluster.finalize, *cycle)
        yield from itertools.takewhile(lambda _: time.monotonic() < self._began + seconds, itertools.cycle(cycle))

    def _inject(self, fault: Step, held_s: float = 0) -> str:
        """`held_s` is how long the step keeps the fault up. All other time counts as recovery."""
        began, done = time.monotonic(), fault()
        self._cluster.wait_until_in_sync()
        self._applications.wait_for_progress()
        self._judge.faults.append(span := Span.since(began))
        if (seconds := span.seconds - held_s) > RECOVERY_S:
            self._judge.failures.append(f"the recovery from the fault of {time_of_day(began)} took {seconds:.0f} s")
        return f"{done}; the fault ended after {span.seconds:.0f} s"

    def _move(self, move: Step) -> str:
        began, done = time.monotonic(), move()
        self._judge.moves.append(Span.since(began))
        return done

    def _take(self, step: Step) -> None:
        began = time.monotonic()
        print(f"minute {(began - self._began) / 60:.0f}, {time_of_day(began)}: ", end="", flush=True)
        print(step())
        self._applications.wait_for_progress()
        self._watch(began + self._step_s - JUDGING_DELAY_S)
        acknowledgements = self._applications.take_acknowledgements()
        self._watch(time.monotonic() + JUDGING_DELAY_S)
        self._judge.judge_step(acknowledgements)
        sys.stdout.flush()

    def _watch(self, until: float) -> None:
        while (left := until - time.monotonic()) > 0:
            time.sleep(min(left, 1))
            for process in self._cluster.processes.values():
                process.expect_running()
            self._applications.raise_errors()
            self._judge.raise_errors()
            self._judge.sample_usage()


def run(options: argparse.Namespace, evidence: Path) -> None:
    with ExitStack() as stack:
        cluster = stack.enter_context(SoakCluster(evidence, options.binaries, options.old, options.set))
        producers, consumers = Background(), Background()
        stack.callback(consumers.stop)
        stack.callback(producers.stop)
        applications = Applications(cluster, options.jars, MixedLoad(cluster, cluster.client_settings, producers, consumers))
        if not options.no_build:
            rebuild = "sh", "-c", REBUILD, f"{cluster.folder}/target"
            build = Process(rebuild, evidence / "build.log", name="the build", cwd=ROOT)
            applications.processes.append(stack.enter_context(build))
        with Prometheus(evidence, applications.metrics, is_summed=False) as prometheus, Background() as samplers:
            prometheus.wait_for_log("Server is ready")
            judge = Judge(cluster, prometheus, samplers)
            Soak(cluster, applications, judge, options.step_seconds).run(options.minutes)
            applications.finish()
        # It would report the brokers' stop.
        applications.copier.close()
        cluster.stop(*cluster.ids)
        judge.judge_run(applications.load.errors)
        for broker in cluster.ids:
            cluster.verify_log(cluster.data_dir(broker))
    if judge.failures:
        raise Failed("\n".join(judge.failures))


def main() -> None:
    parser = command_line(__doc__)
    add = parser.add_argument
    add("old", type=absolute, help="the corelog-broker of a release with feature level 7 or more")
    add("jars", type=absolute, help="the folder of Kafka 4's jars")
    add("--minutes", type=int, default=120, help="a shorter run still takes each kind of step (default: 120)")
    add("--step-seconds", type=int, default=60, help="the least time from one step to the next (default: 60)")
    add("--no-build", action="store_true", help="start no build, because another one runs on this machine")
    add("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of the brokers; may be repeated")
    add("--keep", action="store_true", help="keep the logs and samples even if the run passes")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("mounting loop devices needs root")
    # A full collection stops the threads that time the acknowledgements for a quarter of a second.
    gc.set_threshold(*gc.get_threshold()[:2], 1 << 30)
    with kept_on_failure(keep=options.keep) as evidence:
        print(f"Logs and samples go to {evidence}.", flush=True)
        run(options, evidence)
    print("passed")


if __name__ == "__main__":
    run_main(main)
