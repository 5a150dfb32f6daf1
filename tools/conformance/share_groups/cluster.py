"""Three brokers of three shards each. Unlike those of `corelog cluster start`, they keep their ports if all are killed."""

import json
import os
import subprocess
from contextlib import ExitStack
from itertools import cycle, islice
from pathlib import Path
from typing import Any

from launcher import ANY_PORT, START, Failed, Process, free_ports, last_line, until

BROKERS, SHARDS = (1, 2, 3), 3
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


class Cluster(ExitStack):
    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        addresses = (f"127.0.0.1:{it}" for it in free_ports(2 * len(BROKERS)))
        self._native, self._kafka = ({it: next(addresses) for it in BROKERS} for _ in range(2))
        self._running: dict[int, Process] = {}
        self.address = ",".join(self._kafka.values())
        self.start_stopped()

    def start_stopped(self) -> None:
        nodes = ",".join(f"{broker}@{address}" for broker, address in self._native.items())
        cores = ",".join(map(str, islice(cycle(os.sched_getaffinity(0)), SHARDS)))
        for broker in set(BROKERS) - set(self._running):
            command = [
                os.environ["BROKER"], f"--broker-id={broker}", f"--data-dir={self.folder}/broker-{broker}", f"--cores={cores}",
                f"--listen={self._native[broker]}", f"--kafka-listen={self._kafka[broker]}", f"--http-listen={ANY_PORT}",
                f"--cluster-nodes={nodes}", *(f"--set={it}" for it in SETTINGS),
            ]
            self._running[broker] = self.enter_context(Process(command, self.folder / f"broker-{broker}.log"))
        for process in self._running.values():
            process.wait_for_log("http 127.0.0.1")

    def kill(self, *brokers: int) -> None:
        for broker in brokers:
            self._running[broker].kill()
        for broker in brokers:
            self._running.pop(broker).close()

    def kill_and_restart(self) -> None:
        self.kill(*BROKERS)
        self.start_stopped()

    def corelog(self, *arguments: str, stdin: str = "") -> str:
        command = [os.environ["CORELOG"], "--brokers", ",".join(self._native.values()), *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=START, check=False)
        if done.returncode:
            raise Failed(last_line(done.stderr))
        return done.stdout

    def describe(self, what: str, *names: str) -> Any:
        """Retries while leaders are being elected."""

        def attempt() -> Any:
            try:
                return json.loads(self.corelog(what, "describe", *names, "--format=json"))
            except Failed as why:
                raise ConnectionError(why) from None

        return until(f"the {what} is described", attempt, step=0.5)

    def wait_until_in_sync(self, *topics: str) -> None:
        def is_in_sync() -> bool:
            described = self.describe("topic", "__consumer_offsets", *topics)
            return all(len(it["in_sync_replicas"]) == len(BROKERS) for topic in described for it in topic["partitions"])

        until("all replicas are in sync", is_in_sync, step=0.5)
