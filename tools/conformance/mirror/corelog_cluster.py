"""Corelog as a target."""

import signal
import subprocess
from contextlib import ExitStack
from pathlib import Path

from client import TIMEOUT, Client
from launcher import Failed, LocalCluster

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
        corelog, log = binaries / "corelog", Path(f"{directory}.log")
        flags = f"--data-dir={directory}", *flags, *(f"--set={it}" for it in SETTINGS)
        self._cluster = stack.enter_context(LocalCluster(corelog, flags, log))
        described, login = self._cluster.description, {}
        self.certificates = directory / "security"
        self.program = [str(corelog), f"--brokers={described['native']}"]
        if file := described.get("client_config"):
            self.program.append(f"--client-config={file}")
            login = dict(it.split("=", 1) for it in Path(file).read_text().splitlines())
        super().__init__(described["kafka"], login)

    def crash_and_restart(self) -> None:
        """Kills the first of several brokers."""
        self._cluster.stop_broker(1, signal.SIGKILL)
        self._cluster.start_stopped()

    def attempt(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [*self.program, *words]
        return subprocess.run(
            command, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False
        )

    def command(self, *words: str, fails_with: str = "") -> str:
        ended = self.attempt(*words)
        printed = ended.stdout + ended.stderr
        if ended.returncode != bool(fails_with) or fails_with not in printed:
            raise Failed(f"`corelog {' '.join(words)}` exits with {ended.returncode}: {printed}")
        return printed
