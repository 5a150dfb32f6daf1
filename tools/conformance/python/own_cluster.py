"""Dedicated brokers, for checks that restart or kill them. The other checks share theirs."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from rig.cluster import Corelog
from rig.local_cluster import LocalCluster

SMALL_JOURNAL = "journal.file.bytes=4MiB"


def own_broker(*settings: str) -> Corelog:
    program = Path(os.environ["BROKER"])
    return Corelog(None, 1, program.parent, [SMALL_JOURNAL, *settings], cores="1", program=program)


@contextmanager
def own_cluster(brokers: int, *settings: str) -> Iterator[LocalCluster]:
    with tempfile.TemporaryDirectory(prefix="own-cluster-", ignore_cleanup_errors=True) as folder:
        flags = [
            f"--brokers={brokers}", f"--data-dir={folder}/data", "--cores=1", "--program", os.environ["BROKER"],
            *(f"--set={it}" for it in (SMALL_JOURNAL, "offsets.topic.num.partitions=3", *settings)),
        ]
        with LocalCluster(os.environ["CORELOG"], flags, Path(folder, "log")) as cluster:
            yield cluster
