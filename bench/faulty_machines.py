# mypy: allow-untyped-calls
"""Three brokers for half_dead.py, each with a disk, a wall clock and links that can be made faulty.

The calling process must be root, in network and mount namespaces of its own. All brokers use its loopback
interface. Each runs under its id as the group id, by which the kernel marks their connections.
"""

import ctypes
import fcntl
import itertools
import os
import struct
import subprocess
import sys
from pathlib import Path

from clusters import Corelog
from peers import ROOT, START, Failed, run

DISK_BYTES = 1 << 30
CLONE_NEWNS = 0x20000
EXT4_IOC_SHUTDOWN, WITHOUT_LOG_FLUSH = 0x8004587D, 2
SETTINGS = ("journal.file.bytes=4MiB", "shard.memory.bytes=256MiB")
# So that a wrong clock gets its chance to delete something.
FREQUENT_EXPIRY = ("log.retention.check.interval.ms=2000", "offsets.retention.check.interval.ms=2000")


def call(*command: str | Path) -> None:
    run(command, START)


class Disk:
    """An ext4 on a device with a volatile cache."""

    def __init__(self, folder: Path, seed: int) -> None:
        self.mount_point, self._device, self._remains = folder / "ext4", folder / "fuse/disk", folder / "remains"
        self.mount_point.mkdir(parents=True)
        self._device.parent.mkdir()
        server = ROOT / "broker/tests/log_writes/disk.py"
        command = [sys.executable, str(server), str(self._device.parent), str(DISK_BYTES), str(seed)]
        self._server = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._expect("ready")
        call("mkfs.ext4", "-qF", "-b4096", "-N16384", "-Jsize=16", "-Enodiscard", self._device)

    def mount(self) -> None:
        call("mount", "-o", "loop,noinit_itable", self._device, self.mount_point)

    def unmount(self) -> None:
        call("umount", self.mount_point)

    def delay_flushes(self, seconds: float) -> None:
        self._tell(f"delay {seconds}")

    def fail(self) -> None:
        """All I/O gets EIO until the next mount."""
        if not self.mount_point.is_mount():
            raise Failed(f"{self.mount_point} is not mounted")
        descriptor = os.open(self.mount_point, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", WITHOUT_LOG_FLUSH))
        os.close(descriptor)

    def cut_power(self) -> None:
        """Loses writes that were not flushed. No file may be open."""
        self._tell(f"cut {self._remains}")
        self.unmount()
        self._tell(f"restore {self._remains}")
        self._remains.unlink()
        self.mount()

    def _tell(self, command: str) -> None:
        print(command, file=self._server.stdin, flush=True)
        self._expect("done")

    def _expect(self, response: str) -> None:
        assert self._server.stdout
        if self._server.stdout.readline().strip() != response:
            raise Failed("a disk's process has ended")


class FaultyMachines(Corelog):
    def __init__(self, folder: Path, binaries: Path, seed: int) -> None:
        call("ip", "link", "set", "lo", "up")
        super().__init__(folder, 3, binaries, SETTINGS + FREQUENT_EXPIRY)
        self.disks = {broker: Disk(folder / f"disk-{broker}", seed + broker) for broker in self.ids}
        # A disk's process would hang at its exit if it were the last to hold the ext4 that it serves.
        if ctypes.CDLL(None).unshare(CLONE_NEWNS):
            raise Failed("cannot create a mount namespace")
        for broker, disk in self.disks.items():
            disk.mount()
            self.callback(disk.unmount)
            self.callback(disk.delay_flushes, 0)
            (folder / f"clock-{broker}").write_bytes(bytes(8))
        call("cc", "-shared", "-fPIC", "-o", folder / "wall_clock.so", ROOT / "bench/wall_clock.c")
        call("nft", "add table ip links")
        call("nft", "add chain ip links marks { type filter hook output priority 0; }")
        call("nft", "add chain ip links losses { type filter hook input priority 0; }")
        for client, server in itertools.permutations(self.ids, 2):
            connection = f"meta skgid {client} tcp dport {self.own[server]}"
            call("nft", f"add rule ip links marks {connection} ct mark set {client}{server}")

    def data_dir(self, broker: int) -> Path:
        return self.disks[broker].mount_point / "data"

    def command(self, broker: int) -> list[str]:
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
        self.start(*(broker for broker in self.ids if broker not in self.processes))
