"""Apache Kafka, from the jars that its clients are tested with."""

from collections.abc import Sequence
from pathlib import Path
from typing import Self

from launcher import START, Command, run

from . import ROOT
from .cluster import Cluster

POM = ROOT / "tools/conformance/java/pom.xml"
INSTALL = 1800
# The JVM options of Kafka's start script.
SERVER_JVM = (
    "java", "-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
)
ONE_NODE = (
    "offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1", "group.initial.rebalance.delay.ms=0",
)
SHARE_GROUPS_ON_ONE_NODE = tuple(
    f"share.coordinator.state.topic.{it}=1" for it in ("replication.factor", "min.isr", "num.partitions")
)


class Kafka(Cluster):
    """Every node is broker and controller. Of two equal names in `settings`, the later counts."""

    ready = "Kafka Server started"

    def __init__(
        self,
        folder: Path | None,
        size: int,
        jars: Path,
        settings: Sequence[str] = (),
        *,
        java: Command = SERVER_JVM,
        is_temporary: bool = False,
    ) -> None:
        super().__init__(folder, size, settings, is_temporary)
        self.java = [*java, "-cp", f"{jars}/*"]

    def __enter__(self) -> Self:
        for broker in self.ids:
            self._file(broker).write_text("\n".join([f"log.dirs={self.data_dir(broker)}", *self.properties(broker)]))
            self.format(broker)
        return super().__enter__()

    def properties(self, broker: int) -> list[str]:
        return [
            "process.roles=broker,controller",
            f"node.id={broker}",
            "controller.quorum.voters=" + ",".join(f"{id}@{address}" for id, address in self.native.items()),
            "controller.listener.names=CONTROLLER",
            f"listeners=PLAINTEXT://{self.kafka[broker]},CONTROLLER://{self.native[broker]}",
            *self.settings,
        ]

    def format(self, broker: int) -> None:
        tool = "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw"
        run([*self.java, *tool, "-c", self._file(broker)], START)

    def command(self, broker: int) -> Command:
        return [*self.java, "kafka.Kafka", self._file(broker)]

    def _file(self, broker: int) -> Path:
        return self.folder / f"broker-{broker}.properties"


def download_jars(profile: str, folder: Path) -> None:
    """Those of a profile in `POM`."""
    maven: Command = ["mvn", "--batch-mode", "--quiet", "--file", POM, "--activate-profiles", profile]
    run([*maven, "dependency:copy-dependencies", f"-DoutputDirectory={folder}"], INSTALL)
