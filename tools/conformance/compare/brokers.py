"""The two brokers under comparison, each with one data directory and one core."""

import socket
import struct
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from launcher import START, Process, StandaloneBroker, free_ports, run

# Both brokers have these, so that the steps of share groups reach their limits soon.
SHARE_SETTINGS = ["group.share.max.share.sessions=20", "group.share.max.size=20", "group.share.min.record.lock.duration.ms=1000",
                  "group.share.heartbeat.interval.ms=500", "group.share.min.heartbeat.interval.ms=500"]


class Broker(NamedTuple):
    """A process that speaks Kafka's protocol at `address`."""

    name: str
    address: tuple[str, int]


@contextmanager
def corelog(binary, folder):
    folder.mkdir()
    command = [binary, "--data-dir", folder / "data", "--cores", "1",
               "--set", "journal.file.bytes=4MiB", "--set", "num.partitions=1", "--set", "offsets.topic.num.partitions=1",
               "--set", "transaction.state.log.num.partitions=1", *(f"--set={it}" for it in SHARE_SETTINGS)]
    with StandaloneBroker(command, folder / "log") as process:
        host, port = process.addresses["kafka"].rsplit(":", 1)
        yield Broker("corelog", (host, int(port)))


@contextmanager
def kafka(jars, folder):
    """A combined broker and controller, with default settings except those that a single node needs."""
    folder.mkdir()
    port, controller = free_ports(2)
    properties = folder / "server.properties"
    properties.write_text(f"""process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
log.dirs={folder / "data"}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
""" + "\n".join(SHARE_SETTINGS))
    java = ["java", "-Xmx512m", "-cp", f"{Path(jars)}/*"]
    run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], START)
    address = "127.0.0.1", port
    with Process([*java, "kafka.Kafka", properties], folder / "log", name="kafka", cwd=folder) as process:
        process.wait_until_ready(lambda: socket.create_connection(address, timeout=5)).close()
        yield Broker("kafka", address)


class Connection:
    """A connection with one request in flight."""

    def __init__(self, broker, schemas):
        self.schemas = schemas
        self.socket = socket.create_connection(broker.address, timeout=30)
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
