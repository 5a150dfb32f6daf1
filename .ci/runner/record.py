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
        for line in path.read_text().splitlines() if path.exists() else []:
            # A full disk may have cut a line short.
            with suppress(ValueError, TypeError):
                result = Result(**json.loads(line))
                self.latest[result.suite] = result

    def add(self, result: Result) -> None:
        self.latest[result.suite] = result
        with self.path.open("a") as file:
            file.write(json.dumps(asdict(result)) + "\n")

    def last_run(self, suite: str) -> str:
        """Any result counts, so that a suite that keeps failing does not take the others' time."""
        return self.latest[suite].began if suite in self.latest else ""
