"""Three brokers for half_dead.py, each with a disk, a wall clock and links that can be made faulty.

The calling process must be root, in network and mount namespaces of its own. All brokers use its loopback
interface. Each runs under its id as the group id, by which the kernel marks their connections.
"""

import argparse
import fcntl
import itertools
import os
import random
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path
from subprocess import PIPE

from figures.disks import unmount
from launcher import START, Command, Failed, Process, end_by_signals, run, until
from rig import ROOT
from rig.cluster import Corelog
from rig.wire import host_and_port

DISK_BYTES = 1 << 30
MKFS = {"ext4": ("mkfs.ext4", "-qF", "-b4096", "-N16384", "-Jsize=16", "-Enodiscard"), "xfs": ("mkfs.xfs", "-qfK")}
# By default ext4 flushes the device every 5 s, which hides a missing fsync.
# A snapshot has the UUID of its origin, which XFS rejects without `nouuid`.
MOUNT_OPTIONS = {"ext4": "loop,noinit_itable,commit=30", "xfs": "loop,nouuid"}
EXT4_IOC_SHUTDOWN, WITHOUT_LOG_FLUSH = 0x8004587D, 2
SETTINGS = ("journal.file.bytes=4MiB", "shard.memory.bytes=256MiB")
# So that a wrong clock gets its chance to delete something.
FREQUENT_EXPIRY = ("log.retention.check.interval.ms=2000", "offsets.retention.check.interval.ms=2000")


def call(*command: str | Path) -> None:
    run(command, START)


def add_seed_and_folder(parser: argparse.ArgumentParser, help_for_seed: str) -> None:
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 16), help=help_for_seed)
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)


def verify_if_in_namespaces(verify: Callable[[argparse.Namespace], None], options: argparse.Namespace) -> None:
    """Returns only if this process is not the one that `rerun_in_namespaces` starts."""
    end_by_signals()
    if options.folder and os.getpid() == 1:
        try:
            call("ip", "link", "set", "lo", "up")
            verify(options)
        except Failed as failure:
            sys.exit(f"FAILED: {failure}")
        sys.exit()


def rerun_in_namespaces(seed: int, *flags: str) -> bool:
    """Runs this script again with `--seed` and a new `--folder`, and returns whether it has passed.

    It is PID 1 of new namespaces, so that no process, mount or firewall rule outlives it.
    """
    folder = tempfile.mkdtemp(prefix=f"corelog-{Path(sys.argv[0]).stem}-")
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if subprocess.call([*unshare, sys.executable, "-B", *sys.argv, *flags, f"--seed={seed}", f"--folder={folder}"]):
        print(f"seed {seed}; the logs stay in {folder}", file=sys.stderr)
        return False
    shutil.rmtree(folder)
    return True


