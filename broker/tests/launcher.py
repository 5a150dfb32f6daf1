"""Starts, awaits and stops processes for all Python scripts. The package `rig` builds on it.

No process outlives its script. A `with` block kills it at its end, and a watchdog does if the script
ends first, even by SIGKILL. All timeouts are in seconds.

`corelog-harness` compiles this file in, so it imports only the standard library.
"""

import os
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import IO, Any

START, STOP = 180, 60
ANY_PORT = "127.0.0.1:0"
# Reads a process group's id, and kills the group when its input closes. PR_SET_PDEATHSIG would miss
# a process's children, and fire as soon as the thread that started the process ends.
WATCHDOG = 'read -r group && { read -r _; kill -9 "-$group"; }'

Command = Sequence[str | Path]
Environment = Mapping[str, str] | None
Stream = int | IO[Any] | None


class Failed(Exception):
    """A script cannot go on. The message says why."""


class Process(subprocess.Popen[bytes]):
    """A process in a session of its own. The rest of its process group ends with it.

    Output is appended to `log`, unless `stdout` or `stderr` sends it elsewhere. Without a log, it
    goes where the script's output goes. `name` is for error messages.
    """

    def __init__(
        self,
        command: Command,
        log: Path | None = None,
        *,
        name: str | None = None,
        stdin: Stream = DEVNULL,
        stdout: Stream = None,
        stderr: Stream = None,
        env: Environment = None,
        cwd: Path | None = None,
    ) -> None:
        self.name, self.log, self.pid = name or Path(command[0]).name, log, 0
        with log.open("ab") if log else nullcontext() as file:
            self._log_start = file.tell() if file else 0
            self._watchdog = subprocess.Popen(
                ["/bin/sh", "-c", WATCHDOG],
                stdin=PIPE,
                stdout=DEVNULL,
                stderr=DEVNULL,
                text=True,
                start_new_session=True,
            )
            self.started_at = time.monotonic()
            try:
                super().__init__(
                    command,
                    bufsize=0,
                    stdin=stdin,
                    stdout=stdout or file,
                    stderr=stderr or file,
                    env=env,
                    cwd=cwd,
                    start_new_session=True,
                )
            except OSError as error:
                self.pid = 0
                self._kill_group()
                if isinstance(error, FileNotFoundError):
                    raise Failed(f"there is no {error.filename}") from None
                raise Failed(f"{command[0]} cannot be started: {error.strerror}") from None
            finally:
                # Also if a signal's handler raises just after the fork.
                if self.pid:
                    print(self.pid, file=self._watchdog.stdin, flush=True)

    def __exit__(self, *_: object) -> None:
        self.close()

    def logged(self) -> str:
        """What was added to the log since this process started."""
        return self.log.read_bytes()[self._log_start :].decode(errors="replace") if self.log else ""

    def wait_until_ready[T](self, look: Callable[[], T | None], timeout: float = START) -> T:
        """Like `until`, but fails as soon as the process has ended."""

        def look_while_running() -> T | None:
            if self.poll() is not None:
                raise Failed(f"{self.name} ended at its start")
            return look()

        try:
            return until(f"{self.name} is ready", look_while_running, timeout)
        except Failed as why:
            raise self._failure(str(why)) from None

    def wait_for_log(self, pattern: str, timeout: float = START) -> re.Match[str]:
        """Waits for the regular expression by which the process logs that it is ready."""
        return self.wait_until_ready(lambda: re.search(pattern, self.logged()), timeout)

    def expect_running(self) -> None:
        if self.poll() is not None:
            raise self._failure(f"{self.name} has ended")

    def cpu_seconds(self) -> float:
        """User and kernel time, with that of its children that have ended (proc_pid_stat(5))."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")

    def memory(self, field: str = "VmRSS") -> int:
        """A size of proc_pid_status(5), in bytes."""
        if not (found := re.search(rf"{field}:\s+(\d+) kB", Path(f"/proc/{self.pid}/status").read_text())):
            raise ProcessLookupError(f"{self.name} has ended")
        return int(found[1]) * 1024

    def write_line(self, line: str) -> None:
        """If the process has ended, the next `read_line` reports it."""
        assert self.stdin, "it needs stdin=PIPE"
        with suppress(BrokenPipeError):
            self.stdin.write(f"{line}\n".encode())

    def read_line(self, timeout: float = START) -> str:
        """Returns the next line, without its newline, as soon as it is printed."""
        assert self.stdout, "it needs stdout=PIPE"
        deadline, line, readable = time.monotonic() + timeout, bytearray(), select.poll()
        readable.register(self.stdout, select.POLLIN)
        # Single bytes leave the later lines in the pipe, where `poll` and `communicate` see them.
        while readable.poll(1000 * max(0, deadline - time.monotonic())):
            byte = self.stdout.read(1)
            if byte == b"\n":
                return line.decode(errors="replace")
            if not byte:
                raise self._failure(f"{self.name} has ended with status {self.wait_for_exit()}")
            line += byte
        raise self._failure(f"{self.name} printed no line within {timeout} s")

    def wait_for_exit(self, timeout: float = STOP) -> int:
        """Returns the exit status. A process that takes too long is killed."""
        try:
            return self.wait(timeout)
        except subprocess.TimeoutExpired:
            self._kill_group()
            raise Failed(f"{self.name} did not end within {timeout} s") from None

    def stop(self, how: int = signal.SIGTERM, timeout: float = STOP) -> int:
        """Sends a signal, and returns the exit status."""
        self.send_signal(how)
        return self.wait_for_exit(timeout)

    def close(self) -> None:
        """Kills the process unless it has ended, and closes its pipes."""
        self.stop(signal.SIGKILL)
        for pipe in filter(None, (self.stdin, self.stdout, self.stderr)):
            pipe.close()

    # Once the process is reaped its id may be reused, so these two do not leave the watchdog armed.
    def poll(self) -> int | None:
        if (status := super().poll()) is not None:
            self._kill_group()
        return status

    def wait(self, timeout: float | None = None) -> int:
        status = super().wait(timeout)
        self._kill_group()
        return status

    def _kill_group(self) -> None:
        assert self._watchdog.stdin
        self._watchdog.stdin.close()
        self._watchdog.wait()

    def _failure(self, what: str) -> Failed:
        logged = self.logged().strip()
        return Failed(f"{what}: {last_line(logged)}" if logged else what)

    @contextmanager
    def _starting(self) -> Iterator[None]:
        """For a constructor that waits. The error quotes the log, whose folder may be temporary."""
        with ExitStack() as undo:
            undo.callback(self.close)
            try:
                yield
            except Failed as why:
                if "\n" in (logged := self.logged().strip()):
                    raise Failed(f"{why}\nIts log ends with:\n{logged[-4000:]}") from None
                raise
            undo.pop_all()


class StandaloneBroker(Process):
    """A `corelog-broker` that serves on free ports. `addresses` has `native`, `kafka` and `http`."""

    def __init__(
        self,
        command: Command,
        log: Path | None = None,
        *,
        kafka: str = ANY_PORT,
        env: Environment = None,
        timeout: float = START,
    ) -> None:
        ports = f"--listen={ANY_PORT}", f"--kafka-listen={kafka}", f"--http-listen={ANY_PORT}"
        super().__init__([*command, *ports], log, stdout=PIPE, env=env)
        self.addresses: dict[str, str] = {}
        with self._starting():
            while "http" not in self.addresses:
                name, address = self.read_line(timeout).split()
                self.addresses[name] = address
        self.startup_seconds = time.monotonic() - self.started_at


def run(command: Command, timeout: float) -> str:
    """Returns the output of a command, which must succeed within the timeout."""
    with tempfile.NamedTemporaryFile() as log, Process(command, Path(log.name)) as process:
        status, printed = process.wait_for_exit(timeout), process.logged()
    if status:
        prefix = f"{process.name}: "
        raise Failed(prefix + last_line(printed).removeprefix(prefix))
    return printed


def attempt(
    command: Command, stdin: str = "", timeout: float = START, env: Environment = None
) -> subprocess.CompletedProcess[bytes]:
    """Runs a command that may fail, but must end within the timeout."""
    with Process(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, env=env) as process:
        try:
            stdout, stderr = process.communicate(stdin.encode(), timeout)
        except subprocess.TimeoutExpired:
            raise Failed(f"`{' '.join(map(str, command))}` did not end within {timeout} s") from None
    return subprocess.CompletedProcess(command, process.returncode, stdout, stderr)


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


def until[T](what: str, look: Callable[[], T | None], timeout: float = START, step: float = 0.05) -> T:
    """Polls until the result is true. A failed connection or a truncated response is no result."""
    deadline = time.monotonic() + timeout
    while True:
        cause = ""
        try:
            if found := look():
                return found
        except (OSError, struct.error) as error:
            cause = f" ({error})"
        if time.monotonic() >= deadline:
            raise Failed(f"it did not come true within {timeout} s that {what}{cause}")
        time.sleep(step)


def free_ports(count: int) -> list[int]:
    """Free ports on 127.0.0.1. All are bound at once, so that they are distinct."""
    with ExitStack() as taken:
        sockets = [taken.enter_context(socket.socket()) for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [one.getsockname()[1] for one in sockets]


def end_by_signals() -> None:
    """Makes signals unwind the script, so that it cleans up, even if the shell ignores SIGINT."""
    is_under_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    for one in signal.SIGINT, signal.SIGTERM, *([] if is_under_nohup else [signal.SIGHUP]):
        signal.signal(one, lambda *_: sys.exit("ended by a signal"))


def run_main(main: Callable[[], int | None], *expected: type[Exception]) -> None:
    """Runs a script that cleans up after a signal, and prints `Failed` and `expected` without a traceback."""
    end_by_signals()
    errors: tuple[type[Exception], ...] = Failed, *expected
    try:
        sys.exit(main())
    except errors as why:
        sys.exit(str(why))


def last_line(text: str) -> str:
    return (text.strip() or "it failed without a word").splitlines()[-1]
