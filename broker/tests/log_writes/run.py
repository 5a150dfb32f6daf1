"""Power cuts under a broker on a real file system: see log_writes.sh.

    run.py FOLDER-OF-PROGRAMS CUTS [FILE-SYSTEM...]

A producer writes to a topic at `sync` without a pause. At random moments the disk (disk.py) says what a power
cut would leave of it. That is mounted, a broker starts on it, and every line must be there that had been
acknowledged before the cut.
"""

import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

BYTES = 768 << 20
MAKE = {"ext4": ["mkfs.ext4", "-q", "-F"], "xfs": ["mkfs.xfs", "-q", "-f"]}
SETTINGS = ["journal.file.bytes=4194304", "log.segment.bytes=8388608"]
# Not applied while the data is verified after a power cut.
RETENTION = ["log.retention.bytes=33554432", "log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=0"]
PATIENCE = 60


def run(*command):
    ended = subprocess.run([str(part) for part in command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if ended.returncode != 0:
        raise RuntimeError(f"{command} ended with {ended.returncode}: {ended.stderr}")
    return ended.stdout


class Mounted:
    """A file system in this file, made anew or as a power cut left it."""

    def __init__(self, stack, image, folder, file_system, is_new):
        folder.mkdir()
        device = run("losetup", "--find", "--show", image).strip()
        stack.callback(run, "losetup", "--detach", device)
        if is_new:
            run(*MAKE[file_system], device)
        # Both images have the same UUID, which XFS rejects without `nouuid`.
        run("mount", *(["-o", "nouuid"] if file_system == "xfs" else []), device, folder)
        stack.callback(run, "umount", folder)


class Broker:
    def __init__(self, stack, programs, folder, log, settings):
        command = [programs / "corelog-broker", "--data-dir", folder, "--cores", "1"]
        command += [flag for name in ("", "kafka-", "http-") for flag in (f"--{name}listen", "127.0.0.1:0")]
        command += [flag for setting in settings for flag in ("--set", setting)]
        with open(log, "w") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output)
        stack.callback(self.stop)
        deadline = time.monotonic() + PATIENCE
        while not (native := re.search(r"^native (\S+)$", log.read_text(), re.MULTILINE)):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"the broker does not start:\n{log.read_text()}")
            time.sleep(0.05)
        self.corelog = [programs / "corelog", "--brokers", native[1]]

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE)


class Producer:
    """Sends numbered lines, and counts those that were acknowledged."""

    def __init__(self, stack, broker, seed):
        self.acknowledged, self.random = 0, random.Random(seed)
        command = [*broker.corelog, "produce", "numbers"]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.ended = threading.Event()
        threads = [threading.Thread(target=work) for work in (self.send, self.count)]
        for thread in threads:
            thread.start()
        stack.callback(lambda: (self.ended.set(), [thread.join(PATIENCE) for thread in threads]))

    def line(self, number):
        length = self.random.choice([0, 100, 5_000, 120_000])
        return f"{number} {'x' * length}\n"

    def send(self):
        number = 0
        while not self.ended.is_set():
            for _ in range(self.random.choice([1, 10, 100])):
                self.process.stdin.write(self.line(number))
                number += 1
            self.process.stdin.flush()
            while number - self.acknowledged > 300 and not self.ended.is_set():
                time.sleep(0.001)
        self.process.stdin.close()

    def count(self):
        for _ in self.process.stdout:
            self.acknowledged += 1


def check(programs, file_system, image, folder, log, acknowledged):
    """The acknowledged lines that are missing, excluding those deleted by retention."""
    with ExitStack() as stack:
        Mounted(stack, image, folder, file_system, is_new=False)
        broker = Broker(stack, programs, folder / "data", log, SETTINGS)
        lines = run(*broker.corelog, "consume", "numbers", "--exit-at-end", "--quiet").splitlines()
        found = [int(line.split(" ", 1)[0]) for line in lines]
        if found != list(range(found[0] if found else 0, found[-1] + 1 if found else 0)):
            return "lines are missing in the middle, or stand there twice"
        end = found[-1] + 1 if found else 0
        return None if end >= acknowledged else f"{acknowledged} lines were acknowledged, and {end} are there"


def cut_power(programs, file_system, cuts, seed):
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="corelog-power-")))
        (work / "fuse").mkdir()
        server = [sys.executable, Path(__file__).with_name("disk.py"), work / "fuse", str(BYTES), str(seed)]
        disk = subprocess.Popen(server, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if disk.stdout.readline() != "ready\n":
            raise SystemExit("the disk does not start")
        stack.callback(disk.wait, PATIENCE)
        stack.callback(run, "umount", work / "fuse")
        Mounted(stack, work / "fuse/disk", work / "mounted", file_system, is_new=True)
        broker = Broker(stack, programs, work / "mounted/data", work / "broker.log", SETTINGS + RETENTION)
        run(*broker.corelog, "topic", "create", "numbers", "--partitions", "1", "--config", "durability=sync")
        producer = Producer(stack, broker, seed)
        choose = random.Random(seed)
        for cut in range(cuts):
            end, deadline = producer.acknowledged + choose.randrange(1, 2_000), time.monotonic() + PATIENCE
            while producer.acknowledged < end:
                if broker.process.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"the broker has ended or hangs:\n{(work / 'broker.log').read_text()}")
                time.sleep(0.001)
            acknowledged = producer.acknowledged
            disk.stdin.write(f"cut {work}/left\n")
            disk.stdin.flush()
            disk.stdout.readline()
            missing = check(
                programs, file_system, work / "left", work / f"cut-{cut}", work / "start.log", acknowledged
            )
            print(f"{file_system}, cut {cut + 1} of {cuts}: {missing or f'all {acknowledged} lines are there'}", flush=True)
            if missing:
                kept = shutil.copy(work / "left", tempfile.mkdtemp(prefix="corelog-lost-"))
                raise SystemExit(f"seed {seed}; the disk's bytes are in {kept}\n{(work / 'start.log').read_text()}")


def main():
    programs, cuts = Path(sys.argv[1]), int(sys.argv[2])
    for file_system in sys.argv[3:] or MAKE:
        if not shutil.which(MAKE[file_system][0]):
            raise SystemExit(f"{MAKE[file_system][0]} is missing: install it, or name the file systems to test")
        cut_power(programs, file_system, cuts, random.randrange(1 << 32))


main()
