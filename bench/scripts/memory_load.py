"""The topics and clients of memory_limits.py, in Kafka's protocol over TLS.

A topic repeats a few batches, so that clients cost little and a consumer knows each offset's bytes.
"""

import itertools
import random
import socket
import ssl
import struct
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

from figures.raw_client import BATCH_HEADER, FETCH_BYTES, FETCH_WAIT_MS
from launcher import START, Failed
from rig.wire import (
    CREATE_TOPICS,
    FETCH,
    LENGTH_ENDS_AT,
    PRODUCE,
    array,
    host_and_port,
    record_batch,
    request,
    string,
)

# The broker sets the base offset and the leader epoch, which come before this.
MAGIC_AT = 16
EMPTY_BATCH_BYTES = 61
# The defaults of Java's consumer.
RECEIVE_BUFFER_BYTES, RESPONSE_BYTES = 64 << 10, 50 << 20
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "file.delete.delay.ms": "0"}


def batch(records: int, value_bytes: int, is_compressed: bool) -> bytes:
    """Batches of different sizes have different keys."""
    values = random.Random(value_bytes)
    fields = [(f"{value_bytes}-{it}".encode(), values.randbytes(value_bytes)) for it in range(records)]
    return record_batch(fields, codec="gzip" if is_compressed else "none")


