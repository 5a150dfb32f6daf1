"""Broker processes on this machine, which keep their ports through restarts. A single broker is a cluster of one."""

import itertools
import os
import struct
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from launcher import (
    START,
    STOP,
    Command,
    Failed,
    Process,
    free_ports,
    last_line,
    run,
    until,
)

from .cli import Cli
from .metrics import scrape
from .wire import Partition, ask, metadata

DESCRIBE_QUORUM = 55


class Cluster(ExitStack):
    """Brokers 1 to `size` of Corelog or Kafka. A `with` block starts them all, and kills them at its end.

    Their data and logs go to `folder`, or with `is_temporary` to a folder in it that ends with them.
    """

    # A regular expression for the log line of a broker that serves.
    ready: str

    def __init__(self, folder: Path | None, size: int, settings: Sequence[str], is_temporary: bool) -> None:
        super().__init__()
        if is_temporary or not folder:
            folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="corelog-data-", dir=folder)))
        folder.mkdir(exist_ok=True)
        self.folder, self.log_folder, self.settings = folder, folder, settings
        self.ids: list[int] = []
        # Each broker's addresses. Kafka's controllers take the native ones.
        self.kafka: dict[int, str] = {}
        self.native: dict[int, str] = {}
        self.http: dict[int, str] = {}
        # The brokers that run.
        self.processes: dict[int, Process] = {}
        self._add(*range(1, size + 1))

    def __enter__(self) -> Self:
        try:
            self.start_stopped()
        except BaseException:
            self.close()
            raise
        return self

    def command(self, broker: int) -> Command:
        raise NotImplementedError

    def host(self, broker: int) -> str:
        return "127.0.0.1"

    def data_dir(self, broker: int) -> Path:
        return self.folder / f"broker-{broker}"

    def log(self, broker: int) -> Path:
        return self.log_folder / f"broker-{broker}.log"

    def bootstrap(self) -> str:
        return ",".join(self.kafka.values())

    def start(self, *brokers: int) -> None:
        """Starts these brokers concurrently, and waits until all are ready."""
        for it in brokers:
            self.processes[it] = self.enter_context(Process(self.command(it), self.log(it), name=f"broker {it}"))
        for it in brokers:
            try:
                self.processes[it].wait_for_log(self.ready)
            except Failed:
                self.kill(it)
                raise

    def start_stopped(self) -> None:
        self.start(*(it for it in self.ids if it not in self.processes))

    def stop(self, *brokers: int, timeout: float = STOP) -> None:
        processes = [self.processes.pop(it) for it in brokers]
        for process in processes:
            process.terminate()
        for process in processes:
            if process.wait_for_exit(timeout):
                raise Failed(f"{process.name} did not stop cleanly: {last_line(process.logged())}")

    def kill(self, *brokers: int) -> None:
        processes = [self.processes.pop(it) for it in brokers]
        for process in processes:
            process.kill()
        for process in processes:
            process.close()

    def cpu_seconds(self) -> float:
        return sum(it.cpu_seconds() for it in self.processes.values())

    def memory(self) -> int:
        return sum(it.memory() for it in self.processes.values())

    def partitions(self, topic: str | None = None, asked: int | None = None) -> list[Partition]:
        """Those of one topic or of all, as one broker knows them."""
        _, partitions = metadata(self.kafka[asked or min(self.processes)])
        return [it for it in partitions if topic in (None, it.topic)]

    def controller(self) -> int:
        """The leader of the metadata's quorum."""
        name = b"__cluster_metadata"
        # No tags in the header; one topic with partition 0; no tags behind any of the three.
        body = bytes([0, 2, len(name) + 1]) + name + struct.pack(">bi3x", 2, 0)

        def leader() -> int | None:
            response = ask(self.kafka[min(self.processes)], DESCRIBE_QUORUM, 0, body)
            error, partition_error, broker = response.take(f"xh2x{len(name)}xx4xhi")
            return broker if not error and not partition_error and broker in self.processes else None

        return until("there is a controller", leader)

    def wait_until[T](self, what: str, look: Callable[[], T | None], timeout: float = START) -> T:
        """Like `until`, but fails as soon as a broker has ended."""

        def look_while_running() -> T | None:
            for process in self.processes.values():
                process.expect_running()
            return look()

        return until(what, look_while_running, timeout, 0.5)

    def wait_until_in_sync(self) -> None:
        def is_in_sync() -> bool:
            partitions = (it for broker in self.ids for it in self.partitions(asked=broker))
            return all(it.leader > 0 and len(it.in_sync) == len(it.replicas) for it in partitions)

        until("all replicas are in sync", is_in_sync)

    def _add(self, *brokers: int) -> None:
        ports = iter(free_ports(3 * len(brokers)))
        for broker in brokers:
            self.ids.append(broker)
            for addresses in self.kafka, self.native, self.http:
                addresses[broker] = f"{self.host(broker)}:{next(ports)}"


