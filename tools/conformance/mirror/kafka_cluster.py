"""Apache Kafka as a source: with KRaft, or with ZooKeeper for Kafka 2."""

import signal
from contextlib import ExitStack
from pathlib import Path

from client import Client
from launcher import START, Process, free_ports, run, until
from proxy import Proxy

JAVA = ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
RETENTION_HOURS = 8760


class Kafka(Client):
    """`proxy` leads to a second listener of the first broker, which advertises the proxy's address.

    With `certificates`, the cluster enforces ACLs, and `secured` takes logins over TLS. Clients of
    the other listeners are super users.
    """

    def __init__(
        self,
        stack: ExitStack,
        jars: Path,
        directory: Path,
        brokers: int = 1,
        certificates: Path | None = None,
    ) -> None:
        directory.mkdir()
        self.major = int(jars.name.removeprefix("kafka-"))
        self._stack, self._directory = stack, directory
        self._java = [*JAVA, "-cp", f"{jars}/*"]
        self._processes: dict[int, Process] = {}
        self.proxy = stack.enter_context(Proxy())
        ports = iter(free_ports(4 * brokers))
        self._listeners = {
            node: {
                it: f"127.0.0.1:{next(ports)}"
                for it in ("DIRECT", "PROXIED", "SECURED", "CONTROLLER")
            }
            for node in range(1, brokers + 1)
        }
        self.proxied = self._listeners[1]["PROXIED"]
        self.proxy.switch(self.proxied)
        self.secured = ",".join(it["SECURED"] for it in self._listeners.values())
        if self.major == 2:
            self._start_zookeeper()
        for node in self._listeners:
            file = write_properties(
                directory / f"{node}.properties", self._settings_of(node, certificates)
            )
            if self.major > 2:
                run(
                    [
                        *self._java,
                        "kafka.tools.StorageTool",
                        "format",
                        "-t",
                        "A" * 20 + "Qg",
                        "-c",
                        file,
                    ],
                    START,
                )
        self.start(*self._listeners)
        super().__init__(",".join(it["DIRECT"] for it in self._listeners.values()))

    def start(self, *nodes: int) -> None:
        for node in nodes:
            command = [*self._java, "kafka.Kafka", f"{self._directory}/{node}.properties"]
            process = Process(command, self._directory / f"{node}.log", name="Kafka")
            self._processes[node] = self._stack.enter_context(process)
        for node in nodes:
            self._processes[node].wait_for_log(r"Kafka Server started|KafkaServer id=\d\] started")

    def stop(self, node: int, how: int = signal.SIGTERM) -> None:
        self._processes[node].stop(how, START)
        if self.major == 2 and how == signal.SIGKILL:
            until("ZooKeeper notices", lambda: "Expiring session" in self._zookeeper.logged())

    def first_segment(self, topic: str) -> Path:
        return self._directory / f"1/{topic}-0/{0:020}.log"

    def _start_zookeeper(self) -> None:
        host, port = self._listeners[1]["CONTROLLER"].split(":")
        file = write_properties(
            self._directory / "zookeeper.properties",
            {
                "dataDir": self._directory / "zookeeper",
                "clientPortAddress": host,
                "clientPort": port,
                "admin.enableServer": "false",
            },
        )
        command = [*self._java, "org.apache.zookeeper.server.ZooKeeperServerMain", str(file)]
        self._zookeeper = self._stack.enter_context(
            Process(command, self._directory / "zookeeper.log")
        )
        self._zookeeper.wait_for_log("binding to port")

    def _settings_of(self, node: int, certificates: Path | None) -> dict[str, object]:
        listeners, replicas = dict(self._listeners[node]), len(self._listeners)
        advertised = listeners | ({"PROXIED": self.proxy.address} if node == 1 else {})
        del advertised["CONTROLLER"]
        protocols = dict.fromkeys(listeners, "PLAINTEXT")
        settings: dict[str, object] = {
            "broker.id": node,
            "log.dirs": self._directory / str(node),
            "inter.broker.listener.name": "DIRECT",
            "log.retention.hours": RETENTION_HOURS,
            "log.cleaner.backoff.ms": 500,
            "log.cleaner.dedupe.buffer.size": 2_000_000,
            "group.initial.rebalance.delay.ms": 0,
            "default.replication.factor": replicas,
            "min.insync.replicas": min(2, replicas),
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": min(2, replicas),
        }
        if self.major == 2:
            settings["zookeeper.connect"] = listeners.pop("CONTROLLER")
            # A killed broker can register again only after this time.
            settings["zookeeper.session.timeout.ms"] = 6000
        else:
            voters = (f"{voter}@{it['CONTROLLER']}" for voter, it in self._listeners.items())
            settings |= {
                "node.id": node,
                "process.roles": "broker,controller",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(voters),
                # The brokers share few cores.
                "controller.quorum.fetch.timeout.ms": 6000,
                "initial.broker.registration.timeout.ms": START * 1000,
            }
        if certificates:
            protocols["SECURED"] = "SASL_SSL"
            settings |= {
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": certificates / "broker.pem",
                "sasl.enabled.mechanisms": "SCRAM-SHA-512",
                "listener.name.secured.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
                "connections.max.reauth.ms": 15_000,
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:ANONYMOUS",
            }
        return settings | {
            "listeners": ",".join(map("://".join, listeners.items())),
            "advertised.listeners": ",".join(map("://".join, advertised.items())),
            "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        }


def write_properties(file: Path, settings: dict[str, object]) -> Path:
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return file
