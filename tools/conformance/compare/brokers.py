"""The two brokers under comparison, each with one data directory and one core."""

import socket
import struct
from contextlib import contextmanager
from typing import NamedTuple

from rig.cluster import Corelog
from rig.kafka import ONE_NODE, SHARE_GROUPS_ON_ONE_NODE, Kafka
from rig.wire import host_and_port

# Both brokers have these, so that the steps of share groups reach their limits soon.
SHARE_SETTINGS = ["group.share.max.share.sessions=20", "group.share.max.size=20", "group.share.min.record.lock.duration.ms=1000",
                  "group.share.heartbeat.interval.ms=500", "group.share.min.heartbeat.interval.ms=500"]
SMALL_TOPICS = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]


class Broker(NamedTuple):
    """A process that speaks Kafka's protocol at `address`."""

    name: str
    address: str


@contextmanager
def corelog(program):
    settings = ["journal.file.bytes=4MiB", "num.partitions=1", *SMALL_TOPICS, *SHARE_SETTINGS]
    with Corelog(None, 1, program.parent, settings, cores="1", program=program) as cluster:
        yield Broker("corelog", cluster.bootstrap())


@contextmanager
def kafka(jars):
    """With default settings, except those that a single node needs."""
    settings = [*ONE_NODE, *SHARE_GROUPS_ON_ONE_NODE, *SMALL_TOPICS, *SHARE_SETTINGS]
    with Kafka(None, 1, jars, settings, java=["java", "-Xmx512m"]) as cluster:
        yield Broker("kafka", cluster.bootstrap())


class Connection:
    """A connection with one request in flight."""

    def __init__(self, broker, schemas):
        self.schemas = schemas
        self.socket = socket.create_connection(host_and_port(broker.address), timeout=30)
        self.answers = self.socket.makefile("rb")
        self.correlation = 0

    def ask(self, api, version, body):
        """The response, or None if the broker closed the connection."""
        request, response = self.schemas.requests[api], self.schemas.responses[api]
        self.correlation += 1
        header = struct.pack(">hhi", request.key, version, self.correlation) + b"\0\x07compare"
        if version in request.flexible:
            header += b"\0"
        message = header + request.write(body, version)
        self.socket.sendall(struct.pack(">i", len(message)) + message)
        try:
            length = self.answers.read(4)
            answer = self.answers.read(struct.unpack(">i", length)[0])
        except (OSError, struct.error):
            return None
        # The ApiVersions response header has no tagged fields in any version.
        skipped = 5 if version in response.flexible and api != "ApiVersions" else 4
        return response.read(answer[skipped:], version)

    def close(self):
        self.answers.close()
        self.socket.close()
