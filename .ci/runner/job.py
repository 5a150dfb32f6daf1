"""Runs one suite in a process group of its own, and reads its result from its output."""

import os
import re
import select
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from threading import Thread

from record import Result
from table import Suite

# A Rust test's notice may follow libtest's dots.
SKIP = re.compile(r"(?m)(?:^|!! |\. ?)SKIPPED:? (.+)")
SEEDS = re.compile(r"(?:to replay it: CORELOG_TEST_FIRST_SEED=|seeds (?:fail|have failed): \[)([\d, ]+)")
TIMED_TEST = re.compile(r"(?m)^ +Running .*/(\w+)-[0-9a-f]+\)$|^test (\S+) .* <([\d.]+)s>$")
# Seconds for a suite's processes to unmount and delete their data, between SIGTERM and SIGKILL.
GRACE = 30


class Job:
    def __init__(self, suite: Suite, script: str, result: Result, log: Path, timeout: float) -> None:
        self.suite, self.result = suite, result
        self.test_times: list[tuple[float, str]] = []
        self._log = log
        self._began = time.monotonic()
        self._deadline = self._began + timeout
        self._is_interrupted = False
        if not suite.background:
            self._print_heading()
        # No session of its own: Linux would give it a full share of the CPU, whatever its priority.
        self._process = subprocess.Popen(
            ["bash", "-c", script, suite.name],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            process_group=0,
        )
        self._watcher = Thread(target=self._watch)
        self._watcher.start()

    def interrupt(self) -> None:
        self._is_interrupted = True

    def wait(self) -> Result:
        self._watcher.join()
        output = self._log.read_text(errors="replace")
        if self.suite.background:
            self._print_heading()
            print(output, end="")
        program = ""
        for running, test, seconds in TIMED_TEST.findall(output):
            program = running or program
            if test:
                self.test_times.append((float(seconds), f"{program} {test}"))

        result, allowed = self.result, self.suite.may_skip
        result.skips = sorted({it for it in SKIP.findall(output) if not (allowed and allowed in it)})
        if result.result == "passed":
            result.result = "skipped" if result.skips else "passed"
            self._log.unlink()
        else:
            result.failing_seeds = sorted({int(it) for it in re.findall(r"\d+", " ".join(SEEDS.findall(output)))})
            result.log = str(self._log)
            with suppress(OSError):
                print(f"!! {result.result.upper()}: {result.suite}")
        return result

    def _print_heading(self) -> None:
        print(f"\n== {self.suite.name}: {self.suite.about} ({self.result.began[11:19]})")

    def _watch(self) -> None:
        try:
            self._log.touch()
            while self._process.poll() is None and not self._is_interrupted and time.monotonic() < self._deadline:
                self._read(0.1)
            status = self._process.poll()
            self._read(0)
            if status is not None:
                self.result.result = "failed" if status else "passed"
            elif not self._is_interrupted:
                self.result.result = "failed"
                self._write(b"\n!! the suite has exceeded its time limit\n")
            # What the suite left running would disturb the next one.
            self._signal(signal.SIGTERM)
            end = time.monotonic() + GRACE
            while self._read(0.1) and time.monotonic() < end and self._signal(0):
                self._process.poll()
        finally:
            self._signal(signal.SIGKILL)
            self._process.wait()
            assert self._process.stdout
            self._process.stdout.close()
            self.result.seconds = round(time.monotonic() - self._began)

    def _read(self, seconds: float) -> bool:
        """Passes on all that the pipe holds. False once every process has closed it."""
        assert self._process.stdout
        if not select.select([self._process.stdout], [], [], seconds)[0]:
            return True
        output = os.read(self._process.stdout.fileno(), 1 << 20)
        if output:
            self._write(output)
        else:
            with suppress(subprocess.TimeoutExpired):
                self._process.wait(seconds)
        return bool(output)

    def _write(self, output: bytes) -> None:
        with self._log.open("ab") as log:
            log.write(output)
        if not self.suite.background:
            try:
                sys.stdout.buffer.write(output)
            except OSError:
                # The terminal is closed, or Ctrl-C has ended `tee`. The suite must still clean up.
                self.interrupt()

    def _signal(self, number: int) -> bool:
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, number)
            return True
        return False