class Disk:
    """A file system on a device with a volatile cache."""

    def __init__(self, folder: Path, seed: int, file_system: str) -> None:
        self.mount_point, self._device = folder / file_system, folder / "fuse/disk"
        self._options = MOUNT_OPTIONS[file_system]
        self.mount_point.mkdir(parents=True)
        self._device.parent.mkdir()
        server = ROOT / "broker/tests/log_writes/disk.py"
        command = [sys.executable, str(server), str(self._device.parent), str(DISK_BYTES), str(seed)]
        self._server = Process(command, name="a disk's process", stdin=PIPE, stdout=PIPE)
        self._expect("ready")
        call(*MKFS[file_system], self._device)

    def mount(self) -> None:
        call("mount", "-o", self._options, self._device, self.mount_point)

    def unmount(self) -> None:
        unmount(self.mount_point)
        # The next mount would reuse the loop device, with what it has cached.
        until("the loop device is detached", lambda: not run(["losetup", "--associated", self._device], START))

    def delay_flushes(self, seconds: float) -> None:
        self._tell(f"delay {seconds}")

    def fail(self) -> None:
        """All I/O gets EIO until the next mount."""
        if not self.mount_point.is_mount():
            raise Failed(f"{self.mount_point} is not mounted")
        descriptor = os.open(self.mount_point, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        os.close(descriptor)

    def power_off(self) -> None:
        self._tell("power off")

    def power_on(self) -> None:
        """Loses writes that were not flushed. No file may be open."""
        self.unmount()
        self._tell("power on")
        self.mount()

    def snapshot(self, image: Path) -> None:
        """Saves the least that an atomic snapshot holds: what a power cut would leave."""
        self._tell(f"snapshot {image}")

    def mount_snapshot(self, image: Path, mount_point: Path) -> None:
        mount_point.mkdir()
        call("mount", "-o", self._options, image, mount_point)

    def roll_back(self, image: Path) -> None:
        self.unmount()
        self._tell(f"restore {image}")
        self.mount()

    def _tell(self, command: str) -> None:
        self._server.write_line(command)
        self._expect("done")

    def _expect(self, response: str) -> None:
        if (line := self._server.read_line()) != response:
            raise Failed(f"a disk's process has printed {line!r} instead of {response!r}")


def mount_disks(cluster: Corelog, brokers: Iterable[int], seed: int, file_system: str) -> dict[int, Disk]:
    """A disk for each of these brokers, which is mounted until the cluster ends."""
    disks = {broker: Disk(cluster.folder / f"disk-{broker}", seed + broker, file_system) for broker in brokers}
    # A disk's process would hang at its exit if it were the last to hold the file system that it serves.
    try:
        os.unshare(os.CLONE_NEWNS)
    except OSError as error:
        raise Failed(f"cannot create a mount namespace: {error.strerror}") from error
    for disk in disks.values():
        disk.mount()
        cluster.callback(disk.unmount)
        cluster.callback(disk.delay_flushes, 0)
    return disks


class FaultyMachines(Corelog):
    def __init__(self, folder: Path, binaries: Path, seed: int) -> None:
        super().__init__(folder, 3, binaries, SETTINGS + FREQUENT_EXPIRY)
        self.disks = mount_disks(self, self.ids, seed, "ext4")
        for broker in self.ids:
            (folder / f"clock-{broker}").write_bytes(bytes(8))
        call("cc", "-std=c23", "-shared", "-fPIC", "-o", folder / "wall_clock.so", ROOT / "bench/scripts/wall_clock.c")
        call("nft", "add table ip links")
        call("nft", "add chain ip links marks { type filter hook output priority 0; }")
        call("nft", "add chain ip links losses { type filter hook input priority 0; }")
        for client, server in itertools.permutations(self.ids, 2):
            connection = f"meta skgid {client} tcp dport {host_and_port(self.native[server])[1]}"
            call("nft", f"add rule ip links marks {connection} ct mark set {client}{server}")

    def data_dir(self, broker: int) -> Path:
        return self.disks[broker].mount_point / "data"

    def command(self, broker: int) -> Command:
        clock = [f"LD_PRELOAD={self.folder}/wall_clock.so", f"WALL_CLOCK_OFFSET={self.folder}/clock-{broker}"]
        return ["setpriv", f"--regid={broker}", "--clear-groups", "env", *clock, *super().command(broker)]

    def shift_clock(self, broker: int, seconds: int) -> None:
        with (self.folder / f"clock-{broker}").open("r+b") as offset:
            offset.write(struct.pack("q", seconds))

    def lose_packets(self, sender: int, receiver: int, above_bytes: int = 0) -> None:
        for mark, direction in (f"{sender}{receiver}", "original"), (f"{receiver}{sender}", "reply"):
            packets = f"ct mark {mark} ct direction {direction} meta length > {above_bytes}"
            call("nft", f"add rule ip links losses {packets} drop")

    def cut(self, one: int, *others: int) -> None:
        for other in others:
            self.lose_packets(one, other)
            self.lose_packets(other, one)

    def heal(self) -> None:
        call("nft", "flush chain ip links losses")
        for broker, disk in self.disks.items():
            disk.delay_flushes(0)
            self.shift_clock(broker, 0)
        self.start_stopped()
