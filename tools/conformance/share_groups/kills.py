"""Workers process numbered records, while leaders, coordinators, workers and the whole cluster are killed."""

import signal
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

from cluster import Cluster
from launcher import Command, Failed, Process, until
from rig.share_ledger import Ledger

GROUP, DEAD_LETTERS = "workers", "dlq.jobs"
# All workers share the narrow topic's partition. Each has several of the wide topic's.
TOPICS = {"narrow": 1, "wide": 12}
VICTIMS = ("leader", "coordinator", "worker", "cluster") * 2
GROUP_SETTINGS = (
    "share.auto.offset.reset=earliest",
    # Kills must not use up a record's deliveries.
    "share.delivery.count.limit=10",
    f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
    "errors.deadletterqueue.copy.record.enable=true",
)


class Run(ExitStack):
    """Has one worker for each of `modes`."""

    def __init__(self, cluster: Cluster, program: Command, modes: Sequence[Sequence[str]]) -> None:
        super().__init__()
        self.cluster, self.ledger, self.produced = cluster, Ledger(), 0
        self.commands = [[*program, cluster.bootstrap(), GROUP, ",".join(TOPICS), *it] for it in modes]
        self.workers: dict[int, Process] = {}
        self.reports: list[Path] = []

    def check(self, records: int) -> str:
        for topic, partitions in TOPICS.items():
            self.cluster.corelog("topic", "create", topic, f"--partitions={partitions}")
        self.cluster.corelog("topic", "create", DEAD_LETTERS, "--config=errors.deadletterqueue.group.enable=true")
        self.cluster.corelog("config", "set", "--group", GROUP, *GROUP_SETTINGS)
        for index in range(len(self.commands)):
            self.start_worker(index)
        for victim in VICTIMS:
            self.work_through_kill(victim, records // len(VICTIMS))
        self.wait_for_no_lag()
        if idle := [it.name for it in self.reports if not self.ledger.confirmations_by_report[it]]:
            raise Failed(f"no acknowledgement was confirmed to {idle}")
        repeated = self.ledger.processings - self.produced
        outcome = f"{self.produced} records, {len(VICTIMS)} kills, {repeated} processed again"
        self.check_nothing_returns()
        letters = set(map(int, self.cluster.corelog("consume", DEAD_LETTERS, "--exit-at-end").split()))
        self.ledger.check_dead_letters(letters)
        return f"{outcome}, {len(letters)} dead letters"

    def work_through_kill(self, victim: str, records: int) -> None:
        def have_joined() -> bool:
            return len(self.cluster.describe("group", GROUP)[0]["members"]) >= len(self.workers)

        self.wait("all workers have joined", have_joined, step=0.5)
        self.cluster.wait_until_in_sync()
        brokers = {
            "leader": self.cluster.describe("topic", "narrow")[0]["partitions"][0]["leader"],
            "coordinator": self.cluster.describe("group", GROUP)[0]["coordinator_broker"],
        }
        confirmed = len(self.ledger.confirmed)
        self.produce(records)
        self.wait("the workers are busy", lambda: len(self.ledger.confirmed) > confirmed + records // 10, step=0.01)
        if len(self.ledger.processed) == self.produced:
            raise Failed(f"the workers had finished before the {victim} was killed")
        if victim in brokers:
            self.cluster.kill(brokers[victim])
        elif victim == "worker":
            self.workers[0].close()
            self.start_worker(0)
        else:
            self.cluster.kill_and_restart()
        self.wait(f"all is processed after the {victim}'s kill", lambda: len(self.ledger.processed) >= self.produced)
        self.cluster.start_stopped()

    def check_nothing_returns(self) -> None:
        """After a kill of everything, a new worker gets only new records."""
        while self.workers:
            self.workers.popitem()[1].close()
        self.cluster.kill_and_restart()
        self.cluster.wait_until_in_sync()
        first_new, last = self.produced, Ledger()
        self.produce(1000)
        self.start_worker(0)
        self.wait_for_no_lag()
        last.read(self.reports[-1])
        if min(last.processed) < first_new:
            raise Failed(f"record {min(last.processed)} returned after a restart")

    def start_worker(self, index: int) -> None:
        report = self.cluster.folder / f"worker-{len(self.reports)}"
        with report.open("wb") as file:
            worker = Process(self.commands[index], report.with_suffix(".log"), name=report.name, stdout=file)
        self.workers[index] = self.enter_context(worker)
        self.reports.append(report)

    def produce(self, records: int) -> None:
        """Pauses the workers meanwhile, so that they have a backlog on any machine."""
        for worker in self.workers.values():
            worker.send_signal(signal.SIGSTOP)
        for topic in TOPICS:
            numbers = range(self.produced, self.produced + records // len(TOPICS))
            lines = "".join(f"{it}:{it}\n" for it in numbers)
            self.cluster.corelog("produce", topic, "--quiet", "-K:", "-Xbatch.size=4096", stdin=lines)
            self.produced = numbers.stop
        for worker in self.workers.values():
            worker.send_signal(signal.SIGCONT)

    def wait_for_no_lag(self) -> None:
        self.wait("the lag is 0", lambda: self.cluster.describe("group", GROUP)[0]["lag"] == 0, step=0.5)
        self.read_reports()
        self.ledger.check_complete(self.produced)

    def wait(self, what: str, condition: Callable[[], bool], step: float = 0.1) -> None:
        def look() -> bool:
            self.read_reports()
            return condition()

        until(what, look, step=step)

    def read_reports(self) -> None:
        for report in self.reports:
            self.ledger.read(report)
        for worker in self.workers.values():
            worker.expect_running()
