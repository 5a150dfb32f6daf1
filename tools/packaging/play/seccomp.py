"""Compiles a seccomp profile with libseccomp, as runc and crun do."""

import ctypes
import errno
import functools
import json
import struct
import tempfile
from pathlib import Path

from checks import require_known
from launcher import require

SHIPPED = Path(__file__).resolve().parents[1] / "seccomp.json"
# Of seccomp.h.
ACTIONS = {"SCMP_ACT_ALLOW": 0x7FFF_0000, "SCMP_ACT_ERRNO": 0x0005_0000}
OPERATORS = {"SCMP_CMP_LE": 3, "SCMP_CMP_EQ": 4, "SCMP_CMP_MASKED_EQ": 7}
UNKNOWN_CALL = -1

# A script that runs its arguments under the filter that is formatted into it.
LAUNCHER = """#!/usr/bin/python3 -IS
import ctypes, os, signal, struct, sys
PR_SET_SECCOMP, MODE_FILTER = 22, 2
code = ctypes.create_string_buffer({!r})
program = struct.pack("HP", len(code) // 8, ctypes.addressof(code))
assert ctypes.CDLL(None).prctl(PR_SET_SECCOMP, ctypes.c_ulong(MODE_FILTER), program) == 0
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
os.execvp(sys.argv[1], sys.argv[1:])
"""


@functools.cache
def to_bpf(file: Path | None, ignores_default_errno: bool) -> bytes:
    """None stands for an engine's default: the shipped profile, with EPERM for io_uring."""
    profile = json.loads((file or SHIPPED).read_text())
    require_known(profile, "defaultAction defaultErrnoRet syscalls")
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    default_errno = errno.EPERM if file and ignores_default_errno else profile["defaultErrnoRet"]
    default = ACTIONS[profile["defaultAction"]] | default_errno
    context = ctypes.c_void_p(library.seccomp_init(default))
    for rule in profile["syscalls"]:
        require_known(rule, "action args comment errnoRet names")
        tests = [
            struct.pack(
                "IIQQ", it["index"], OPERATORS[it["op"]], it["value"], it.get("valueTwo", 0)
            )
            for it in rule.get("args", [])
        ]
        for name in rule["names"]:
            action = ACTIONS[rule["action"]] | rule.get("errnoRet", 0)
            if not file and name.startswith("io_uring"):
                action = ACTIONS["SCMP_ACT_ERRNO"] | errno.EPERM
            if action == default:
                continue
            call = library.seccomp_syscall_resolve_name(name.encode())
            require(call != UNKNOWN_CALL, f"there is no system call {name}")
            error = library.seccomp_rule_add_array(
                context, action, call, len(tests), b"".join(tests)
            )
            require(not error, f"libseccomp refuses the rule for {name}")
    with tempfile.TemporaryFile(buffering=0) as code:
        require(library.seccomp_export_bpf(context, code.fileno()) == 0, "libseccomp fails")
        code.seek(0)
        return code.read()
