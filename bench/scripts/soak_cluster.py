"""The three brokers of soak.py, and what happens to them."""

import itertools
import os
import random
import secrets
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from figures.disks import loop_mounted
from launcher import START, require, run
from rig.background import repeating
from rig.cluster import Corelog, cores_for
from self_care import SHARED_MACHINE

DISK_BYTES = 6 << 30
FILE_SYSTEMS = {1: "ext4", 2: "XFS", 3: "ext4"}
# Long enough for followers to leave the ISR, and shorter than the clients' timeouts.
FULL_S = 40
# A longer recovery would excuse too much.
RECOVERY_S = 30
# A light load then fills the caches, and rolls, uploads and deletes segments, within minutes.
SETTINGS = (
    "shard.memory.bytes=64MiB", "socket.request.max.bytes=16MiB", "remote.log.memory.bytes=32MiB",
    "log.segment.bytes=1MiB", "log.retention.check.interval.ms=30000", "offsets.topic.num.partitions=6",
    "transaction.state.log.num.partitions=6", *SHARED_MACHINE,
)


class SoakCluster(Corelog):
    """Broker N has N shards, and a file system of its own. Only the rig's requests for metadata lack TLS."""

    def __init__(self, folder: Path, binaries: Path, old: Path, settings: Sequence[str]) -> None:
        super().__init__(None, 3, binaries, program=old)
        self.log_folder, self.authority = folder, self.folder / "tls/ca.pem"
        run([binaries / "corelog", "cert", "create", self.authority.parent], START)
        (store := self.folder / "store").mkdir()
        self.settings = (
            "security.protocols=SSL", "kafka.security.protocols=PLAINTEXT,SSL", f"ssl.truststore.location={self.authority}",
            f"ssl.keystore.location={self.authority.with_name('broker.pem')}", f"remote.log.storage.url={store.as_uri()}",
            f"cluster.secret={secrets.token_hex()}", "super.users=User:ANONYMOUS", *SETTINGS, *settings,
        )
        self.client_settings = {"security.protocol": "SSL", "ssl.ca.location": str(self.authority)}
        self.login = self.folder / "client.properties"
        self.login.write_text("".join(f"{name}={value}\n" for name, value in self.client_settings.items()))
        self.disks = {it: self.enter_context(loop_mounted(FILE_SYSTEMS[it], self.folder, DISK_BYTES)) for it in self.ids}
        self._to_kill = zip(itertools.cycle(self.ids), itertools.cycle((False, True)))
        self._to_fill = itertools.cycle(self.ids)

    def cores(self, broker: int) -> str:
        return cores_for(broker, sum(range(broker)))

    def data_dir(self, broker: int) -> Path:
        return self.disks[broker] / "data"

    def upgrade_one(self) -> str:
        """The controller last."""
        new, controller = self.binaries / "corelog-broker", self.controller()
        broker = min((it for it in self.ids if self.programs[it] != new), key=lambda it: it == controller)
        self.restart(broker, new)
        return f"broker {broker} was upgraded"

    def finalize(self) -> str:
        before = self.corelog.json("cluster", "upgrade")["feature_level"]
        after = self.corelog.json("cluster", "upgrade", "--finalize", "--yes")["feature_level"]
        require(before < after, f"the feature level stays at {after}: begin on an older build")
        return f"the feature level went from {before} to {after}"

    def kill_one(self) -> str:
        """Every other time, the broker stays down until the others lead its partitions."""
        broker, is_awaited = next(self._to_kill)
        self.kill(broker)
        if is_awaited:
            self.wait_until("others lead", lambda: all(it.leader not in (broker, -1) for it in self.partitions()), RECOVERY_S)
        self.start(broker)
        return f"broker {broker} was killed, and started {'after the failover' if is_awaited else 'at once'}"

    def fill_disk(self) -> str:
        """Also takes the space that the broker frees."""
        broker = next(self._to_fill)
        path = self.disks[broker] / "filler"
        with path.open("wb") as filler:

            def take_free_space() -> None:
                size = shutil.disk_usage(path).total
                while (size := size // 2) >= 4096:
                    with suppress(OSError):
                        os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)

            with repeating(take_free_space, 0.5) as filling:
                self.wait_until("the disk is full", lambda: self.metric(broker, "disk_full"))
                filling.stopping.wait(FULL_S)
        path.unlink()
        self.wait_until("the disk has room", lambda: not self.metric(broker, "disk_full"))
        return f"the disk of broker {broker} was full"

    def move_replicas(self) -> str:
        """Each partition with two replicas gets the third broker as its leader."""
        pairs = [it for it in self.partitions() if len(it.replicas) == 2]
        targets = {(it.topic, it.number): [*{*self.ids} - {*it.replicas}, it.replicas[0]] for it in pairs}
        require(targets, "no partition has two replicas")
        for (topic, number), replicas in targets.items():
            self.corelog("topic", "reassign", topic, f"--partition={number}", "--replicas={},{}".format(*replicas), "--yes")

        def have_moved() -> bool:
            return all(it.replicas == targets.get((it.topic, it.number), it.replicas) for it in self.partitions())

        self.wait_until("all have moved", have_moved)
        return f"{len(targets)} partitions moved to other brokers"

    def move_to_shards(self) -> str:
        """A partition of each topic moves twice, since its first shard is not known."""
        candidates = [it for it in self.partitions() if it.leader > 1 and it.leader == it.replicas[0]]
        # Coordinators stay on their shards.
        by_topic = {it.topic: it for it in random.sample(candidates, len(candidates)) if not it.topic.startswith("__")}
        require(by_topic, "no broker with several shards leads")
        for it in by_topic.values():
            for shard in random.sample(range(it.leader), 2):
                self.corelog("topic", "move-to-shard", it.topic, f"--partition={it.number}", f"--shard={shard}")
        return f"{len(by_topic)} partitions moved to other shards"
