"""Disks that the machine does not have: a small cloud volume, other file systems, and one in memory. All need root."""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from launcher import START, run, until
from peers import FLUSH

from . import machine

# The baseline of a gp3 volume on AWS.
VOLUME_BYTES_PER_S, VOLUME_IOPS = 125_000_000, 3000
CGROUPS = Path("/sys/fs/cgroup")

# The image is sparse. It is this large so that the broker is not short of space.
IMAGE_BYTES = 16 << 30
MKFS = {
    # Otherwise the kernel zeroes inode tables during the measurement.
    "ext4": ["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0"],
    "XFS": ["mkfs.xfs", "-q"],
}


def cgroup_version() -> int | None:
    """The version of the hierarchy in which this process can limit I/O."""
    controllers = CGROUPS / "cgroup.subtree_control"
    if os.access(controllers, os.W_OK) and "io" in controllers.read_text().split():
        return 2
    return 1 if os.access(CGROUPS / "blkio", os.W_OK) else None


@contextmanager
def cloud_volume(folder: Path) -> Iterator[list[str]]:
    """Yields the words that run a command with the volume's limits on the folder's disk.

    Version 1 of cgroups does not limit what the kernel's own threads write.
    """
    device = machine.block_device(folder)
    disk = device.parent if (device / "partition").exists() else device
    number = (disk / "dev").read_text().strip()
    if cgroup_version() == 2:
        parent = CGROUPS
        limits = {"io.max": " ".join(f"{way}bps={VOLUME_BYTES_PER_S} {way}iops={VOLUME_IOPS}" for way in "rw")}
    else:
        parent = CGROUPS / "blkio"
        rates = {"bps": str(VOLUME_BYTES_PER_S), "iops": str(VOLUME_IOPS)}
        limits = {f"blkio.throttle.{way}_{unit}_device": rates[unit] for way in ("read", "write") for unit in rates}
    group = parent / f"corelog-results-{os.getpid()}"
    group.mkdir()
    try:
        for name, limit in limits.items():
            (group / name).write_text(f"{number} {limit}")
        yield ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs")]
    finally:
        group.rmdir()


@contextmanager
def loop_mounted(file_system: str, folder: Path, image_bytes: int = IMAGE_BYTES) -> Iterator[Path]:
    """Yields the root of a new file system, whose image is in the folder."""
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
        image, root = place / "image", place / "root"
        root.mkdir()
        with image.open("wb") as file:
            file.truncate(image_bytes)
        # Without direct I/O, the image's page cache would take the writes.
        device = run(["losetup", "--find", "--show", "--direct-io=on", image], START).strip()
        stack.callback(run, ["losetup", "--detach", device], START)
        run([*MKFS[file_system], device], START)
        run(["mount", device, root], START)
        stack.callback(unmount, root)
        yield root


@contextmanager
def in_memory(size: int) -> Iterator[Path]:
    """Yields the root of a new XFS whose disk is as fast as a copy, and has no other users."""
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        run(["mount", "-t", "tmpfs", "-o", f"size={2 * size}", "tmpfs", place], START)
        stack.callback(unmount, place)
        image, root = place / "image", place / "root"
        root.mkdir()
        # A virtual machine's first touch of a page is slow.
        run(["dd", "if=/dev/zero", f"of={image}", "bs=1M", f"count={size >> 20}"], FLUSH)
        run([*MKFS["XFS"], "-K", image], START)
        run(["mount", "-o", "loop", image, root], START)
        stack.callback(unmount, root)
        yield root


def unmount(root: Path) -> None:
    """The kernel closes the files of a killed process's io_uring some time after its end."""
    umount = ["umount", str(root)]
    until(f"{root} is unmounted", lambda: subprocess.run(umount, capture_output=True, check=False).returncode == 0)
