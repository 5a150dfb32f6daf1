"""Work that goes on beside a script's steps."""

import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE
from threading import Event, Thread
from typing import Self

from launcher import START, Command, Failed, Process

# It runs until the event is set.
Work = Callable[[Event], object]


class Background:
    """A thread for each work. The end of a `with` block stops them, and raises their first error."""

    def __init__(self, *works: Work) -> None:
        self.stopping = Event()
        self._threads: list[Thread] = []
        self._errors: list[Exception] = []
        for work in works:
            self.start(work)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stop()
        if not failure:
            self.raise_errors()

    def start(self, work: Work) -> None:
        def run() -> None:
            try:
                work(self.stopping)
            except Exception as error:  # noqa: BLE001 - `raise_errors` reports it.
                self._errors.append(error)
                if not self.stopping.is_set():
                    traceback.print_exc()

        self._threads.append(Thread(target=run, daemon=True))
        self._threads[-1].start()

    def stop(self) -> None:
        self.stopping.set()
        for thread in self._threads:
            thread.join()

    def raise_errors(self) -> None:
        for error in self._errors:
            raise Failed(str(error) or repr(error)) from error


def repeating(step: Callable[[], object], pause: float = 0) -> Background:
    """Each step follows a pause."""

    def repeat(stopping: Event) -> None:
        while not stopping.wait(pause):
            step()

    return Background(repeat)


class LineProducer(Process):
    """A client that gets `line(0)`, `line(1)` and so on as its input, at a steady rate."""

    def __init__(self, command: Command, log: Path, per_second: int, line: Callable[[int], bytes]) -> None:
        super().__init__(command, log, stdin=PIPE, stdout=DEVNULL)
        self.sent, self._per_second, self._line = 0, per_second, line
        self._feeder = Background(self._feed)

    def finish(self) -> int:
        """Ends the input, and returns the exit status."""
        self._feeder.stopping.set()
        status = self.wait_for_exit(START)
        self._feeder.stop()
        return status

    def close(self) -> None:
        # The kill ends a write that waits.
        self.kill()
        self._feeder.stop()
        super().close()

    def _feed(self, stopping: Event) -> None:
        assert self.stdin
        with suppress(BrokenPipeError), self.stdin:
            while not stopping.wait(0.005):
                due = int((time.monotonic() - self.started_at) * self._per_second)
                lines = memoryview(b"".join(self._line(it) + b"\n" for it in range(self.sent, due)))
                while lines:
                    lines = lines[self.stdin.write(lines) :]
                self.sent = due
