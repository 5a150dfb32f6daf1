"""A disk with a volatile cache: a file system (FUSE) that holds one file, for a loop device.

What was written since the last flush is lost in a power cut, but for any part that the disk happened to have
written. Commands come on standard input, one a line, and each is answered with a line: `power off` fails all
writes and flushes until `power on`, `snapshot FILE` writes to FILE what a power cut at this moment would leave,
`restore FILE` continues from that, and `delay SECONDS` slows every flush.

    disk.py FOLDER BYTES SEED        the file is FOLDER/disk; ends when FOLDER is unmounted

Speaks the kernel's protocol itself (include/uapi/linux/fuse.h), as far as one file needs it.
"""

import ctypes
import errno
import os
import random
import select
import struct
import sys
import tempfile
from pathlib import Path

FOLDER_NODE, FILE_NODE = 1, 2
BLOCK = 4096
LARGEST_WRITE = 1 << 20
REQUEST = struct.Struct("<IIQQIIIHH")
ANSWER = struct.Struct("<IiQ")
READ_OR_WRITE = struct.Struct("<QQIIQII")

LOOKUP, FORGET, GETATTR, SETATTR, OPEN, READ, WRITE, STATFS, RELEASE, FSYNC = 1, 2, 3, 4, 14, 15, 16, 17, 18, 20
FLUSH, INIT, OPENDIR, RELEASEDIR, ACCESS, INTERRUPT, DESTROY, BATCH_FORGET = 25, 26, 27, 29, 34, 36, 38, 42
UNANSWERED = {FORGET, BATCH_FORGET, INTERRUPT}
NOTHING_TO_DO = {RELEASE, FLUSH, RELEASEDIR, ACCESS, DESTROY}


class Disk:
    """The written data, and the part of it that is durable."""

    def __init__(self, size, seed):
        self.size, self.random = size, random.Random(seed)
        self.written, self.flushed = tempfile.TemporaryFile(), tempfile.TemporaryFile()
        for image in (self.written, self.flushed):
            image.truncate(size)
        self.unflushed, self.flush_seconds, self.has_power = [], 0, True

    def read(self, position, length):
        return os.pread(self.written.fileno(), length, position)

    def write(self, position, data):
        os.pwrite(self.written.fileno(), data, position)
        self.unflushed.append((position, bytes(data)))

    def flush(self):
        for position, data in self.unflushed:
            os.pwrite(self.flushed.fileno(), data, position)
        self.unflushed.clear()

    def delay(self, seconds):
        self.flush_seconds = float(seconds)

    def restore(self, path):
        self.unflushed.clear()
        with open(path, "rb") as left:
            for image in (self.written, self.flushed):
                image.truncate(0)
                copy_without_holes(left.fileno(), image.fileno(), self.size)

    def power(self, state):
        self.has_power = state == "on"
        if self.has_power:
            self.write_some_unflushed(self.flushed)
            for position, data in self.unflushed:
                os.pwrite(self.written.fileno(), os.pread(self.flushed.fileno(), len(data), position), position)
            self.unflushed.clear()

    def snapshot(self, path):
        with open(path, "wb") as left:
            copy_without_holes(self.flushed.fileno(), left.fileno(), self.size)
            self.write_some_unflushed(left)

    def write_some_unflushed(self, image):
        share = self.random.choice([0, 0.1, 0.5, 0.9])
        for position, data in self.unflushed:
            for at in range(0, len(data), BLOCK):
                if self.random.random() < share:
                    os.pwrite(image.fileno(), data[at : at + BLOCK], position + at)


