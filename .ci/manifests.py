#!/usr/bin/env python3
"""Checks the rules that keep the release build short (ARCHITECTURE.md, "Classes of crates"). Builds nothing."""

import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# The package of each program, by its folder.
PROGRAMS = {"bench": "corelog-bench", "broker": "corelog-broker", "tools": "corelog"}
LEVELS = {"data": {"3"}, "control": {"s", "z"}, "setup": {"0"}}


def tree(packages: set[str], *options: str) -> list[str]:
    command = ["cargo", "tree", "--locked", *options, *(f"--package={it}" for it in packages)]
    text = subprocess.check_output(command, cwd=ROOT, text=True)
    return [line.removesuffix(" (*)") for line in text.splitlines() if line]


def readme_builds() -> Iterator[set[str]]:
    """The packages of each release build. `cargo install` builds one at a time."""
    for command in re.findall(r"cargo (?:run|build|install) [^`\n]*", (ROOT / "README.md").read_text()):
        words = command.split(" -- ")[0].split()
        packages = {package for folder, package in PROGRAMS.items() if folder in words or package in words}
        if "install" in words:
            yield from ({it} for it in packages)
        elif packages and "--release" in words and "--features" not in words:
            yield packages


def differing_features() -> Iterator[str]:
    """Cargo compiles a crate again if the features of any crate or macro beneath it differ."""
    builds = {frozenset(it) for it in readme_builds()}
    if len(builds) < len(PROGRAMS):
        yield "the README's release builds were not found: adapt `readme_builds`"
    seen: dict[tuple[str, str], dict[str, set[str]]] = {}
    for packages in builds:
        options = ["--prefix=none", "--format={p}|{f}"]
        linked = set(tree(set(packages), "--edges=normal,no-proc-macro", *options))
        for line in set(tree(set(packages), "--edges=normal,build", *options)):
            package, features = line.split("|")
            key = (" ".join(package.split()[:2]), "dependencies" if line in linked else "build-dependencies")
            seen.setdefault(key, {})[" and ".join(sorted(packages))] = set(features.split(",")) - {""}
    for (package, section), by_build in sorted(seen.items()):
        for build, enabled in sorted(by_build.items()):
            if missing := set().union(*by_build.values()) - enabled:
                yield f"the build of {build} lacks the features {sorted(missing)} of {package}: add them to its {section}"


def documented_classes() -> dict[str, str]:
    rows = re.findall(r"(?m)^\| (data|control|setup) \|.*\|(.*)\|$", (ROOT / "ARCHITECTURE.md").read_text())
    return {f"corelog-{name}": kind for kind, crates in rows for name in re.findall(r"`(.+?)`", crates)}


def wrong_levels() -> Iterator[str]:
    overrides = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]["release"]["package"]
    classes = documented_classes()

    def level(package: str) -> str:
        return str(overrides.get(package, {}).get("opt-level", 3))

    path: list[str] = []
    lines = tree(set(PROGRAMS.values()), "--edges=normal,no-proc-macro", "--prefix=depth", "--format= {p}")
    for depth, package, *_ in map(str.split, lines):
        path[int(depth) :] = [package]
        if package in PROGRAMS.values():
            if len(path) > 1:
                yield f"{path[-2]} depends on {package}, which each commit recompiles: use the crates beneath it"
            continue
        if package.startswith("corelog") and level(package) not in LEVELS.get(classes.get(package, ""), ()):
            yield f"{package} has level {level(package)} in Cargo.toml: list it in that class in ARCHITECTURE.md"
        if level(package) == "0" and len(path) > 2 and level(path[-2]) != "0":
            yield f"{path[-2]} would reuse unoptimised generic code of {package}: optimise that, or do without it"


if __name__ == "__main__":
    sys.exit("\n".join(sorted({*differing_features(), *wrong_levels()})) or None)
