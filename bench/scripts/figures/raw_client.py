# mypy: allow-untyped-calls
"""Producers and consumers in Kafka's protocol that never look into a batch, and so leave the cores to the brokers.

A load is an iterator that yields the bytes that it has moved. https://kafka.apache.org/protocol has the messages.
"""

import functools
import itertools
import multiprocessing.connection
import os
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple

from clusters import ask
from launcher import START, Failed

PRODUCE, FETCH, LIST_OFFSETS = 0, 1, 2
LATEST, EARLIEST_LOCAL, LATEST_TIERED = -1, -4, -5
RECORD_BYTES = 1024
# The defaults of Java's client.
IN_FLIGHT, FETCH_WAIT_MS, FETCH_BYTES = 5, 500, 1 << 20
# A batch's base offset, length and last offset delta.
BATCH_HEADER = struct.Struct(">qi11xi")
LENGTH_ENDS_AT = 12


class Refused(Failed):
    """A response has an error code."""


def crc32c(data: bytes) -> int:
    table = list(range(256))
    for _ in range(8):
        table = [it >> 1 ^ (0x82F63B78 if it & 1 else 0) for it in table]
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    rest, encoded = number << 1 ^ number >> 63, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


@functools.cache
def batch_of(count: int) -> bytes:
    """Random values without keys, from a producer that is not idempotent."""
    value, now = varint(-1) + varint(RECORD_BYTES), int(time.time() * 1000)
    records = (b"\0\0" + varint(delta) + value + os.urandom(RECORD_BYTES) + b"\0" for delta in range(count))
    checked = struct.pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count)
    checked += b"".join(varint(len(it)) + it for it in records)
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


class Connection(ExitStack):
    """To one broker, for one topic. A request names one partition."""

    def __init__(self, port: int, topic: str) -> None:
        super().__init__()
        self.socket = self.enter_context(socket.create_connection(("127.0.0.1", port), START))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses = self.enter_context(self.socket.makefile("rb"))
        self.name, self.topic = topic, struct.pack(f">ih{len(topic)}si", 1, len(topic), topic.encode(), 1)
        self.buffer = memoryview(bytearray(2 * FETCH_BYTES))

    def request(self, api: int, version: int, head: bytes, partition: bytes) -> bytes:
        body = struct.pack(">hhih", api, version, 0, -1) + head + self.topic + partition
        return struct.pack(">i", len(body)) + body

    def response(self, head_bytes: int) -> memoryview:
        """What follows the partition's error code. The next response overwrites it."""
        (length,) = struct.unpack(">i", self.responses.read(4))
        if self.responses.readinto(self.buffer[:length]) < length:
            raise ConnectionError("the response is incomplete")
        partition = self.buffer[4 + head_bytes + len(self.topic) : length]
        index, error = struct.unpack_from(">ih", partition)
        if error:
            raise Refused(f"error {error} for {self.name}-{index}")
        return partition[6:]

    def produce_request(self, partition: int, batch: bytes) -> bytes:
        head = struct.pack(">hhi", -1, -1, 30_000)
        return self.request(PRODUCE, 3, head, struct.pack(">ii", partition, len(batch)) + batch)

    def fetch(self, partition: int, offset: int) -> tuple[int, int]:
        """The next offset, and the bytes of the whole batches before it."""
        head = struct.pack(">iiiib", -1, FETCH_WAIT_MS, 1, FETCH_BYTES, 0)
        self.socket.sendall(self.request(FETCH, 4, head, struct.pack(">iqi", partition, offset, FETCH_BYTES)))
        # Two offsets, no aborted transactions, and the length come first.
        batches, position = self.response(4)[24:], 0
        while position + BATCH_HEADER.size <= len(batches):
            base_offset, length, last_delta = BATCH_HEADER.unpack_from(batches, position)
            if position + LENGTH_ENDS_AT + length > len(batches):
                break
            if not base_offset <= offset <= base_offset + last_delta:
                raise Failed(f"{self.name}-{partition} has a batch at {base_offset} where {offset} comes next")
            offset, position = base_offset + last_delta + 1, position + LENGTH_ENDS_AT + length
        return offset, position


