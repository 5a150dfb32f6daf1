"""Splits a Markdown page into headings, code blocks, comments and prose."""

import os
import re
import textwrap
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

PART = re.compile(
    r"^ *(?P<fence>`{3,})(?P<language>\w*)[^`\n]*\n(?P<block>.*?)^ *(?P=fence) *$"
    r"|^(?P<heading>#{1,6} [^\n]*)"
    r"|<!--(?P<comment>.*?)-->"
    r"|(?P<ticks>`+)[^\n]+?(?P=ticks)",
    re.MULTILINE | re.DOTALL,
)
LINK = re.compile(r'(?:\]\(<?|^ *\[[^\]^]+\]: +|\b(?:href|src)=")([^\s)>"]+)', re.MULTILINE)


@dataclass
class Part:
    line: int
    kind: str
    text: str
    language: str


class Page:
    def __init__(self, name: str, text: str) -> None:
        self.name = name
        self.parts = [
            Part(line_of(match), kind, textwrap.dedent(match[kind]), match["language"] or "")
            for match in PART.finditer(text)
            for kind in ("heading", "block", "comment")
            if match[kind] is not None
        ]
        # Every line keeps its number.
        self.prose = PART.sub(lambda it: it["heading"] or "_" + "\n" * it[0].count("\n"), text)

    @staticmethod
    def read(path: Path) -> Page:
        return Page(os.path.relpath(path), path.read_text())

    def anchors(self) -> set[str]:
        found = set(re.findall(r'<a (?:id|name)="([^"]+)"', self.prose))
        headings = Counter(anchor(part.text) for part in self.parts if part.kind == "heading")
        for name, count in headings.items():
            found |= {name, *(f"{name}-{repeat}" for repeat in range(1, count))}
        return found


def anchor(heading: str) -> str:
    """The anchor that GitHub gives a heading."""
    text = re.sub(r"\]\([^)]*\)", "", heading).strip("# ").lower()
    return re.sub(r"[^\w\- ]", "", text).replace(" ", "-")


def line_of(match: re.Match[str]) -> int:
    return match.string.count("\n", 0, match.start()) + 1
