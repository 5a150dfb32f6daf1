#!/usr/bin/env python3
"""Backs up and restores loaded brokers in each way that the manual names, and compares every acknowledged record.

A power cut follows each restore of files, before the kernel would write them back. Needs root, FUSE, loop devices,
rsync and confluent-kafka.
"""

import re
import shutil
import time
from pathlib import Path

from faulty_machines import call
from launcher import Failed, until
from rig.cluster import Corelog
from rig.metrics import get
from rig.verified_load import Ends, Topic
from self_care import FIRST_SEGMENT
from volumes import SYNC, WRITTEN, Machines, Scenario, run_scenarios

TIERED = Topic("tiered", ("remote.storage.enable=true",), partitions=2)
COMPACTED = Topic("compacted", ("cleanup.policy=compact",), partitions=2)
UNREPLICATED = Topic("unreplicated", partitions=3)


def copy_stopped(machines: Machines, *brokers: int) -> Ends:
    """Returns what was acknowledged when they had stopped. The load must be running."""
    machines.stop(*brokers)
    for broker in brokers:
        call("cp", "-a", machines.data_dir(broker), backup_of(machines, broker))
        machines.verify_log(backup_of(machines, broker))
    ends = machines.load.acknowledged()
    machines.start_stopped()
    machines.load.wait_for_progress()
    return ends


def backup_of(machines: Machines, broker: int) -> Path:
    return Path(machines.folder, f"backup-{broker}")


def image_of(machines: Machines, broker: int) -> Path:
    return Path(machines.folder, f"snapshot-{broker}.img")


def take_snapshots(machines: Machines, *brokers: int) -> Ends:
    """Takes them at different moments, and returns what was durable at the first."""
    ends = machines.load.durable(time.monotonic())
    for broker in brokers:
        # The kernel writes files back in any order. These then know of records that the snapshot lacks.
        call("sync", *machines.data_dir(broker).glob("journal/*.progress"))
        machines.disks[broker].snapshot(image_of(machines, broker))
        machines.load.wait_for_progress()
    return ends


def mounted_snapshot(machines: Machines, broker: int) -> Path:
    """The data directory in the broker's snapshot."""
    mount_point = image_of(machines, broker).with_suffix("")
    machines.disks[broker].mount_snapshot(image_of(machines, broker), mount_point)
    machines.verify_log(mount_point / machines.directory_name)
    return mount_point / machines.directory_name


def restore(machines: Machines, sources: dict[int, Path]) -> None:
    machines.stop(*sources)
    for broker, source in sources.items():
        shutil.rmtree(machines.data_dir(broker))
        call("cp", "-a", source, machines.data_dir(broker))
    machines.start_stopped()


def verify_and_cut(machines: Machines, ends: Ends) -> None:
    machines.load.verify(ends)
    machines.cut_power_under_load()


def wait_for_closed_segment(machines: Machines) -> Path:
    """Returns its path within a data directory."""
    partition = Path("data", f"{SYNC.name}-0")
    until("a segment is closed", lambda: len(list((machines.data_dir(1) / partition).glob("*.log"))) > 1)
    return partition / FIRST_SEGMENT


def copy(machines: Machines) -> None:
    """The data directory is restored from a copy, and later moved within its file system, where XFS shares blocks."""
    load = machines.load
    load.create(SYNC, WRITTEN)
    with load.running():
        wait_for_closed_segment(machines)
        ends = copy_stopped(machines, 1)
    restore(machines, {1: backup_of(machines, 1)})
    verify_and_cut(machines, ends)
    with load.running():
        machines.stop(1)
        old, machines.directory_name = machines.data_dir(1), "moved"
        call("cp", "-a", old, machines.data_dir(1))
        machines.start_stopped()
    verify_and_cut(machines, load.acknowledged())


def snapshot_copied_back(machines: Machines) -> None:
    """The broker's file system stays mounted."""
    machines.load.create(SYNC, WRITTEN)
    with machines.load.running():
        ends = take_snapshots(machines, 1)
    restore(machines, {1: mounted_snapshot(machines, 1)})
    verify_and_cut(machines, ends)


def snapshot_by_rsync(machines: Machines) -> None:
    """The directories, and the files that have not changed, keep their inodes."""
    machines.load.create(SYNC, WRITTEN)
    with machines.load.running():
        ends = take_snapshots(machines, 1)
    machines.stop(1)
    call("rsync", "-a", "--delete", "--checksum", f"{mounted_snapshot(machines, 1)}/", machines.data_dir(1))
    machines.start_stopped()
    verify_and_cut(machines, ends)


