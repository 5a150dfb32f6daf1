"""What the machine is, and what its cores and disks have done so far."""

import os
import platform
import re
import time
from pathlib import Path
from typing import NamedTuple

from launcher import START, Failed, run, until
from peers import FLUSH
from rig import Json
from rig.cluster import Corelog

SECTOR_BYTES = 512

# The machine is quiet after a glance in which it stays below both rates.
GLANCE_SECONDS, QUIET_CORES, QUIET_BYTES_PER_S = 0.3, 0.2, 5e6


def describe(folder: Path) -> Json:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {
        "cpu": model[1] if model else platform.machine(),
        "cores": os.cpu_count(),
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "linux": ".".join(platform.release().split(".")[:2]),
        "file_system": file_system(folder),
    }


def file_system(folder: Path) -> str:
    kind = run(["findmnt", "--noheadings", "--output=FSTYPE", "--target", folder], START).split()[-1]
    device = block_device(folder).name
    if kind.startswith("ext") and not any(Path("/proc/fs/jbd2").glob(f"{device}-*")):
        raise Failed(f"{folder} is on {kind} without a journal, unlike a server's disk: give --folder or --loop")
    return f"{kind} on a loop device" if device.startswith("loop") else kind


def block_device(folder: Path) -> Path:
    """The directory in /sys of the disk or partition that holds a folder."""
    number = folder.stat().st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
    if not device.exists():
        raise Failed(f"{folder} is not directly on a block device: choose another --folder")
    return device.resolve()


class Written(NamedTuple):
    operations: int
    bytes: int


def written(folder: Path) -> Written:
    """By anyone, to the folder's device, so the file system's own writes count (the kernel's block/stat.rst)."""
    fields = (block_device(folder) / "stat").read_text().split()
    return Written(int(fields[4]), int(fields[6]) * SECTOR_BYTES)


class CpuTimes(NamedTuple):
    """Seconds of all cores together."""

    busy: float
    stolen: float


def cpu_times() -> CpuTimes:
    ticks = Path("/proc/stat").read_text().split()[1:9]
    user, nice, system, _idle, _iowait, irq, softirq, steal = (int(it) / os.sysconf("SC_CLK_TCK") for it in ticks)
    return CpuTimes(user + nice + system + irq + softirq, steal)


def prepare_journals(cluster: Corelog) -> None:
    """After its first few megabytes, a new shard fills its journal files with zeros. That must precede a measurement."""
    load = ["--workload=steady", "--durability=sync", "--partitions=16", "--record-size=1KiB", "--batch-size=16KiB"]
    load += ["--rate=20000", "--duration=3"]
    run([cluster.binaries / "corelog-bench", f"--brokers={cluster.servers()}", *load], START)

    def stored() -> int:
        counters = "".join(Path(f"/proc/{it.pid}/io").read_text() for it in cluster.processes.values())
        return sum(map(int, re.findall(r"^write_bytes: (\d+)", counters, re.MULTILINE)))

    def have_ended() -> bool:
        before = stored()
        time.sleep(1)
        return stored() - before < QUIET_BYTES_PER_S

    until("the journal files are filled", have_ended)


def settle(folder: Path, patience: float) -> None:
    """Waits some seconds at most for what the last load left: dirty pages, deletions, a JVM's compiler."""
    # The pages of a topic that is deleted by then need not be written.
    time.sleep(GLANCE_SECONDS)
    run(["sync", "--file-system", folder], FLUSH)
    deadline = time.monotonic() + patience
    while time.monotonic() < deadline:
        busy, stored = cpu_times().busy, written(folder).bytes
        time.sleep(GLANCE_SECONDS)
        are_cores_quiet = cpu_times().busy - busy < QUIET_CORES * GLANCE_SECONDS
        if are_cores_quiet and written(folder).bytes - stored < QUIET_BYTES_PER_S * GLANCE_SECONDS:
            return
