"""Runs the loads in tools/conformance/java that count their progress, and check their own results."""

import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

from launcher import Command, Failed, Process, run, until
from rig import ROOT
from rig.cluster import Corelog

# The clients' default `transaction.timeout.ms`.
PROGRESS_S = 60
# A load that waits for a demoted broker's probation may take this long to tell its counts.
COUNTS_S = 600
COMPILE_S = 600
# The scheduler weighs this like nine programs.
RAISED_NICE = -10
SOURCES = ROOT / "tools/conformance/java"


class Counts(NamedTuple):
    sent: int
    copied: int
    aborts: int


def java_command(program: str, folder: Path, jars: Path, settings: Sequence[str] = ()) -> Command:
    """Compiles the program in the folder. All its clients get the settings."""
    classes, source = folder / f"{program}.classes", SOURCES / f"{program}.java"
    run(["javac", "-proc:none", "-d", classes, "-cp", f"{jars}/*", "-sourcepath", SOURCES, source], COMPILE_S)
    # The heap must hold what a load remembers of two hours. Growing it would take a full collection of seconds.
    return [
        "java", "-Xms768m", "-Xmx768m", "-Xmn64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
        "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
        *(f"-Dclient.{it}" for it in settings), "-cp", f"{classes}:{jars}/*", program,
    ]


class JavaLoad:
    def __init__(self, program: str, cluster: Corelog, jars: Path, *arguments: str, settings: Sequence[str] = ()) -> None:
        java, *options = java_command(program, cluster.folder, jars, settings)
        # A collection's pause counts in the latencies that the program reports, so it must not wait for the disk.
        pauses = "-Xlog:async", f"-Xlog:gc:file={cluster.log_folder / program}-gc.log:utctime"
        command = [java, *pauses, *options, cluster.bootstrap(), *arguments]
        log, name = cluster.log_folder / f"{program}.log", f"{program}.java"
        self._process = cluster.enter_context(Process(command, log, name=name, stdin=PIPE, stdout=PIPE))

    def raise_priority(self) -> None:
        """Needs root. Where Linux schedules by autogroup, all clients of the load otherwise get the CPU share of one program."""
        with suppress(FileNotFoundError):
            Path(f"/proc/{self._process.pid}/autogroup").write_text(str(RAISED_NICE))

    def logged(self) -> str:
        return self._process.logged()

    def counts(self) -> Counts:
        self._process.write_line("")
        line = self._process.read_line(COUNTS_S)
        if not line[:1].isdigit():
            raise Failed(f"{self._process.name} has ended: {line}")
        return Counts(*map(int, line.split()))

    def wait_for_progress(self) -> None:
        # The round after `sent` may be under way already.
        begun = self.counts().sent + 1
        until(f"{self._process.name} has made progress", lambda: self.counts().copied > begun, PROGRESS_S, 0.2)

    def finish(self, timeout: float = 2 * PROGRESS_S) -> str:
        try:
            report = self._process.communicate(timeout=timeout)[0].decode()
        except subprocess.TimeoutExpired:
            raise Failed("the output cannot be read to its end") from None
        if self._process.returncode:
            raise Failed(report)
        return report.strip()


def step(action: Callable[..., str], *arguments: object) -> None:
    """Prints the line that the action returns, with the time that it took."""
    began = time.monotonic()
    result = action(*arguments)
    print(f"{time.strftime('%T')} after {time.monotonic() - began:.0f} s, {result}", flush=True)
