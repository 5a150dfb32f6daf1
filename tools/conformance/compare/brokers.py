"""The two brokers under comparison, each with one data directory and one core."""

import os
import signal
import socket
import struct
import subprocess
import time
from pathlib import Path

START_S = 90


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


class Broker:
    """A process that speaks Kafka's protocol at `address`."""

    def __init__(self, name, command, folder, address, environment=None):
        self.name, self.folder = name, folder
        self.log = open(folder / "log", "w")
        self.process = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=self.log, cwd=folder, env={**os.environ, **(environment or {})})
        self.address = address or self._told()

    def _told(self):
        """Corelog prints its addresses once it serves."""
        for line in self.process.stdout:
            name, address = line.decode().split()
            if name == "kafka":
                host, port = address.rsplit(":", 1)
                return host, int(port)
        raise SystemExit(f"{self.name} did not start: see {self.folder / 'log'}")

    def wait(self):
        """Returns when it takes connections."""
        deadline = time.monotonic() + START_S
        while True:
            try:
                socket.create_connection(self.address, timeout=5).close()
                return self
            except OSError:
                if self.process.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"{self.name} does not listen: see {self.folder / 'log'}") from None
                time.sleep(0.2)

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(30)
        except subprocess.TimeoutExpired:
            self.process.kill()


def start_corelog(binary, folder):
    folder.mkdir()
    command = [binary, "--data-dir", folder / "data", "--cores", "1", "--listen", "127.0.0.1:0",
               "--kafka-listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0",
               "--set", "journal.file.bytes=4MiB", "--set", "num.partitions=1", "--set", "offsets.topic.num.partitions=1",
               "--set", "transaction.state.log.num.partitions=1"]
    return Broker("corelog", command, folder, None).wait()


def start_kafka(jars, folder):
    """A combined broker and controller, with default settings except those that a single node needs."""
    folder.mkdir()
    port, controller = free_port(), free_port()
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
""")
    java = ["java", "-Xmx512m", "-cp", f"{Path(jars)}/*"]
    formatted = subprocess.run(
        [*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties],
        capture_output=True, cwd=folder, text=True)
    if formatted.returncode:
        raise SystemExit(f"Kafka's folder could not be formatted: {formatted.stdout}{formatted.stderr}")
    command = [*java, "kafka.Kafka", properties]
    return Broker("kafka", command, folder, ("127.0.0.1", port)).wait()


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
        self.socket.close()
