"""Samples what brokers use while a load runs."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

Json = dict[str, Any]

SAMPLE_SECONDS = 0.25


class Sample(NamedTuple):
    """What the brokers have used, some seconds after corelog-bench was started."""

    seconds: float
    cpu_seconds: float
    resident_bytes: int


@contextmanager
def sampling(cpu_seconds: Callable[[], float], memory: Callable[[], int]) -> Iterator[list[Sample]]:
    samples: list[Sample] = []
    began, done = time.monotonic(), threading.Event()

    def sample() -> None:
        # A broker that has ended fails the load, which reports it.
        with suppress(OSError, TypeError):
            while not done.wait(SAMPLE_SECONDS):
                samples.append(Sample(time.monotonic() - began, cpu_seconds(), memory()))

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield samples
    finally:
        done.set()
        thread.join()
