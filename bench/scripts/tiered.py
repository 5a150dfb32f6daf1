#!/usr/bin/env python3
"""A tiered topic outgrows its disks while brokers are killed, and the bucket alone brings it back.

Java's client commits and aborts transactions on three brokers of three shards, until each partition is ten times its
size on the disks. Its consumer must read each committed record once, and no aborted one. Then all disks are wiped, and
`corelog remote restore --all` must give a new cluster the same records, and a group's offsets. Needs a JDK, and
`export CORELOG_TEST_WEED=$(.ci/seaweedfs)`.
"""

import argparse
import os
import shutil
import sys
from pathlib import Path
from typing import Any

from java_load import JavaLoad, step
from launcher import Failed, run_main, until
from rig import ROOT
from rig.cluster import Corelog
from rig.script import command_line, kept_on_failure
from self_care import SHARED_MACHINE, SMALL_LOGS, STEP_S

sys.path.append(str(ROOT / "broker/tests"))
import s3_server

TOPIC = "tiered"
PARTITIONS = 6
KIB = 1024
LOCAL_RETENTION_BYTES = 256 * KIB
GROWTH = 10
SHORT_WAITS = ("log.retention.check.interval.ms=1000", "remote.copy.max.lag.ms=3000")


class TieredCluster(Corelog):
    def __init__(self, folder: Path, binaries: Path, server: s3_server.Server) -> None:
        options = [
            f"endpoint={server.endpoint}", "allow_http=true", f"region={s3_server.REGION}",
            f"access_key_id={server.access_key_id}", f"secret_access_key={server.secret_access_key}",
        ]
        self.store_url, self.store_config = f"s3://{server.bucket}/clusters", folder / "store.properties"
        store = (f"remote.log.storage.url={self.store_url}", f"remote.log.storage.options={','.join(options)}")
        super().__init__(folder, 3, binaries, store + SHORT_WAITS + SMALL_LOGS + SHARED_MACHINE, shards=3)
        self.store_config.write_text("\n".join(options))

    def remote(self, *arguments: str) -> Any:
        return self.corelog.json("remote", *arguments, "--store-config", self.store_config)

    def is_uploaded(self) -> bool:
        (topic,) = self.corelog.json("topic", "describe", TOPIC)
        return all(it.get("tiers", {}).get("remote_end_offset") == it["log_end_offset"] for it in topic["partitions"])

    def segments(self) -> list[list[Path]]:
        """The files of each replica of the topic, oldest first."""
        partitions = self.partitions(TOPIC)
        return [sorted(self.directory(broker, it).glob("*.log")) for it in partitions for broker in it.replicas]

    def has_dropped_first_segments(self) -> bool:
        replicas = self.segments()
        return bool(replicas) and all(files and int(files[0].stem) > 0 for files in replicas)

    def largest_replica_bytes(self) -> int:
        """Without preallocated zeros."""
        return max(sum(len(it.read_bytes().rstrip(b"\0")) for it in files) for files in self.segments())


class Scenario:
    """Each step returns a line about its result."""

    def __init__(self, cluster: TieredCluster, jars: Path, records: Path) -> None:
        self.cluster = cluster
        tiering = "remote.storage.enable=true", f"local.retention.bytes={LOCAL_RETENTION_BYTES}"
        cluster.corelog.create_topic(TOPIC, PARTITIONS, 3, *tiering)
        cluster.wait_until_in_sync()
        # It counts KiB in each partition, not rounds.
        self.load = JavaLoad("TieredLoad", cluster, jars, "fill", TOPIC, str(records))

    def begin(self) -> str:
        self.load.wait_for_progress()
        self.cluster.wait_until("every replica has dropped its first segment", self.cluster.has_dropped_first_segments)
        return "the first records are in the store alone"

    def kill(self, broker: int) -> str:
        self.cluster.kill(broker)
        self.load.wait_for_progress()
        self.cluster.start(broker)
        self.cluster.wait_until_in_sync()
        return f"the topic was written and read from its start without broker {broker}, which is back"

    def grow(self) -> str:
        def grown() -> tuple[int, int] | None:
            committed, local = self.load.counts().sent * KIB, self.cluster.largest_replica_bytes()
            return (committed, local) if committed >= GROWTH * max(local, LOCAL_RETENTION_BYTES) else None

        committed, local = until(f"partitions are {GROWTH} times their size on the disks", grown, STEP_S, 0.5)
        return f"each partition has {committed // KIB} KiB committed, and at most {local // KIB} KiB on a disk"

    def drain(self) -> str:
        def has_group() -> bool:
            plan = self.cluster.remote("restore", self.url(), "--topic", TOPIC, "--as", "rehearsal", "--dry-run")
            return [it["committed"] for it in plan["groups"]] == [PARTITIONS]

        self.cluster.wait_until("all records are uploaded", self.cluster.is_uploaded)
        self.cluster.wait_until("the group's offsets are uploaded", has_group)
        (log,) = self.cluster.remote("verify")["logs"]
        return f"`corelog remote verify` is clean on {log['objects']} objects"

    def url(self) -> str:
        (url,) = self.cluster.remote("list", self.cluster.store_url)["clusters"]
        return str(url)

    def wipe(self) -> str:
        self.cluster.kill(*self.cluster.ids)
        for broker in self.cluster.ids:
            shutil.rmtree(self.cluster.data_dir(broker))
        return "all brokers are killed, and their disks wiped"


def restore(cluster: TieredCluster, url: str) -> str:
    topics = cluster.remote("restore", url, "--all")["topics"]
    if [(it["name"], it["outcome"], it["warnings"]) for it in topics] != [(TOPIC, "restored", [])]:
        raise Failed(f"the restore reports {topics}")
    (topic,) = cluster.corelog.json("topic", "describe", TOPIC)
    settings = {it["name"]: it["value"] for it in topic["configs"]}
    if settings.get("local.retention.bytes") != str(LOCAL_RETENTION_BYTES):
        raise Failed(f"the restored topic has the settings {settings}")
    return f"a new cluster has restored {topics[0]['objects']} objects"


def verify(folder: Path, options: argparse.Namespace, server: s3_server.Server) -> None:
    records = folder / "committed-records"
    with TieredCluster(folder / "old", options.binaries, server) as cluster:
        scenario = Scenario(cluster, options.jars, records)
        step(scenario.begin)
        for broker in cluster.ids:
            step(scenario.kill, broker)
        step(scenario.grow)
        step(scenario.load.finish)
        step(scenario.drain)
        url = scenario.url()
        step(scenario.wipe)
    with TieredCluster(folder / "new", options.binaries, server) as cluster:
        step(restore, cluster, url)
        step(JavaLoad("TieredLoad", cluster, options.jars, "restored", TOPIC, str(records)).finish)
        cluster.stop(*cluster.ids)


def main() -> None:
    parser = command_line(__doc__)
    parser.add_argument("jars", type=Path, help="a directory with Kafka 4's client and SLF4J")
    options = parser.parse_args()
    if s3_server.find_weed() is None:
        parser.error("there is no S3 server: export CORELOG_TEST_WEED=$(.ci/seaweedfs)")
    # The brokers and the command line must reach this server alone, and only with its keys.
    for name in list(os.environ):
        if name.upper().startswith("AWS_") or name.upper().endswith("_PROXY"):
            del os.environ[name]
    with kept_on_failure() as folder, s3_server.running(folder) as server:
        verify(folder, options, server)


if __name__ == "__main__":
    run_main(main)
