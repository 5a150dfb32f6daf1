#!/usr/bin/env python3
"""Runs a command as under Docker's default seccomp profile: io_uring's calls fail with EPERM."""

import ctypes
import errno
import os
import signal
import struct
import sys

# On every architecture that Corelog runs on; io_uring_enter lies between them.
IO_URING_SETUP, IO_URING_REGISTER = 425, 427
# Of linux/filter.h, linux/seccomp.h and linux/prctl.h.
LOAD_WORD, JUMP_IF_AT_LEAST, JUMP_IF_ABOVE, RETURN = 0x20, 0x35, 0x25, 0x06
RET_ERRNO, RET_ALLOW, MODE_FILTER = 0x0005_0000, 0x7FFF_0000, 2
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 22, 38


def prctl(option: int, value: int, argument: bytes | None = None) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(option, ctypes.c_ulong(value), argument, None, None) != 0:
        sys.exit(f"cannot install the seccomp filter: {os.strerror(ctypes.get_errno())}")


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(f"usage: {sys.argv[0]} COMMAND...")
    instructions = [
        (LOAD_WORD, 0, 0, 0),
        (JUMP_IF_AT_LEAST, 0, 2, IO_URING_SETUP),
        (JUMP_IF_ABOVE, 1, 0, IO_URING_REGISTER),
        (RETURN, 0, 0, RET_ERRNO | errno.EPERM),
        (RETURN, 0, 0, RET_ALLOW),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in instructions))
    prctl(PR_SET_NO_NEW_PRIVS, 1)
    prctl(PR_SET_SECCOMP, MODE_FILTER, struct.pack("HP", len(instructions), ctypes.addressof(code)))
    # Python ignores these, and the command would inherit that.
    for ignored in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored, signal.SIG_DFL)
    os.execvp(sys.argv[1], sys.argv[1:])


if __name__ == "__main__":
    main()
