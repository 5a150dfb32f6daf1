"""Chooses the directories for the sources, the build and the tests' data."""

import fcntl
import os
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

CHECKOUT = Path(__file__).absolute().parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "corelog-ci"


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=CHECKOUT, text=True).strip()


def commit() -> str:
    if not (CHECKOUT / ".git").exists():
        return "unknown"
    return git("rev-parse", "--short=12", "HEAD") + ("-dirty" if git("status", "--porcelain") else "")


def changed_paths(base: str) -> list[str]:
    tracked = git("diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--")
    return (tracked + git("ls-files", "-z", "--others", "--exclude-standard")).split("\0")[:-1]


def enter_cached_copy(stack: ExitStack) -> None:
    """Stays in the checkout if the caller names a target directory, or another run uses the copy."""
    if target := os.environ.get("CARGO_TARGET_DIR"):
        # Tests look for the programs from their crates' directories.
        os.environ["CARGO_TARGET_DIR"] = str(CHECKOUT / target)
        return
    os.environ["CARGO_TARGET_DIR"] = str(CHECKOUT / "target")
    if not (CHECKOUT / ".git").exists():
        return
    try:
        fcntl.flock(stack.enter_context((CACHE / "lock").open("w")), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print(f"Another run uses {CACHE}, so this one builds in the checkout.")
        return
    subprocess.run([".ci/cached_copy", CACHE / "source"], check=True)
    os.chdir(CACHE / "source")
    os.environ.update(PWD=str(CACHE / "source"), CARGO_TARGET_DIR=str(CACHE / "target"))


def keep_test_data_in_memory(stack: ExitStack) -> None:
    """If it fits, so that a slow disk fails no test. Doctests are executed from there too."""
    with suppress(OSError):
        if shutil.disk_usage("/dev/shm").free >= 4 << 30:
            scratch = tempfile.mkdtemp(prefix="corelog-ci.", dir="/dev/shm")
            stack.callback(shutil.rmtree, scratch, ignore_errors=True)
            subprocess.run([shutil.copy("/bin/true", scratch)], check=True)
            os.environ["TMPDIR"] = scratch