class Topic(NamedTuple):
    """With the Kafka port of the broker that leads all its partitions."""

    port: int
    name: str
    partitions: int = 1

    def offset(self, which: int, partition: int = 0) -> int:
        name = bytes([len(self.name) + 1]) + self.name.encode()
        body = struct.pack(f">xibb{len(name)}sbiiq3x", -1, 0, 2, name, 2, partition, -1, which)
        error, offset = ask(self.port, LIST_OFFSETS, 9, body).take(f"6x{len(name)}x5xh8xq")
        if error:
            raise Refused(f"error {error} for the offsets of {self.name}-{partition}")
        return int(offset)

    def produces(self, batch: bytes, count: int | None = None) -> Iterator[int]:
        """Sends the batch to the partitions in turn, with acks=all, `count` times or for ever."""
        with Connection(self.port, self.name) as connection:
            requests = [connection.produce_request(it, batch) for it in range(self.partitions)]
            unanswered = 0
            for request in itertools.islice(itertools.cycle(requests), count):
                connection.socket.sendall(request)
                unanswered += 1
                if unanswered == IN_FLIGHT:
                    connection.response(0)
                    unanswered -= 1
                    yield len(batch)
            for _ in range(unanswered):
                connection.response(0)
                yield len(batch)

    def fetches(self, partition: int, offset: int, end: int) -> Iterator[int]:
        """Reads from `offset` to `end`, and then again and again from 0."""
        with Connection(self.port, self.name) as connection:
            while True:
                offset, size = connection.fetch(partition, offset if offset < end else 0)
                yield size


def paced(load: Iterable[int], bytes_per_s: float) -> Iterator[int]:
    due = time.monotonic()
    for size in load:
        yield size
        due += size / bytes_per_s
        time.sleep(max(0, due - time.monotonic()))


class Loads(ExitStack):
    """Runs each load on a thread until the exit, which raises the first failure."""

    def __init__(self, loads: Iterable[Iterator[int]], cores: Iterable[int] = ()) -> None:
        super().__init__()
        pending = list(loads)
        self.moved, self.stop = [0] * len(pending), threading.Event()
        self.cores = set(cores) or os.sched_getaffinity(0)
        pool = self.enter_context(ThreadPoolExecutor(max(1, len(pending))))
        for number, load in enumerate(pending):
            self.callback(pool.submit(self.run, number, load).result)
        self.callback(self.stop.set)

    def run(self, number: int, load: Iterator[int]) -> None:
        # On Linux this concerns the calling thread alone.
        os.sched_setaffinity(0, self.cores)
        for size in load:
            self.moved[number] += size
            if self.stop.is_set():
                return

    def total(self) -> int:
        return sum(self.moved)


@contextmanager
def consumers(topic: Topic, starts: Sequence[int], end: int, nice: int) -> Iterator[Callable[[], list[int]]]:
    """One for each partition that has a start. Yields a function that tells the bytes that each has read.

    They have a process of their own, because a thread of low priority would hold up others with the GIL.
    """
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(target=consume, args=(topic, starts, end, nice, theirs))
    process.start()
    theirs.close()

    def moved() -> list[int]:
        ours.send_bytes(b"")
        return list(ours.recv())

    try:
        with ours:
            moved()
            yield moved
    finally:
        process.join()
    if process.exitcode:
        raise Failed(f"a consumer of {topic.name} has failed")


def consume(
    topic: Topic, starts: Sequence[int], end: int, nice: int, parent: multiprocessing.connection.Connection
) -> None:
    os.nice(nice)
    with Loads(topic.fetches(partition, it, end) for partition, it in enumerate(starts)) as loads, suppress(EOFError):
        while True:
            parent.recv_bytes()
            parent.send(loads.moved)