class Corelog(Cluster):
    """Each broker has `shards`, which take the cores in turn, unless `cores` gives the brokers' setting.

    `program` replaces the broker of `binaries`, and `under` is a command that runs it.
    """

    ready = r"(?m)^http \d"
    # The cores are counted from the broker of this id.
    broker_on_first_core = 1

    def __init__(
        self,
        folder: Path | None,
        size: int,
        binaries: Path,
        settings: Sequence[str] = (),
        *,
        shards: int = 1,
        cores: str | None = None,
        program: Path | None = None,
        under: Command = (),
        is_temporary: bool = False,
    ) -> None:
        super().__init__(folder, size, settings, is_temporary)
        self.binaries, self.shards, self._cores, self._under = binaries, shards, cores, under
        self.programs = dict.fromkeys(self.ids, program or binaries / "corelog-broker")
        # A file of client settings for `corelog`.
        self.login: Path | None = None

    @property
    def corelog(self) -> Cli:
        return Cli(self.binaries / "corelog", self.servers(), self.login)

    def servers(self) -> str:
        return ",".join(self.native.values())

    def cores(self, broker: int) -> str:
        return self._cores or cores_for(self.shards, (broker - self.broker_on_first_core) * self.shards)

    def command(self, broker: int) -> Command:
        listeners = {"listen": self.native, "kafka-listen": self.kafka, "http-listen": self.http}
        flags = [f"--{name}={addresses[broker]}" for name, addresses in listeners.items()]
        flags += [f"--broker-id={broker}", f"--data-dir={self.data_dir(broker)}", f"--cores={self.cores(broker)}"]
        if len(self.ids) > 1:
            flags += ["--cluster-nodes=" + ",".join(f"{id}@{address}" for id, address in self.native.items())]
        return [*self._under, self.programs[broker], *flags, *(f"--set={it}" for it in self.settings)]

    def add_broker(self, program: Path | None = None) -> int:
        self._add(broker := max(self.ids) + 1)
        self.programs[broker] = program or self.binaries / "corelog-broker"
        self.start(broker)
        return broker

    def restart(self, broker: int, program: Path | None = None) -> None:
        self.stop(broker)
        self.programs[broker] = program or self.programs[broker]
        self.start(broker)

    def directory(self, broker: int, partition: Partition) -> Path:
        return self.data_dir(broker) / f"data/{partition.topic}-{partition.number}"

    def verify_log(self, data_dir: Path) -> None:
        run([self.binaries / "corelog", "log", "verify", "--records", data_dir], START)

    def metric(self, broker: int, name: str) -> float:
        """The sum over all labels."""
        if not (series := scrape(self.http[broker], name)):
            raise Failed(f"broker {broker} has no metric {name}")
        return sum(series.values())

    def total(self, metric: str) -> float:
        """The sum over all running brokers."""
        return sum(self.metric(it, metric) for it in self.processes)


def cores_for(shards: int, skipped: int = 0) -> str:
    """A value of `--cores`, in which shards share a core if there are too few."""
    cores = itertools.islice(itertools.cycle(sorted(os.sched_getaffinity(0))), skipped, skipped + shards)
    return "".join(f"{it}," for it in cores)
