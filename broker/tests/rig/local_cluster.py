"""`corelog cluster start`, for scripts that need its certificates, or run what users run."""

import json
import os
import signal
from pathlib import Path
from subprocess import PIPE

from launcher import STOP, Command, Environment, Process, until

from . import Json
from .cli import Cli


class LocalCluster(Process):
    """Its brokers serve on free ports. `description` is its JSON."""

    def __init__(
        self, corelog: str | Path, flags: Command, log: Path | None = None, env: Environment = None
    ) -> None:
        command = [corelog, "cluster", "start", "--free-ports", "--format=json", *flags]
        super().__init__(command, log, name="the cluster", stdout=PIPE, env=env)
        with self._starting():
            self.description: Json = json.loads(self.read_line())
        self.address: str = self.description["kafka"]
        self.corelog = Cli(corelog, self.description["native"], self.description.get("client_config"))

    def signal_broker(self, broker: int, how: int) -> None:
        (pid,) = (it["pid"] for it in self.description["brokers"] if it["id"] == broker)
        os.kill(pid, how)

    def stop_broker(self, broker: int, how: int = signal.SIGTERM) -> None:
        """Waits until the command has noticed the broker's exit."""
        assert self.log, "it needs a log"
        report, seen = f"broker {broker} has ended", len(self.logged())
        self.signal_broker(broker, how)
        until(report, lambda: report in self.logged()[seen:], STOP)

    def start_stopped(self) -> None:
        """Waits until all brokers serve again."""
        self.send_signal(signal.SIGUSR1)
        self.description = json.loads(self.read_line())
