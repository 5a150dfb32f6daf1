"""Starts the selected suites in turn, as far as the time allows, and goes on after failures."""

import math
import os
import shlex
import time

from job import Job
from record import Record, Result
from table import Suite, Table
from workspace import CACHE, CHECKOUT, commit

# A nightly suite is taken to hang after three times its minutes, and these for compiling.
COMPILE_MINUTES = 120


class Schedule:
    def __init__(self, table: Table, record: Record, commit: str) -> None:
        self.table, self.record, self.commit = table, record, commit
        self.first_seed = int(time.time())
        self.results: dict[str, Result] = {}
        self.jobs: list[Job] = []
        self.is_interrupted = False

    def run(self, suites: list[Suite], minutes: int | None) -> None:
        began = time.monotonic()
        for index, suite in enumerate(suites):
            if suite.alone:
                self._await(self.jobs)
            if self.is_interrupted:
                break
            share = suite.minutes
            if minutes:
                left = minutes - int(time.monotonic() - began) // 60
                share = minutes_for(suite, suites[index + 1 :], left, minutes)
                if share > left:
                    continue
            self._start(suite, share)
        self._await(self.jobs)

    def interrupt(self, *_: object) -> None:
        self.is_interrupted = True
        for job in self.jobs:
            job.interrupt()

    def _start(self, suite: Suite, minutes: int) -> None:
        result = Result(suite.name, self.commit, self.first_seed)
        if missing := [it for it in suite.after.split() if self.results[it].result != "passed"]:
            result.result, result.skips = "skipped", [f"{it} has not passed" for it in missing]
            self._add(result)
            return
        log = self.record.path.with_name(f"{suite.name}-{self.first_seed}-{os.getpid()}.log")
        timeout = 60 * (3 * minutes + COMPILE_MINUTES) if minutes else math.inf
        job = Job(suite, self._script(suite, minutes), result, log, timeout)
        self.jobs.append(job)
        if self.is_interrupted:
            job.interrupt()
        if not suite.background:
            self._await([job])

    def _script(self, suite: Suite, minutes: int) -> str:
        exports = (self.table.suites[it].exports for it in suite.after.split())
        lines = [
            f"cache={shlex.quote(str(CACHE))} checkout={shlex.quote(str(CHECKOUT))} first={self.first_seed}",
            ". .ci/steps || exit",
            f"needs {suite.needs}",
            *(f"export {it}" for it in exports if it),
            f"commands() {{\n{suite.commands}\n}}",
            f"rounds {60 * minutes} {suite.seeds} commands" if suite.seeds else "commands",
        ]
        return "\n".join(lines)

    def _await(self, jobs: list[Job]) -> None:
        for job in jobs:
            if job.suite.name not in self.results:
                self._add(job.wait())

    def _add(self, result: Result) -> None:
        # Outside the cached copy, a suite tests whatever the checkout holds by then.
        if os.path.samefile(".", CHECKOUT) and commit() != self.commit:
            result.commit = "unknown"
        self.results[result.suite] = result
        self.record.add(result)


def minutes_for(suite: Suite, later: list[Suite], left: int, budget: int) -> int:
    """The simulations share the time that no other suite needs, and shrink to fit a small budget."""
    if not suite.seeds:
        return suite.minutes
    spare = max(0, left - suite.minutes - sum(it.minutes for it in later))
    return min(budget, suite.minutes + spare // (1 + sum(it.seeds > 0 for it in later)))
