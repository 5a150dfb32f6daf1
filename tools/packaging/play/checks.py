"""The ways in which a play fails."""

import shlex
import subprocess
from collections.abc import Iterable

from launcher import require

TIMEOUT_S = 180


def require_known(keys: Iterable[str], known: str) -> None:
    """Rejects a field of a manifest that would otherwise be ignored."""
    unknown = set(keys) - set(known.split())
    require(not unknown, f"not modelled: {', '.join(sorted(unknown))}")


def run(*command: str) -> str:
    """Returns the output of a command that must succeed."""
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    require(ended.returncode == 0, f"{shlex.join(command)}\n{ended.stdout[-2000:]}{ended.stderr}")
    return ended.stdout
