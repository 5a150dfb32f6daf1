"""A dedicated cluster, for checks that kill brokers. The other checks share one."""

import json
import os
import shutil
import signal
import subprocess
import tempfile


class OwnCluster:
    """A context manager that stops the processes and deletes their data on exit."""

    def __init__(self, brokers, *settings):
        self.folder = tempfile.mkdtemp(prefix="own-cluster-")
        command = [
            os.environ["CORELOG"], "cluster", "start", "--brokers", str(brokers), "--data-dir", self.folder, "--free-ports",
            "--cores", "1", "--program", os.environ["BROKER"], "--format", "json", "--set", "journal.file.bytes=4MiB",
            "--set", "offsets.topic.num.partitions=3",
        ]
        for setting in settings:
            command += ["--set", setting]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        self._wait_until_all_serve()
        return self

    def __exit__(self, *error):
        # Its brokers end with it.
        self.process.kill()
        self.process.communicate()
        shutil.rmtree(self.folder, ignore_errors=True)

    def _wait_until_all_serve(self):
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"the cluster did not start: {self.process.stderr.read()[-500:]}")
        told = json.loads(line)
        self.address, self.native = told["kafka"], told["native"]
        self.pids = {broker["id"]: broker["pid"] for broker in told["brokers"]}

    def corelog(self, *arguments):
        subprocess.run([os.environ["CORELOG"], "--brokers", self.native, *arguments], check=True, stdout=subprocess.DEVNULL)

    def kill(self, broker, how=signal.SIGKILL):
        """Waits until the command reports the broker's exit."""
        os.kill(self.pids[broker], how)
        while "has ended" not in (line := self.process.stderr.readline()):
            assert line, "the whole cluster has ended"

    def start_again(self):
        self.process.send_signal(signal.SIGUSR1)
        self._wait_until_all_serve()
