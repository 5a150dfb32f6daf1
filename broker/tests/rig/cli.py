"""Calls the command line `corelog`."""

import json
import shlex
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from launcher import START, Failed, attempt


class Cli:
    """For the cluster at the native addresses `brokers`. `login` is a file of client settings."""

    def __init__(self, program: str | Path, brokers: str, login: str | Path | None = None) -> None:
        self.command = [str(program), f"--brokers={brokers}", *([f"--client-config={login}"] if login else [])]

    def __call__(self, *words: str | Path, stdin: str = "", timeout: float = START) -> str:
        """Returns the output of a command, which must succeed."""
        ended = self.attempt(*words, stdin=stdin, timeout=timeout)
        if ended.returncode:
            printed = (ended.stderr or ended.stdout).strip()[-2000:]
            raise Failed(f"`corelog {shlex.join(map(str, words))}`: {printed}")
        return ended.stdout

    def attempt(self, *words: str | Path, stdin: str = "", timeout: float = START) -> CompletedProcess[str]:
        ended = attempt([*self.command, *words], stdin, timeout)
        stdout, stderr = (it.decode(errors="replace") for it in (ended.stdout, ended.stderr))
        return CompletedProcess(ended.args, ended.returncode, stdout, stderr)

    def json(self, *words: str | Path) -> Any:
        return json.loads(self(*words, "--format=json"))

    def create_topic(self, name: str, partitions: int, replicas: int, *settings: str) -> None:
        sizes = f"--partitions={partitions}", f"--replication-factor={replicas}"
        self("topic", "create", name, *sizes, *(f"--config={it}" for it in settings))
