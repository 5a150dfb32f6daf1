#!/usr/bin/env python3
"""Proves that an upgraded cluster moves nothing until it is asked to.

    bench/scripts/upgrade_balancing.py OLD/corelog-broker [--binaries target/release] [--folder DIR]

OLD is a build of feature level 5. Four of its brokers, of which one is empty, are upgraded one by one, with all waits
of balancing cut short. No replica and no preferred leader may change: under a new controller beside old brokers, after
finalizing, and while a broker is dead. Then one topic is pinned and balancing is turned on: the other must even out.
Last, a new cluster must have balancing on, and refuse OLD. If anything fails, the brokers' files and logs stay.
"""

from collections import Counter
from pathlib import Path

from launcher import Command, Failed, require, run_main, until
from rig.cluster import Corelog
from rig.script import absolute, command_line, kept_on_failure

INTERVAL_MS, DEAD_AFTER_MS = 50, 500
# Enough for a fenced broker to count as dead.
ROUNDS = 2 * DEAD_AFTER_MS // INTERVAL_MS
# OLD does not know these. The disk is shared with whatever else is on the machine.
BALANCING = (
    f"balance.interval.ms={INTERVAL_MS}", f"balance.dead.after.ms={DEAD_AFTER_MS}", "balance.stable.after.ms=0",
    "balance.backoff.ms=0", "balance.disk.high.percent=100", "balance.disk.low.percent=100",
)
VOTERS, EMPTY_BROKER = (1, 2, 3), 4
PARTITIONS = 8
BY_HAND, BY_CONTROLLER = "by-hand", "by-controller"


class MixedCluster(Corelog):
    def __init__(self, folder: Path, size: int, binaries: Path, old: Path, program: Path | None = None) -> None:
        super().__init__(folder, size, binaries, ["journal.file.bytes=4MiB"], program=program)
        self.old, self.new = old, binaries / "corelog-broker"

    def command(self, broker: int) -> Command:
        settings = BALANCING if self.programs[broker] == self.new else ()
        return [*super().command(broker), *(f"--set={it}" for it in settings)]

    def restart(self, broker: int, program: Path | None = None) -> None:
        super().restart(broker, program)
        self.wait_until_in_sync()

    def run(self, words: str) -> str:
        return self.corelog(*words.split())

    def is_balancing(self) -> bool:
        return bool(self.metric(self.controller(), "balance_enabled"))

    def replicas(self) -> dict[tuple[str, int], list[int]]:
        return {(it.topic, it.number): it.replicas for it in self.partitions()}

    def upgraded_sum(self, name: str) -> float:
        return sum(self.metric(it, name) for it in self.processes if self.programs[it] == self.new)

    def wait_for_rounds(self) -> None:
        before = self.upgraded_sum("balance_rounds_total")
        until(f"{ROUNDS} rounds pass", lambda: self.upgraded_sum("balance_rounds_total") >= before + ROUNDS)