def copy_without_holes(source, target, size):
    os.ftruncate(target, size)
    at = 0
    while at < size:
        try:
            at = os.lseek(source, at, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # only a hole is left
                return
            raise
        end = os.lseek(source, at, os.SEEK_HOLE)
        while at < end:
            data = os.pread(source, min(end - at, 1 << 20), at)
            at += os.pwrite(target, data, at)


def attributes(node, size):
    is_file = node == FILE_NODE
    mode = 0o100600 if is_file else 0o040700
    length = size if is_file else 0
    return struct.pack("<6Q10I", node, length, length // 512, 0, 0, 0, 0, 0, 0, mode, 1, 0, 0, 0, BLOCK, 0)


def answer(disk, operation, node, body):
    """The response to a request, or an errno."""
    if operation == INIT:
        major, minor, read_ahead, _ = struct.unpack_from("<4I", body)
        big_writes, max_pages = 1 << 5, 1 << 22
        return struct.pack(
            "<4I2H2I2H8I", major, min(minor, 31), read_ahead, big_writes | max_pages,
            16, 12, LARGEST_WRITE, 1, LARGEST_WRITE // BLOCK, 0, *[0] * 8,
        )
    if operation == LOOKUP:
        if body.rstrip(b"\0") != b"disk":
            return errno.ENOENT
        return struct.pack("<4Q2I", FILE_NODE, 0, 3600, 3600, 0, 0) + attributes(FILE_NODE, disk.size)
    if operation in (GETATTR, SETATTR):
        return struct.pack("<Q2I", 3600, 0, 0) + attributes(node, disk.size)
    if operation in (OPEN, OPENDIR):
        return struct.pack("<Q2I", 0, 0, 0)
    if operation == READ:
        _, position, length, *_ = READ_OR_WRITE.unpack_from(body)
        return disk.read(position, length)
    if operation in (WRITE, FSYNC) and not disk.has_power:
        return errno.EIO
    if operation == WRITE:
        _, position, length, *_ = READ_OR_WRITE.unpack_from(body)
        disk.write(position, body[READ_OR_WRITE.size : READ_OR_WRITE.size + length])
        return struct.pack("<2I", length, 0)
    if operation == FSYNC:
        disk.flush()
        return b""
    if operation == STATFS:
        return struct.pack("<5Q4I6I", 0, 0, 0, 0, 0, BLOCK, 255, BLOCK, 0, *[0] * 6)
    return b"" if operation in NOTHING_TO_DO else errno.ENOSYS


def mount(folder):
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=40000,user_id=0,group_id=0".encode()
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(b"corelog-test", os.fsencode(folder), b"fuse", 0, options) != 0:
        sys.exit(f"cannot mount {folder}: {os.strerror(ctypes.get_errno())}; this needs root and FUSE")
    return device


def run_command(disk, inputs, timeout):
    """Runs the command that arrives within the timeout, if any."""
    for source in select.select(inputs, [], [], timeout)[0]:
        if line := source.readline():
            command, argument = line.rstrip("\n").split(" ", 1)
            commands = {"power": disk.power, "snapshot": disk.snapshot, "restore": disk.restore, "delay": disk.delay}
            commands[command](argument)
            print("done", flush=True)
        else:
            inputs.remove(source)


def main():
    folder, size, seed = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    disk, device = Disk(size, seed), mount(folder)
    print("ready", flush=True)
    inputs = [sys.stdin]
    while True:
        for source in select.select([device, *inputs], [], [])[0]:
            if source is sys.stdin:
                run_command(disk, inputs, 0)
                continue
            try:
                request = os.read(device, LARGEST_WRITE + BLOCK)
            except OSError as error:
                if error.errno == errno.ENODEV:  # unmounted
                    return
                raise
            _, operation, number, node, *_ = REQUEST.unpack_from(request)
            if operation in UNANSWERED:
                continue
            if operation == FSYNC:
                # The power may fail during a flush.
                run_command(disk, inputs, disk.flush_seconds)
            found = answer(disk, operation, node, memoryview(request)[REQUEST.size :].tobytes())
            error, data = (-found, b"") if isinstance(found, int) else (0, found)
            os.write(device, ANSWER.pack(ANSWER.size + len(data), error, number) + data)


main()
