"""A dedicated cluster, for checks that kill brokers. The other checks share one."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from launcher import LocalCluster


class OwnCluster(LocalCluster):
    """A context manager that stops the processes and deletes their data on exit."""

    def __init__(self, brokers, *settings):
        self.folder = Path(tempfile.mkdtemp(prefix="own-cluster-"))
        flags = [
            f"--brokers={brokers}", f"--data-dir={self.folder}/data", "--cores=1", "--program", os.environ["BROKER"],
            *(f"--set={it}" for it in ("journal.file.bytes=4MiB", "offsets.topic.num.partitions=3", *settings)),
        ]
        super().__init__(os.environ["CORELOG"], flags, self.folder / "log")
        self.address, self.native = self.description["kafka"], self.description["native"]

    def __exit__(self, *error):
        # Its brokers end with it.
        self.close()
        shutil.rmtree(self.folder, ignore_errors=True)

    def corelog(self, *arguments):
        subprocess.run([os.environ["CORELOG"], "--brokers", self.native, *arguments], check=True, stdout=subprocess.DEVNULL)