class Upgrade:
    def __init__(self, cluster: MixedCluster) -> None:
        self._cluster = cluster
        cluster.run(f"broker drain {EMPTY_BROKER} --yes")
        cluster.run(f"topic create {BY_HAND} {BY_CONTROLLER} --partitions {PARTITIONS} --replication-factor 2")
        for index in range(PARTITIONS):
            cluster.run(f"topic reassign {BY_HAND} --partition {index} --replicas 2,1 --yes")
        cluster.run(f"broker undrain {EMPTY_BROKER}")
        until("the topic is placed", lambda: self._of(BY_HAND) == [[2, 1]] * PARTITIONS)
        cluster.wait_until_in_sync()
        self._placed = cluster.replicas()
        print(f"four old brokers have {self._counts(BY_HAND, BY_CONTROLLER)} replicas", flush=True)

    def mix(self) -> None:
        cluster = self._cluster
        controller = cluster.controller()
        for broker in set(VOTERS) - {controller}:
            cluster.restart(broker, cluster.new)

        def has_new_controller() -> bool:
            if cluster.controller() == controller:
                cluster.restart(controller, cluster.old)
            return bool(cluster.controller() != controller)

        until("a new build is the controller", has_new_controller)
        self._expect_no_move("under a new controller beside two old brokers")

    def finalize(self) -> None:
        cluster = self._cluster
        for broker in [it for it in cluster.ids if cluster.programs[it] == cluster.old]:
            cluster.restart(broker, cluster.new)
        cluster.run("config set --cluster auto.balance.enable=true")
        self._expect_no_move("with balancing on before finalizing")
        require(cluster.is_balancing(), "balancing is off")
        cluster.run("config unset --cluster auto.balance.enable")
        cluster.run("cluster upgrade --finalize --yes")
        self._expect_no_move("after finalizing")
        require(not cluster.is_balancing(), "balancing is on")

    def kill_controller(self) -> None:
        cluster = self._cluster
        victim = cluster.controller()
        cluster.kill(victim)
        until(f"broker {victim} is fenced", lambda: all(victim not in it.in_sync for it in cluster.partitions()))
        self._expect_no_move("while the last controller is dead")
        cluster.start(victim)
        cluster.wait_until_in_sync()

    def turn_on(self) -> None:
        cluster = self._cluster
        cluster.run("config set --cluster balance.dead.after.ms=900000")
        cluster.run(f"topic reassign {BY_HAND} --replicas 2,1 --yes")
        pinned = self._of(BY_HAND)
        cluster.run("config set --cluster auto.balance.enable=true")
        share = 2 * PARTITIONS // len(cluster.ids)
        until("the replicas are even", lambda: self._counts(BY_CONTROLLER) == [share] * len(cluster.ids))
        cluster.wait_for_rounds()
        require(self._of(BY_HAND) == pinned, "a pinned partition has moved")
        counts = f"{self._counts(BY_CONTROLLER)} replicas, and the pinned one {self._counts(BY_HAND)}"
        print(f"with balancing on, the other topic has {counts}", flush=True)

    def _expect_no_move(self, when: str) -> None:
        cluster = self._cluster
        cluster.wait_for_rounds()
        require(cluster.replicas() == self._placed, f"replicas have moved {when}: {cluster.replicas()}")
        require(cluster.upgraded_sum("balance_moves_total") == 0, f"a move has started {when}")
        print(f"nothing moves in {ROUNDS} rounds {when}", flush=True)

    def _of(self, topic: str) -> list[list[int]]:
        return [replicas for (name, _), replicas in sorted(self._cluster.replicas().items()) if name == topic]

    def _counts(self, *topics: str) -> list[int]:
        counts = Counter(broker for topic in topics for replicas in self._of(topic) for broker in replicas)
        return [counts[it] for it in self._cluster.ids]


def join_new_cluster(cluster: MixedCluster) -> None:
    require(cluster.is_balancing(), "a new cluster has balancing off")
    try:
        cluster.add_broker(cluster.old)
    except Failed as why:
        require("feature level" in str(why), f"the old build fails for another reason: {why}")
        print(f"a new cluster has balancing on, and refuses the old build: {why}", flush=True)
    else:
        raise Failed("the old build has joined a new cluster")
    cluster.run("cluster health --wait --timeout 1m")


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("old", type=absolute, help="the older corelog-broker")
    arguments.add_argument("--folder", type=Path, help="for the brokers' data")
    options = arguments.parse_args()
    builds = options.binaries, options.old
    with kept_on_failure(options.folder) as folder:
        with MixedCluster(folder / "upgraded", EMPTY_BROKER, *builds, program=options.old) as cluster:
            upgrade = Upgrade(cluster)
            upgrade.mix()
            upgrade.finalize()
            upgrade.kill_controller()
            upgrade.turn_on()
        with MixedCluster(folder / "new", len(VOTERS), *builds) as cluster:
            join_new_cluster(cluster)


if __name__ == "__main__":
    run_main(main)
