"""Corelog as a target or a source."""

import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

from client import TIMEOUT, Client
from launcher import Failed
from rig.local_cluster import LocalCluster

SETTINGS = [
    "journal.file.bytes=4MiB",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=1",
    "socket.request.max.bytes=8MiB",
    # Kafka's value, because JVMs starve the brokers on a small machine.
    "broker.session.timeout.ms=9000",
]


class Corelog(Client):
    def __init__(self, stack: ExitStack, binaries: Path, directory: Path, *flags: str) -> None:
        self._stack, self._corelog, self._log = (
            stack,
            binaries / "corelog",
            Path(f"{directory}.log"),
        )
        self._flags = f"--data-dir={directory}", *flags, *(f"--set={it}" for it in SETTINGS)
        self.certificates = directory / "security"
        self._start()

    def _start(self) -> None:
        cluster = LocalCluster(self._corelog, self._flags, self._log)
        self._cluster = self._stack.enter_context(cluster)
        described, login = cluster.description, {}
        self.program = cluster.corelog.command
        self.as_source = [f"--source={described['kafka']}"]
        if file := described.get("client_config"):
            self.as_source.append(f"--source-config={file}")
            login = dict(it.split("=", 1) for it in Path(file).read_text().splitlines())
        super().__init__(described["kafka"], login)

    def crash_and_restart(self) -> None:
        """Kills the first of several brokers."""
        self._cluster.stop_broker(1, signal.SIGKILL)
        self._cluster.start_stopped()

    def crash(self) -> None:
        """Kills all brokers at once."""
        for broker in self._cluster.description["brokers"]:
            self._cluster.signal_broker(broker["id"], signal.SIGKILL)
        self._cluster.close()

    def restart(self) -> None:
        """After a crash."""
        self._start()

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self._cluster.corelog.attempt(*words, timeout=2 * TIMEOUT)

    def command(self, *words: str, fails_with: str = "") -> str:
        ended = self.attempt(*words)
        printed = ended.stdout + ended.stderr
        if ended.returncode != bool(fails_with) or fails_with not in printed:
            raise Failed(f"`corelog {' '.join(words)}` exits with {ended.returncode}: {printed}")
        return printed
