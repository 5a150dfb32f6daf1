"""The results of all runs of one script on this machine: a line of JSON for each suite that ran."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal


@dataclass
class Result:
    suite: str
    commit: str
    first_seed: int
    # A suite that skipped any part of its work has not passed.
    result: Literal["passed", "failed", "skipped", "interrupted"] = "interrupted"
    began: str = field(default_factory=lambda: datetime.now(UTC).isoformat())
    seconds: int = 0
    skips: list[str] = field(default_factory=list)
    failing_seeds: list[int] = field(default_factory=list)
    log: str = ""

    def __str__(self) -> str:
        word = self.result if self.result == "passed" else self.result.upper()
        lines = [f"{word:11} {self.suite:24} {self.seconds:5} s  {self.began[:10]}  {self.commit}", *self.skips]
        if self.failing_seeds:
            lines.append(f"failing seeds: {self.failing_seeds}")
        if self.log:
            lines.append(f"output: {self.log}")
        return "\n    ".join(lines)


class Record:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.latest: dict[str, Result] = {}
        # The last result with failing seeds, by suite and commit.
        self.failed_seeds: dict[tuple[str, str], Result] = {}
        text = path.read_text(errors="replace") if path.exists() else ""
        # A full disk may have cut a line short.
        self.line_start = "\n" if text and not text.endswith("\n") else ""
        for line in text.splitlines():
            with suppress(ValueError, TypeError):
                self._remember(Result(**json.loads(line)))

    def add(self, result: Result) -> None:
        self._remember(result)
        with self.path.open("a") as file:
            file.write(self.line_start + json.dumps(asdict(result)) + "\n")
        self.line_start = ""

    def _remember(self, result: Result) -> None:
        self.latest[result.suite] = result
        if result.failing_seeds:
            self.failed_seeds[result.suite, result.commit] = result

    def status(self, suite: str, commit: str) -> Result | None:
        """A later run takes other seeds, so its pass does not undo a seed's failure on this commit."""
        return self.failed_seeds.get((suite, commit)) or self.latest.get(suite)

    def last_run(self, suite: str) -> str:
        """Any result counts, so that a suite that keeps failing does not take the others' time."""
        return self.latest[suite].began if suite in self.latest else ""
