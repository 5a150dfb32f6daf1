"""Three brokers of three shards each. Unlike those of `corelog cluster start`, they keep their ports if all are killed."""

import os
from pathlib import Path
from typing import Any

from launcher import Failed, until
from rig.cluster import Corelog

BROKERS, SHARDS = 3, 3
SETTINGS = (
    "journal.file.bytes=8MiB",
    "shard.memory.bytes=128MiB",
    "socket.request.max.bytes=64MiB",
    "offsets.topic.num.partitions=3",
    # Kafka's session timeout: on a small machine the clients starve the brokers of CPU.
    "broker.session.timeout.ms=9000",
    # A killed worker keeps its partitions this long.
    "group.share.session.timeout.ms=15000",
)


class Cluster(Corelog):
    def __init__(self) -> None:
        binaries, program = Path(os.environ["CORELOG"]).parent, Path(os.environ["BROKER"])
        super().__init__(None, BROKERS, binaries, SETTINGS, shards=SHARDS, program=program)

    def kill_and_restart(self) -> None:
        self.kill(*self.ids)
        self.start_stopped()

    def describe(self, what: str, *names: str) -> Any:
        """Retries while leaders are being elected."""

        def attempt() -> Any:
            try:
                return self.corelog.json(what, "describe", *names)
            except Failed as why:
                raise ConnectionError(why) from None

        return until(f"the {what} is described", attempt, step=0.5)