def frozen_snapshot(machines: Machines) -> None:
    """Under `fsfreeze`, a snapshot has all records at `written` too."""
    load, disk = machines.load, machines.disks[1]
    load.create(SYNC, WRITTEN)
    with load.running():
        ends = load.acknowledged()
        call("fsfreeze", "--freeze", disk.mount_point)
        try:
            disk.snapshot(image_of(machines, 1))
        finally:
            call("fsfreeze", "--unfreeze", disk.mount_point)
        load.wait_for_progress()
    load.verify(load.acknowledged())
    restore(machines, {1: mounted_snapshot(machines, 1)})
    verify_and_cut(machines, ends)


def rollback(machines: Machines) -> None:
    """All volumes return to their snapshots."""
    machines.load.create(SYNC, WRITTEN)
    with machines.load.running():
        ends = take_snapshots(machines, *machines.random.sample(machines.ids, len(machines.ids)))
    machines.stop(*machines.ids)
    for broker, disk in machines.disks.items():
        disk.roll_back(image_of(machines, broker))
    machines.start_stopped()
    verify_and_cut(machines, ends)


def one_broker(machines: Machines) -> None:
    """A broker returns to a snapshot, and then to an older copy. Only its unreplicated partitions go back."""
    load, broker = machines.load, machines.random.choice(machines.ids)
    load.create(SYNC, WRITTEN)
    load.create(UNREPLICATED, replicas=1)
    its_own = [(UNREPLICATED, it.number) for it in machines.partitions() if it.replicas == [broker]]
    with load.running():
        in_copy = copy_stopped(machines, broker)
        in_snapshot = take_snapshots(machines, broker)
    for source, ends in (mounted_snapshot(machines, broker), in_snapshot), (backup_of(machines, broker), in_copy):
        with load.running(SYNC, WRITTEN):
            restore(machines, {broker: source})
            load.wait_for_progress()
        load.verify(load.acknowledged() | {log: ends[log] for log in its_own})
    machines.cut_power_under_load()


def metadata(machines: Machines) -> None:
    """All nodes lose their metadata, and the cluster is recovered from a backup of one node's."""
    load = machines.load
    load.create(SYNC)
    with load.running():
        copy_stopped(machines, 1)
    machines.stop(*machines.ids)
    for broker in machines.ids:
        shutil.rmtree(machines.data_dir(broker) / "metadata")
    call("cp", "-a", backup_of(machines, 1) / "metadata", machines.data_dir(1))
    call(machines.binaries / "corelog", "cluster", "recover", "--data-dir", machines.data_dir(1), "--yes")
    machines.start_stopped()
    verify_and_cut(machines, load.acknowledged())


def segment(machines: Machines) -> None:
    """A segment comes back from a backup: first over a zeroed file, and then after a start has missed it."""
    load = machines.load
    load.create(SYNC)
    with load.running():
        name = wait_for_closed_segment(machines)
        copy_stopped(machines, 1)
        file, saved = machines.data_dir(1) / name, backup_of(machines, 1) / name
        machines.stop(1)
        file.write_bytes(bytes(file.stat().st_size))
        call("cp", "-a", saved, file)
        file.with_suffix(".checksums").unlink(missing_ok=True)
        machines.start_stopped()
    verify_and_cut(machines, load.acknowledged())
    with load.running():
        machines.stop(1)
        file.unlink()
        machines.start(1)
        machines.stop(1)
        call("cp", "-a", saved, file)
        call(machines.binaries / "corelog", "log", "repair", machines.data_dir(1), "--apply")
        machines.start_stopped()
    verify_and_cut(machines, load.acknowledged())


def partition_directory(machines: Machines) -> None:
    """A lost partition comes back from a backup, and a repair gives up the later records that no journal has."""
    load = machines.load
    load.create(SYNC)
    with load.running():
        name = wait_for_closed_segment(machines).parent
        in_copy = copy_stopped(machines, 1)
    machines.stop(1)
    directory = machines.data_dir(1)
    shutil.rmtree(directory / name)
    machines.start(1)
    machines.stop(1)
    call("cp", "-a", backup_of(machines, 1) / name, directory / name.parent)
    call(machines.binaries / "corelog", "log", "repair", directory, "--partition", name.name, "--accept", "--apply")
    machines.start_stopped()
    load.allow_gaps((SYNC, 0), in_copy[SYNC, 0])
    verify_and_cut(machines, load.acknowledged() | {(SYNC, 0): in_copy[SYNC, 0]})


def export(machines: Machines) -> None:
    load = machines.load
    load.create(SYNC)
    with load.running():
        ends = load.acknowledged()
        lines = machines.corelog("consume", SYNC.name, "-eq", "--format=json", "--isolation-level=read_committed")
        machines.corelog("topic", "create", "imported", f"--partitions={SYNC.partitions}")
        machines.corelog("produce", "imported", "--json", "--keep-partitions", stdin=lines)
    load.compare(SYNC, ends, machines, "imported")


