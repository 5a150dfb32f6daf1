"""The verified load, on one topic that loses no record."""

import json
from pathlib import Path

from launcher import Failed
from rig.verified_load import Topic, VerifiedLoad

TOPIC = "played"
PARTITIONS = 6


class Load(VerifiedLoad):
    # Records pile up while no broker runs.
    in_flight_max, progress_records = 10_000, 50

    def __init__(self, bootstrap: str, client_config: Path | None) -> None:
        lines = client_config.read_text().splitlines() if client_config else []
        settings = {
            "bootstrap.servers": bootstrap,
            # Only a timeout ends a connection to a host that has vanished.
            "socket.timeout.ms": 10_000,
            "reconnect.backoff.max.ms": 1000,
            "statistics.interval.ms": 1000,
            "stats_cb": self._record_epoch,
        }
        super().__init__(settings | dict(line.split("=", 1) for line in lines))
        self._epoch = 0
        self.add(Topic(TOPIC, partitions=PARTITIONS, value_bytes=(100,)))
        self.start()

    def count(self) -> int:
        return sum(self.acknowledged().values())

    def compare(self, printed: str) -> None:
        try:
            self.check(self.topics[0], self.acknowledged(), printed, TOPIC)
        except Failed as why:
            # After an epoch bump, no broker can recognise librdkafka's retries (its issue 4953).
            raise Failed(f"{why}, with the producer at epoch {self._epoch}") from None

    def _record_epoch(self, statistics: str) -> None:
        self._epoch = max(self._epoch, json.loads(statistics)["eos"]["producer_epoch"])
