"""Producers and consumers in Kafka's protocol that never look into a batch, and so leave the cores to the brokers.

A load is an iterator that yields the bytes that it has moved. https://kafka.apache.org/protocol has the messages.
"""

import functools
import itertools
import multiprocessing.connection
import os
import struct
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from threading import Event
from typing import NamedTuple

from launcher import Failed
from rig.background import Background
from rig.wire import (
    FETCH,
    LENGTH_ENDS_AT,
    LIST_OFFSETS,
    Connection,
    ask,
    one_partition,
    produce_request,
    record_batch,
)

LATEST, EARLIEST_LOCAL, LATEST_TIERED = -1, -4, -5
RECORD_BYTES = 1024
# The defaults of Java's client.
IN_FLIGHT, FETCH_WAIT_MS, FETCH_BYTES = 5, 500, 1 << 20
# A batch's base offset, length and last offset delta.
BATCH_HEADER = struct.Struct(">qi11xi")


class Refused(Failed):
    """A response has an error code."""


@functools.cache
def batch_of(count: int) -> bytes:
    """Random values without keys, from a producer that is not idempotent."""
    return record_batch([(None, os.urandom(RECORD_BYTES)) for _ in range(count)])


class TopicConnection(Connection):
    """To one broker, for one topic. A request names one partition."""

    def __init__(self, address: str, topic: str) -> None:
        super().__init__(address)
        # The bytes of a response's array of topics before the partition.
        self.name, self.topic_bytes = topic, 10 + len(topic)
        self.buffer = memoryview(bytearray(2 * FETCH_BYTES))

    def response(self, head_bytes: int) -> memoryview:
        """What follows the partition's error code. The next response overwrites it."""
        (length,) = struct.unpack(">i", self.responses.read(4))
        if self.responses.readinto(self.buffer[:length]) < length:
            raise ConnectionError("the response is incomplete")
        partition = self.buffer[4 + head_bytes + self.topic_bytes : length]
        index, error = struct.unpack_from(">ih", partition)
        if error:
            raise Refused(f"error {error} for {self.name}-{index}")
        return partition[6:]

    def fetch(self, partition: int, offset: int) -> tuple[int, int]:
        """The next offset, and the bytes of the whole batches before it."""
        head = struct.pack(">iiiib", -1, FETCH_WAIT_MS, 1, FETCH_BYTES, 0)
        self.send(FETCH, 4, head + one_partition(self.name, partition) + struct.pack(">qi", offset, FETCH_BYTES))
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
    """With the Kafka address of the broker that leads all its partitions."""

    address: str
    name: str
    partitions: int = 1

    def offset(self, which: int, partition: int = 0) -> int:
        name = bytes([len(self.name) + 1]) + self.name.encode()
        body = struct.pack(f">xibb{len(name)}sbiiq3x", -1, 0, 2, name, 2, partition, -1, which)
        error, offset = ask(self.address, LIST_OFFSETS, 9, body).take(f"6x{len(name)}x5xh8xq")
        if error:
            raise Refused(f"error {error} for the offsets of {self.name}-{partition}")
        return int(offset)

    def produces(self, batch: bytes, count: int | None = None) -> Iterator[int]:
        """Sends the batch to the partitions in turn, with acks=all, `count` times or for ever."""
        with TopicConnection(self.address, self.name) as connection:
            requests = [produce_request(self.name, it, batch) for it in range(self.partitions)]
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
        with TopicConnection(self.address, self.name) as connection:
            while True:
                offset, size = connection.fetch(partition, offset if offset < end else 0)
                yield size


def paced(load: Iterable[int], bytes_per_s: float) -> Iterator[int]:
    due = time.monotonic()
    for size in load:
        yield size
        due += size / bytes_per_s
        time.sleep(max(0, due - time.monotonic()))


class Loads(Background):
    """Runs each load on a thread."""

    def __init__(self, loads: Iterable[Iterator[int]], cores: Iterable[int] = ()) -> None:
        pending = list(loads)
        self.moved, self.cores = [0] * len(pending), set(cores) or os.sched_getaffinity(0)
        super().__init__(*(functools.partial(self.run, *it) for it in enumerate(pending)))

    def run(self, number: int, load: Iterator[int], stopping: Event) -> None:
        # On Linux this concerns the calling thread alone.
        os.sched_setaffinity(0, self.cores)
        for size in load:
            self.moved[number] += size
            if stopping.is_set():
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
