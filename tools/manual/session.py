"""The shell in which one guide runs, on the throwaway machine that `machine.sh` makes."""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE

from launcher import Failed, Process
from steps import Guide, Step

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
STEP_TIMEOUT, RETRY_TIMEOUT = 300, 120
# No other variable is passed on, so that no address or key of the caller reaches a guide.
INHERITED = ("PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "JAVA_HOME", "GOPATH", "GOCACHE")


@dataclass
class Session:
    shell: Process
    # The shell sees this directory as /run/manual.
    shared: Path
    verbose: bool = False
    attempts: int = 0

    @staticmethod
    @contextmanager
    def open(guide: Guide, programs: Path, clients: Path, verbose: bool) -> Iterator[Session]:
        env = {name: os.environ[name] for name in INHERITED if name in os.environ}
        env |= {"CHECKOUT": str(ROOT), "PROGRAMS": str(programs), "CLIENTS": str(clients)}
        unshare = ["unshare", "--mount", "--net", "--pid", "--uts", "--fork", "--kill-child"]
        with tempfile.TemporaryDirectory(prefix="corelog-manual.") as scratch:
            command = [*unshare, str(HERE / "machine.sh"), scratch]
            log = Path(scratch, "log")
            with Process(command, log, name="the shell", stdin=PIPE, stdout=PIPE, env=env) as shell:
                shell.read_line()
                session = Session(shell, Path(scratch, "disk/run/manual"))
                for file in HERE / "functions.sh", HERE / f"scenes/{Path(guide.name).stem}.sh":
                    if file.exists():
                        session.run(Step(str(file), file.read_text()))
                session.verbose = verbose
                try:
                    yield session
                finally:
                    # Unlike a kill, this returns only when no process writes to `scratch` any more.
                    shell.write_line("exit")
                    with suppress(Failed):
                        shell.wait_for_exit(10)

    def run(self, step: Step) -> None:
        deadline = time.monotonic() + RETRY_TIMEOUT
        problem, output = self._execute(step)
        while True:
            printed = output.read_text(errors="replace") if output.exists() else ""
            if not problem and step.output and (line := step.output.missing_line(printed)):
                problem = f"this line was not printed: {line}"
            if not problem or time.monotonic() > deadline or self.shell.poll() is not None:
                break
            time.sleep(0.5)
            if "retry" in step.options:
                problem, output = self._execute(step)
            elif "background" in step.options:
                problem = None
            else:
                break
        transcript = f"{step.script}\n--- printed:\n{printed[-6000:]}"
        if problem:
            raise Failed(f"{step.place}: {problem}\n{transcript}")
        if self.verbose:
            print(f"=== {step.place}\n{transcript}", flush=True)

    def _execute(self, step: Step) -> tuple[str | None, Path]:
        """Returns what went wrong, and the file with the output."""
        self.attempts += 1
        (self.shared / f"{self.attempts}.sh").write_text(step.script + "\n")
        output, stem = self.shared / f"{self.attempts}.out", f"/run/manual/{self.attempts}"
        command = f". {stem}.sh >> {stem}.out 2>&1 < /dev/null"
        if step.options.keys() & {"fails", "retry"}:
            # Before `||`, bash would ignore `set -e` within the block.
            command = f"set +e; (set -e; {command})"
        self.shell.write_line(f"step_output={stem}.out; {command}; echo $?; set -e")
        try:
            status = int(self.shell.read_line(STEP_TIMEOUT))
        except Failed as why:
            return str(why), output
        is_expected = bool(status) == ("fails" in step.options)
        return None if is_expected else f"the exit code is {status}", output
