"""A dedicated broker, for checks that restart it. The other checks share one."""

import os
import shutil
import signal
import subprocess
import tempfile


class OwnBroker:
    """A context manager that stops the processes and deletes their data on exit."""

    def __init__(self, *settings):
        self.settings = settings
        self.folder = tempfile.mkdtemp(prefix="own-broker-")
        self.address = "127.0.0.1:0"
        self.process = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *error):
        self.end(signal.SIGKILL)
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self):
        """Starts on the previous port, and waits until the broker is ready."""
        command = [
            os.environ["BROKER"], "--data-dir", f"{self.folder}/data", "--cores", "1", "--listen", "127.0.0.1:0",
            "--http-listen", "127.0.0.1:0", "--kafka-listen", self.address, "--set", "journal.file.bytes=4MiB",
            *(f"--set={setting}" for setting in self.settings),
        ]
        with open(f"{self.folder}/log", "a") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        for line in self.process.stdout:
            name, address = line.split()
            if name == "kafka":
                self.address = address
                return
        with open(f"{self.folder}/log") as log:
            raise RuntimeError(f"the broker did not start: {log.read()[-500:]}")

    def end(self, how):
        """Sends a signal and waits for the end."""
        self.process.send_signal(how)
        self.process.stdout.close()
        self.process.wait(30)
