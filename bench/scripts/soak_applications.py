"""The applications of soak.py, which all check their own results."""

import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from java_load import JavaLoad, java_command
from launcher import Failed, Process, free_ports, require, until
from mixed_load import GROUPS, Acknowledgement, MixedLoad
from mixed_topics import JOBS, TIERING, TOPICS, Reader
from rig.cluster import Corelog
from rig.share_ledger import Ledger
from soak_cluster import SoakCluster
from timelines import Span

# To read all records again from the object store.
READ_AGAIN_S = 900
SHARE_WORKERS = 2


class Applications:
    """The mixed load with its mirror and a share group, Java's transactions, and `corelog-bench --verify`."""

    def __init__(self, cluster: SoakCluster, jars: Path, load: MixedLoad) -> None:
        self._cluster, self.load = cluster, load
        self.processes: list[Process] = []
        self._start_mirror()

        tls = "security.protocol=SSL", "ssl.truststore.type=PEM", f"ssl.truststore.location={cluster.authority}"
        copiers, compacted = (JavaLoad(it, cluster, jars, settings=tls) for it in ("Copiers", "CompactedLoad"))
        # The copiers' 26 clients connect when a restarted broker leads again. Each TLS handshake costs Java far more CPU
        # than the broker, and Java's wait for a CPU would count as the brokers' latency.
        copiers.raise_priority()
        self._java = copiers, compacted
        self._reported: set[tuple[str, str, str]] = set()
        cluster.corelog("config", "set", "--group=workers", "share.auto.offset.reset=earliest")
        worker = *java_command("ShareWorker", cluster.folder, jars, tls), cluster.bootstrap(), "workers", JOBS.name
        self._ledger, self._reports = Ledger(), [cluster.log_folder / f"worker-{it}.txt" for it in range(SHARE_WORKERS)]
        for report in self._reports:
            self._start(report.stem, *worker, "explicit", "batch_optimized", output=report)

        self._start_verifier()
        self.wait_for_progress()
        # The copiers read all their records again in the end.
        for topic in {it.topic for it in cluster.partitions() if it.topic.startswith(("input", "output"))}:
            cluster.corelog("config", "set", "--topic", topic, *TIERING)

    @contextmanager
    def without_verifier(self) -> Iterator[None]:
        """It would end at a full disk, or after an hour. The next one gets a new topic."""
        self._finish_verifier()
        (topic,) = {it.topic for it in self._cluster.partitions() if it.topic.startswith("corelog-bench")}
        self._cluster.corelog("topic", "delete", topic)
        yield
        self._start_verifier()

    def wait_for_progress(self) -> None:
        self.load.wait_for_progress()
        for it in self._java:
            it.wait_for_progress()
        self._await_workers()

    def raise_errors(self) -> None:
        self.load.raise_errors()
        for process in self.processes:
            process.expect_running()

    def take_acknowledgements(self) -> list[Acknowledgement]:
        """Of Java's, only those that took over a second."""
        slow = {it for load in self._java for it in re.findall(r"(?m)^slow: (\S+) (\S+Z) (\S+Z)$", load.logged())}
        new, self._reported = slow - self._reported, slow
        found = [Acknowledgement(Span(Span.at(began).began, Span.at(ended).ended), of) for of, began, ended in new]
        return found + [self.load.acknowledgements.get() for _ in range(self.load.acknowledgements.qsize())]

    def verify_mirror(self) -> str:
        """Before `finish` stops retention: the source then keeps expired records that the mirror may have deleted."""
        return self._standby.corelog("mirror", "verify", *self._source, "--records", timeout=READ_AGAIN_S).strip()

    def finish(self) -> None:
        self.load.stop_producing()
        self._await_workers()
        self._ledger.check_complete(self.load.sent[JOBS.name])
        print(self.load.finish())
        # `mirror verify` tolerates other offsets while a group runs.
        until("the groups' offsets are mirrored", lambda: committed(self._standby) == committed(self._cluster), step=1)
        require(self._cluster.total("remote_fetch_bytes_total"), "no record was read from the object store")
        print(f"the share group has processed {len(self._ledger.processed):,} records, {self._ledger.processings:,} times")
        for it in self._java:
            print(it.finish(READ_AGAIN_S))
        self._finish_verifier()

    def _start_verifier(self) -> None:
        cluster = self._cluster
        bench = cluster.binaries / "corelog-bench", f"--brokers={cluster.servers()}", f"--client-config={cluster.login}"
        self._verifier = self._start("verifier", *bench, "--verify", "--cluster=3", "--duration=3600", "--rate=100")

    def _finish_verifier(self) -> None:
        self.processes.remove(self._verifier)
        if self._verifier.stop(signal.SIGUSR1, READ_AGAIN_S):
            raise Failed(f"the verifier has found a fault, or could not judge:\n{self._verifier.logged()}")

    def _start(self, name: str, *command: str | Path, output: Path | None = None) -> Process:
        stdout = self._cluster.enter_context(output.open("wb")) if output else None
        process = Process(command, self._cluster.log_folder / f"{name}.log", name=name, stdout=stdout)
        self.processes.append(self._cluster.enter_context(process))
        return process

    def _start_mirror(self) -> None:
        cluster, topics = self._cluster, "|".join(it.name for it in TOPICS)
        self._standby = Corelog(cluster.folder / "standby", 1, cluster.binaries, ["shard.memory.bytes=256MiB"])
        self._standby.log_folder = cluster.log_folder / "standby"
        self._standby.log_folder.mkdir()
        self.processes += cluster.enter_context(self._standby).processes.values()
        copier, console = (f"127.0.0.1:{it}" for it in free_ports(2))
        self.metrics = {"corelog": [*cluster.http.values()], "corelog-mirror": [copier], "corelog-console": [console]}
        self._source = f"--source={cluster.bootstrap()}", f"--source-config={cluster.login}"
        mirror = *self._standby.corelog.command, "mirror", "run", *self._source, f"--topic={topics}"
        self.copier = self._start("copier", *mirror, "--security=none", f"--http-listen={copier}")
        self._start("console", *cluster.corelog.command, "console", "--listen=127.0.0.1:0", f"--http-listen={console}")
        until("all are mirrored", lambda: {it.topic for it in self._standby.partitions()} >= {it.name for it in TOPICS})
        self.load.add_reader(Reader("the mirror's consumer", TOPICS, self.load.sent), self._standby)

    def _await_workers(self) -> None:
        def has_processed() -> bool:
            self.raise_errors()
            for report in self._reports:
                self._ledger.read(report)
            return self._ledger.processed.issuperset(range(sent))

        sent = self.load.sent[JOBS.name]
        until("the share group has processed all records", has_processed, step=0.5)


def committed(cluster: Corelog) -> dict[tuple[str, str, int], int]:
    """The offsets of the mixed load's groups."""
    groups = (group for name in GROUPS for group in cluster.corelog.json("group", "describe", name))
    return {(group["group"], it["topic"], it["partition"]): it["committed"] for group in groups for it in group["offsets"]}
