"""Apache Kafka as a source: with KRaft, or with ZooKeeper for Kafka 2."""

import signal
from contextlib import ExitStack
from pathlib import Path

import rig.kafka
from client import Client
from launcher import START, Process, free_ports, until
from rig.proxy import Proxy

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
        self.major, self.proxy = int(jars.name.removeprefix("kafka-")), Proxy()
        stack.callback(self.proxy.close)
        self._nodes = Nodes(directory, brokers, jars, self.proxy.address, certificates)
        self.proxied = self._nodes.listeners[1]["PROXIED"]
        self.secured = ",".join(it["SECURED"] for it in self._nodes.listeners.values())
        self.proxy.switch(self.proxied)
        super().__init__(stack.enter_context(self._nodes).bootstrap())

    def start(self, *nodes: int) -> None:
        self._nodes.start(*nodes)

    def stop(self, node: int, how: int = signal.SIGTERM) -> None:
        self._nodes.processes.pop(node).stop(how, START)
        if (zookeeper := self._nodes.zookeeper) and how == signal.SIGKILL:
            until("ZooKeeper notices", lambda: "Expiring session" in zookeeper.logged())

    def first_segment(self, topic: str) -> Path:
        return self._nodes.data_dir(1) / f"{topic}-0/{0:020}.log"


class Nodes(rig.kafka.Kafka):
    ready = r"Kafka Server started|KafkaServer id=\d\] started"

    def __init__(
        self, folder: Path, size: int, jars: Path, proxy: str, certificates: Path | None
    ) -> None:
        super().__init__(folder, size, jars, java=JAVA)
        self._proxy, self._certificates = proxy, certificates
        ports, names = iter(free_ports(4 * size)), ("DIRECT", "PROXIED", "SECURED", "CONTROLLER")
        self.listeners = {
            node: {it: f"127.0.0.1:{next(ports)}" for it in names} for node in self.ids
        }
        self.kafka = {node: it["DIRECT"] for node, it in self.listeners.items()}
        self.zookeeper = self._start_zookeeper() if jars.name == "kafka-2" else None

    def format(self, broker: int) -> None:
        if not self.zookeeper:
            super().format(broker)

    def _start_zookeeper(self) -> Process:
        host, port = self.listeners[1]["CONTROLLER"].split(":")
        file = write_properties(
            self.folder / "zookeeper.properties",
            {
                "dataDir": self.folder / "zookeeper",
                "clientPortAddress": host,
                "clientPort": port,
                "admin.enableServer": "false",
            },
        )
        command = [*self.java, "org.apache.zookeeper.server.ZooKeeperServerMain", str(file)]
        zookeeper = self.enter_context(Process(command, self.folder / "zookeeper.log"))
        zookeeper.wait_for_log("binding to port")
        return zookeeper

    def properties(self, node: int) -> list[str]:
        listeners, replicas = dict(self.listeners[node]), len(self.listeners)
        advertised = listeners | ({"PROXIED": self._proxy} if node == 1 else {})
        del advertised["CONTROLLER"]
        protocols = dict.fromkeys(listeners, "PLAINTEXT")
        settings: dict[str, object] = {
            "broker.id": node,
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
        if self.zookeeper:
            settings["zookeeper.connect"] = listeners.pop("CONTROLLER")
            # A killed broker can register again only after this time.
            settings["zookeeper.session.timeout.ms"] = 6000
        else:
            voters = (f"{voter}@{it['CONTROLLER']}" for voter, it in self.listeners.items())
            settings |= {
                "node.id": node,
                "process.roles": "broker,controller",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": ",".join(voters),
                # The brokers share few cores.
                "controller.quorum.fetch.timeout.ms": 6000,
                "initial.broker.registration.timeout.ms": START * 1000,
            }
        if certificates := self._certificates:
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
        settings |= {
            "listeners": ",".join(map("://".join, listeners.items())),
            "advertised.listeners": ",".join(map("://".join, advertised.items())),
            "listener.security.protocol.map": ",".join(map(":".join, protocols.items())),
        }
        return [f"{name}={value}" for name, value in settings.items()]


def write_properties(file: Path, settings: dict[str, object]) -> Path:
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return file