def wait_for_uploads(machines: Machines) -> Ends:
    """Waits until the store has the tiered records that are acknowledged now, and returns their ends."""
    ends = machines.load.acknowledged()

    def is_uploaded() -> bool:
        (topic,) = machines.corelog.json("topic", "describe", TIERED.name)
        uploaded = (it.get("tiers", {}).get("remote_end_offset") or 0 for it in topic["partitions"])
        return all(end >= ends[TIERED, partition] for partition, end in enumerate(uploaded))

    until("the records are uploaded", is_uploaded, step=0.3)
    return ends


def url_of(machines: Machines) -> str:
    (url,) = machines.corelog.json("remote", "list", machines.store.as_uri())["clusters"]
    return str(url)


def restore_beside(machines: Machines, name: str, ends: Ends) -> None:
    machines.corelog("remote", "restore", url_of(machines), "--topic", TIERED.name, "--as", name, "--no-groups")
    machines.load.compare(TIERED, ends, machines, name)


def wait_for_compacted_backup(machines: Machines, url: str, ends: Ends) -> None:
    def is_backed_up() -> bool:
        backups = machines.corelog.json("remote", "list", url)["backups"]
        partitions = (it for backup in backups for it in backup["partitions"])
        return sum(1 for it in partitions if it["end_offset"] >= ends[COMPACTED, it["partition"]]) == COMPACTED.partitions

    until("the compacted topic is backed up", is_backed_up, step=0.3)


def object_store(machines: Machines) -> None:
    """A new broker restores everything beside production, which then undoes the deletion of a topic."""
    load, folder = machines.load, machines.folder / "new"
    machines.corelog("config", "set", "--cluster", f"remote.backup.topics={COMPACTED.name}")
    machines.corelog("config", "set", "--cluster", "remote.backup.users.enable=true")
    machines.corelog("user", "create", "shop", stdin="the password of a test")
    machines.corelog("acl", "add", "User:shop", "read", "topic", "orders")
    machines.corelog("quota", "set", "--user", "shop", "producer_byte_rate=1MiB")
    load.create(TIERED, COMPACTED)
    with load.running():
        ends = wait_for_uploads(machines)
        url = url_of(machines)
        wait_for_compacted_backup(machines, url, ends)
        with Corelog(folder, 1, machines.binaries, machines.settings, shards=3) as new:
            new.corelog("remote", "verify", url)
            new.corelog("remote", "restore", url, "--all", "--replication-factor=1")
            for topic in load.topics:
                load.compare(topic, ends, new, topic.name)
            new.corelog("remote", "restore", url, "--settings", "--users", "--quotas", "--acls")
            for kind in "user", "quota", "acl":
                if (restored := new.corelog.json(kind, "list")) != machines.corelog.json(kind, "list"):
                    raise Failed(f"the restored {kind}s differ: {restored}")
    with load.running(COMPACTED):
        wait_for_uploads(machines)
        machines.corelog("topic", "delete", TIERED.name)
        machines.corelog("remote", "restore", url, "--topic", TIERED.name)
    load.verify(load.acknowledged())


def takeover_code(machines: Machines) -> str | None:
    setting = re.search(r"remote\.log\.lease\.takeover=([\w-]+)", get(machines.http[machines.controller()], "health"))
    return setting[1] if setting else None


def takeover(machines: Machines) -> None:
    """All brokers return to their copies, save what the store has got since, and take over its lease."""
    load = machines.load
    load.create(SYNC, TIERED)
    with load.running():
        wait_for_uploads(machines)
        in_copy = copy_stopped(machines, *machines.ids)
        in_store = wait_for_uploads(machines)
    restore(machines, {broker: backup_of(machines, broker) for broker in machines.ids})
    until("/health asks for a takeover", lambda: takeover_code(machines))
    restore_beside(machines, "later", in_store)
    load.verify(in_copy)
    with load.running():
        code = until("/health shows the code", lambda: takeover_code(machines))
        machines.corelog("config", "set", "--cluster", f"remote.log.lease.takeover={code}")
        restore_beside(machines, "taken-over", wait_for_uploads(machines))
    verify_and_cut(machines, load.acknowledged())


SCENARIOS = (
    *map(Scenario, (copy, snapshot_copied_back, snapshot_by_rsync, frozen_snapshot, rollback)),
    *map(Scenario, (segment, partition_directory, export, takeover)),
    *(Scenario(it, brokers=3) for it in (one_broker, rollback, metadata, object_store, takeover)),
)

if __name__ == "__main__":
    run_scenarios(__doc__, SCENARIOS, rounds=1)
