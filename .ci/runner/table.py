"""Reads `suites.toml`, whose head describes the fields, and selects suites from it."""

import re
import tomllib
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path


@dataclass(frozen=True)
class Suite:
    name: str
    about: str
    commands: str
    needs: str = ""
    covers: str = "*"
    minutes: int = 0
    seeds: int = 0
    after: str = ""
    exports: str = ""
    background: bool = False
    alone: bool = False
    may_skip: str = ""


class Table:
    """The suites of one script: `run` or `nightly`."""

    def __init__(self, path: Path, script: str) -> None:
        content = tomllib.loads(path.read_text())
        self.areas: dict[str, str] = content["areas"]
        self.suites = {name: Suite(name, **row) for name, row in content[script].items()}

    def named(self, name: str) -> list[Suite]:
        return [it for it in self.suites.values() if name in (it.name, it.name.split("-")[0])]

    def patterns(self, suite: Suite) -> list[str]:
        return [it for word in ["all", *suite.covers.split()] for it in self.areas.get(word, word).split()]

    def is_touched(self, suite: Suite, paths: list[str]) -> bool:
        patterns = self.patterns(suite) + re.findall(r"[\w.]+/[\w./-]+", suite.commands)
        # Such scripts import their neighbours.
        for folder in "bench/scripts/", "broker/tests/log_writes/":
            if folder in suite.commands:
                patterns += self.areas.get("scripts", "").split()
        return any(matches(path, pattern) for path in paths for pattern in patterns)

    def with_earlier(self, suites: list[Suite]) -> list[Suite]:
        """These suites and those that they come after, in the table's order."""
        names = {it.name for it in suites}
        for suite in reversed(self.suites.values()):
            if suite.name in names:
                names.update(suite.after.split())
        return [it for it in self.suites.values() if it.name in names]


def matches(path: str, pattern: str) -> bool:
    """A pattern names files or directories. Its `*` also matches slashes."""
    return fnmatchcase(f"{path}/", f"{pattern}/*")
