"""The ways in which a play fails."""

import shlex
import subprocess
import time
from collections.abc import Callable, Iterable

TIMEOUT_S = 180


class Failure(Exception):
    """The deployment does not work, or uses something that is not modelled."""


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise Failure(otherwise)


def require_known(keys: Iterable[str], known: str) -> None:
    """Rejects a field of a manifest that would otherwise be ignored."""
    unknown = set(keys) - set(known.split())
    require(not unknown, f"not modelled: {', '.join(sorted(unknown))}")


def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        require(time.monotonic() < deadline, f"waited {TIMEOUT_S} s until {what}")
        time.sleep(0.1)


def run(*command: str) -> str:
    """Returns the output of a command that must succeed."""
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    require(ended.returncode == 0, f"{shlex.join(command)}\n{ended.stdout[-2000:]}{ended.stderr}")
    return ended.stdout
