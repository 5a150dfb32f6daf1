"""A dedicated broker, for checks that restart it. The other checks share one."""

import os
import shutil
import tempfile
from pathlib import Path

from launcher import ANY_PORT, StandaloneBroker


class OwnBroker:
    """A context manager that stops the processes and deletes their data on exit."""

    def __init__(self, *settings):
        self.settings = settings
        self.folder = tempfile.mkdtemp(prefix="own-broker-")
        self.address = ANY_PORT
        self.process = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *error):
        self.process.close()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self):
        """Starts on the previous port, and waits until the broker is ready."""
        command = [
            os.environ["BROKER"], "--data-dir", f"{self.folder}/data", "--cores", "1", "--set", "journal.file.bytes=4MiB",
            *(f"--set={setting}" for setting in self.settings),
        ]
        self.process = StandaloneBroker(command, Path(self.folder, "log"), kafka=self.address)
        self.address = self.process.addresses["kafka"]

    def end(self, how):
        """Sends a signal and waits for the end."""
        with self.process:
            self.process.stop(how)