@dataclass
class Topic:
    """Every `period_s`, its producer sends `burst` requests. A request, also a consumer's, has `width` partitions."""

    name: str
    settings: dict[str, str]
    partitions: int
    width: int
    records: int
    value_bytes: Iterable[int]
    period_s: float
    consumers: int
    burst: int = 1
    batches: list[bytes] = field(init=False)

    def __post_init__(self) -> None:
        self.is_compacted = self.settings.get("cleanup.policy") == "compact"
        self.batches = [batch(self.records, it, self.is_compacted) for it in self.value_bytes]

    def batch_at(self, partition: int, offset: int) -> bytes:
        return self.batches[(partition + offset // self.records) % len(self.batches)]

    def share(self, number: int) -> list[int]:
        return [(number * self.width + it) % self.partitions for it in range(self.width)]


def topics() -> list[Topic]:
    tiered = TIERED | {"segment.bytes": str(16 << 20)}
    large = tiered | {"max.message.bytes": str(9 << 20)}
    trickle = TIERED | {"segment.bytes": str(1 << 20)}
    compacted = {"cleanup.policy": "compact", "segment.bytes": str(1 << 20)}
    return [
        Topic("wide", {"durability": "written"}, 2000, 50, 4, [50, 300, 1100], period_s=0.1, consumers=40),
        Topic("tiered", tiered, 8, 2, 10, [9000, 15000, 24000, 41000, 99000], period_s=120, burst=300, consumers=32),
        Topic("large", large, 2, 1, 1, [8_000_000, 2_500_000], period_s=30, burst=8, consumers=16),
        Topic("compacted", compacted, 4, 2, 200, [200, 400, 700], period_s=0.3, consumers=8),
        # Its objects are small, and get merged. Before that, records of waiting responses leave the disk.
        Topic("trickle", trickle, 4, 2, 4, [1000, 9000], period_s=0.25, consumers=4),
    ]


class Connection(ExitStack):
    """To one broker, for one topic."""

    def __init__(self, address: str, tls: ssl.SSLContext, topic: Topic) -> None:
        super().__init__()
        self.address, self.tls, self.topic = address, tls, topic
        # The correlation id, the topic, and the number of partitions.
        self.head_bytes = 14 + len(topic.name)
        self.connect()

    def connect(self) -> None:
        self.close()
        self.socket = self.enter_context(self.tls.wrap_socket(socket.socket(), server_hostname="127.0.0.1"))
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.settimeout(START)
        self.socket.connect(host_and_port(self.address))

    def send(self, api: int, version: int, head: bytes, of_topic: bytes) -> None:
        self.socket.sendall(request(api, version, head + array([string(self.topic.name)]) + of_topic))

    def read(self, length: int) -> memoryview:
        rest = whole = memoryview(bytearray(length))
        while rest:
            if not (count := self.socket.recv_into(rest)):
                raise ConnectionError(f"the broker closed a connection for {self.topic.name}")
            rest = rest[count:]
        return whole

    def response(self) -> memoryview:
        return self.read(int.from_bytes(self.read(4), "big"))

    def create(self) -> None:
        settings = array([string(name) + string(value) for name, value in self.topic.settings.items()])
        layout = struct.pack(">ihi", self.topic.partitions, 1, 0)
        self.send(CREATE_TOPICS, 2, b"", layout + settings + struct.pack(">ib", 1000 * START, 0))
        result = bytes(self.response()[self.head_bytes :])
        if any(result[:2]):
            raise Failed(f"{self.topic.name} is not created: {result!r}")

    def produce(self, partitions: Sequence[int], ends: list[int]) -> int:
        """Appends each partition's next batch. Returns their bytes."""
        batches = {it: self.topic.batch_at(it, ends[it]) for it in partitions}
        shares = array([struct.pack(">ii", it, len(data)) + data for it, data in batches.items()])
        self.send(PRODUCE, 3, struct.pack(">hhi", -1, -1, 1000 * START), shares)
        for partition, error, offset in struct.iter_unpack(">ihq8x", self.response()[self.head_bytes : -4]):
            if error or offset != ends[partition]:
                raise Failed(f"a produce to {self.topic.name}-{partition} got error {error} and offset {offset}")
            ends[partition] += self.topic.records
        return len(shares)

    def send_fetch(self, offsets: dict[int, int]) -> None:
        partitions = [struct.pack(">iqi", it, offset, FETCH_BYTES) for it, offset in offsets.items()]
        self.send(FETCH, 4, struct.pack(">iiiib", -1, FETCH_WAIT_MS, 1, RESPONSE_BYTES, 0), array(partitions))

    def fetched(self) -> Iterator[tuple[int, int, memoryview]]:
        """Each partition with its high watermark and its batches."""
        rest = self.response()[self.head_bytes + 4 :]
        while rest:
            partition, error, end, length = struct.unpack_from(">ihq12xi", rest)
            if error:
                raise Failed(f"a fetch of {self.topic.name}-{partition} got error {error}")
            yield partition, end, rest[30 : 30 + max(length, 0)]
            rest = rest[30 + max(length, 0) :]


@dataclass
class Client:
    """One producer or consumer, with what it has seen."""

    connection: Connection
    stop: threading.Event
    moved_bytes: int = 0
    largest_batch: int = 0
    skipped_offsets: int = 0
    reconnections: int = 0
    longest_wait_s: float = 0

    def produce(self) -> None:
        topic = self.connection.topic
        ends = [0] * topic.partitions
        for number in itertools.count(1):
            began = time.monotonic()
            self.moved_bytes += self.connection.produce(topic.share(number), ends)
            self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - began)
            if self.stop.wait(0 if number % topic.burst else topic.period_s):
                return

    def consume(self, number: int) -> None:
        """Like Java's consumer, it sends the next fetch, and reads the response only after its work."""
        offsets, draws = dict.fromkeys(self.connection.topic.share(number), 0), random.Random(number)
        waiting_since = None
        while not self.stop.is_set():
            self.connection.send_fetch(offsets)
            if waiting_since is None:
                self.stop.wait(draws.uniform(2, 8))
                waiting_since = time.monotonic()
            try:
                fetched = list(self.connection.fetched())
            except ConnectionError:
                # The broker must close it if compaction has removed records of the waiting response.
                if not self.connection.topic.is_compacted:
                    raise
                self.connection.connect()
                self.reconnections += 1
                fetched = []
            self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - waiting_since)
            for partition, end, batches in fetched:
                if batches:
                    # It goes to the end of the next fetch, so that no partition starves.
                    offsets[partition] = self.check(partition, offsets.pop(partition), end, batches)
                    waiting_since = None
            # A consumer that has run out of records seeks back, and now and then any other does.
            is_idle = waiting_since is not None and all(offsets[it] == end for it, end, _ in fetched)
            if is_idle or draws.random() < 0.1:
                records = self.connection.topic.records
                offsets |= {it: draws.randrange(0, max(end, 1), records) for it, end, _ in fetched}

    def check(self, partition: int, offset: int, end: int, batches: memoryview) -> int:
        """Compares the batches with those that were produced. Returns the next offset."""
        topic = self.connection.topic
        # Compaction must keep the last batch of each set of keys.
        kept_from = end - len(topic.batches) * topic.records if topic.is_compacted else 0
        while batches:
            base, length, last_delta = BATCH_HEADER.unpack_from(batches)
            found, batches = batches[: LENGTH_ENDS_AT + length], batches[LENGTH_ENDS_AT + length :]
            if not offset <= base <= max(offset, kept_from):
                raise Failed(f"{topic.name}-{partition} has a batch at {base} where {offset} comes next")
            is_emptied = base < kept_from and len(found) == EMPTY_BATCH_BYTES
            expected = topic.batch_at(partition, base)
            if not is_emptied and not (len(found) == len(expected) and expected.endswith(found[MAGIC_AT:])):
                raise Failed(f"{topic.name}-{partition} has other bytes at {base} than were produced")
            self.moved_bytes += len(found)
            self.largest_batch = max(self.largest_batch, len(found))
            self.skipped_offsets += base - offset
            offset = base + last_delta + 1
        return offset
