"""As much of Kafka's protocol as scripts speak themselves. https://kafka.apache.org/protocol has the messages."""

import gzip
import io
import socket
import struct
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any, NamedTuple

from launcher import START

PRODUCE, FETCH, LIST_OFFSETS, METADATA, CREATE_TOPICS = 0, 1, 2, 3, 19
# Response timeout of `ask`, in seconds.
ANSWER = 5
# A batch's length counts from here.
LENGTH_ENDS_AT = 12


class Response(io.BytesIO):
    """What follows the correlation id."""

    def take(self, form: str) -> tuple[Any, ...]:
        return struct.unpack(f">{form}", self.read(struct.calcsize(f">{form}")))

    def string(self) -> str:
        return self.read(max(0, *self.take("h"))).decode()

    def array[T](self, item: Callable[[], T]) -> list[T]:
        return [item() for _ in range(*self.take("i"))]

    def numbers(self) -> list[int]:
        return list(self.take(f"{self.take('i')[0]}i"))


class Connection(ExitStack):
    def __init__(self, address: str, timeout: float = START) -> None:
        super().__init__()
        self.socket = self.enter_context(socket.create_connection(host_and_port(address), timeout))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses = self.enter_context(self.socket.makefile("rb"))

    def send(self, api: int, version: int, body: bytes) -> None:
        self.socket.sendall(request(api, version, body))

    def receive(self) -> Response:
        length, _correlation_id = struct.unpack(">ii", self.responses.read(8))
        return Response(self.responses.read(length - 4))

    def call(self, api: int, version: int, body: bytes) -> Response:
        self.send(api, version, body)
        return self.receive()

    def produce(self, topic: str, partition: int, batch: bytes) -> tuple[int, int]:
        """Returns the error code and the base offset."""
        self.socket.sendall(produce_request(topic, partition, batch))
        error, offset = self.receive().take(f"{len(one_partition(topic, partition))}xhq")
        return error, offset


class Partition(NamedTuple):
    topic: str
    number: int
    leader: int
    replicas: list[int]
    in_sync: list[int]


def ask(address: str, api: int, version: int, body: bytes) -> Response:
    """On a new connection."""
    with Connection(address, ANSWER) as connection:
        return connection.call(api, version, body)


def metadata(address: str) -> tuple[dict[int, str], list[Partition]]:
    """The address of each node, and the partitions of all topics."""
    response = ask(address, METADATA, 4, struct.pack(">i?", -1, False))

    def node() -> tuple[int, str]:
        (id,), host, (port,), _rack = response.take("i"), response.string(), response.take("i"), response.string()
        return id, f"{host}:{port}"

    def topic() -> list[Partition]:
        _error, name, _is_internal = response.take("h"), response.string(), response.take("?")
        return response.array(lambda: partition(name))

    def partition(topic: str) -> Partition:
        number, leader = response.take("2xii")
        return Partition(topic, number, leader, response.numbers(), response.numbers())

    _throttle_time, nodes = response.take("i"), response.array(node)
    _cluster_id, _controller = response.string(), response.take("i")
    return dict(nodes), [it for partitions in response.array(topic) for it in partitions]


def host_and_port(address: str) -> tuple[str, int]:
    host, port = address.rsplit(":", 1)
    return host, int(port)


def request(api: int, version: int, body: bytes) -> bytes:
    """With the correlation id 0, and without a client id."""
    return struct.pack(">ihhih", 10 + len(body), api, version, 0, -1) + body


def produce_request(topic: str, partition: int, batch: bytes) -> bytes:
    """With acks=all."""
    head = struct.pack(">hhi", -1, -1, 30_000) + one_partition(topic, partition)
    return request(PRODUCE, 3, head + struct.pack(">i", len(batch)) + batch)


def one_partition(topic: str, partition: int) -> bytes:
    """The start of an array of topics, up to the partition's own fields."""
    return array([string(topic)]) + struct.pack(">ii", 1, partition)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: Sequence[bytes]) -> bytes:
    return b"".join([struct.pack(">i", len(items)), *items])


def record_batch(
    records: Sequence[tuple[bytes | None, bytes | None]],
    timestamp: int | None = None,
    codec: str = "none",
    producer: tuple[int, int, int] = (-1, -1, -1),
    attributes: int = 0,
) -> bytes:
    """Of keys and values. `codec` may be `gzip`, and `producer` has the id, the epoch and the first sequence."""
    body, count = b"", len(records)
    for delta, fields in enumerate(records):
        key, value = (varint(-1) if it is None else varint(len(it)) + it for it in fields)
        record = b"\0\0" + varint(delta) + key + value + b"\0"
        body += varint(len(record)) + record
    if codec == "gzip":
        body, attributes = gzip.compress(body, mtime=0), attributes | 1
    timestamp = int(time.time() * 1000) if timestamp is None else timestamp
    checked = struct.pack(">hiqqqhii", attributes, count - 1, timestamp, timestamp, *producer, count) + body
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def varint(number: int) -> bytes:
    rest, encoded = number << 1 ^ number >> 63, bytearray()
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def crc32c(data: bytes) -> int:
    table = list(range(256))
    for _ in range(8):
        table = [it >> 1 ^ (0x82F63B78 if it & 1 else 0) for it in table]
    crc = 0xFFFFFFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF
