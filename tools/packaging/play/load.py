"""An idempotent producer that remembers the partition and offset of each acknowledged record."""

import itertools
import json
from collections import Counter
from pathlib import Path
from threading import Event, Thread

from confluent_kafka import KafkaError, Message, Producer

from checks import TIMEOUT_S, require
from launcher import until

TOPIC = "played"
PARTITIONS = 6
# How kcat and `corelog consume` must print records for `Load.compare`.
FORMAT = r"%p %o %s\n"


class Load:
    def __init__(self, bootstrap: str, client_config: Path | None) -> None:
        lines = client_config.read_text().splitlines() if client_config else []
        settings = dict(line.split("=", 1) for line in lines)
        self.acknowledged: list[str] = []
        self._errors: list[str] = []
        self._counts = [0] * PARTITIONS
        self._longest_s = 0.0
        self._epoch = 0
        self._stopping = Event()
        self._producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                "enable.idempotence": True,
                # Only a timeout ends a connection to a host that has vanished.
                "socket.timeout.ms": 10_000,
                "reconnect.backoff.max.ms": 1000,
                "log_level": 0,
                "statistics.interval.ms": 1000,
                "stats_cb": self._record_epoch,
                **settings,
            }
        )
        self._thread = Thread(target=self._produce, daemon=True)
        self._thread.start()

    def wait_for_progress(self) -> None:
        """Returns when each partition has acknowledged a record that was sent after this call."""
        wanted = (len(self.acknowledged) + len(self._producer)) // PARTITIONS + 50
        until("all partitions take records", lambda: self._errors or min(self._counts) > wanted)
        require(not self._errors, f"records failed: {self._errors[:3]}")

    def take_longest_wait(self) -> float:
        """The longest time to an acknowledgement since the last call, in seconds."""
        longest, self._longest_s = self._longest_s, 0
        return longest

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()
        require(self._producer.flush(TIMEOUT_S) == 0, "records were never acknowledged")
        require(not self._errors, f"records failed: {self._errors[:3]}")

    def compare(self, printed: str) -> None:
        expected, read = Counter(self.acknowledged), Counter(printed.splitlines())
        lost, extra = list(expected - read), list(read - expected)
        require(not lost, f"{len(lost)} acknowledged records are lost or moved: {lost[:3]}")
        # After an epoch bump, no broker can recognise librdkafka's retries (its issue 4953).
        cause = f"with the producer at epoch {self._epoch}"
        require(not extra, f"{len(extra)} records are duplicated or unknown, {cause}: {extra[:3]}")

    def _record_epoch(self, statistics: str) -> None:
        self._epoch = max(self._epoch, json.loads(statistics)["eos"]["producer_epoch"])

    def _produce(self) -> None:
        numbers = itertools.count()
        while not self._stopping.wait(0.02):
            for partition in range(PARTITIONS):
                value = f"{next(numbers):0100}".encode()
                self._producer.produce(TOPIC, value, partition=partition, on_delivery=self._record)
            self._producer.poll(0)

    def _record(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self._errors.append(str(error))
            return
        partition, value = message.partition(), message.value()
        assert partition is not None and value is not None
        self.acknowledged.append(f"{partition} {message.offset()} {value.decode()}")
        self._counts[partition] += 1
        self._longest_s = max(self._longest_s, message.latency() or 0)
