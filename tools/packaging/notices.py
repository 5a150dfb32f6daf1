#!/usr/bin/env python3
"""Prints the licences and notices of the crates that packages are built from.

usage: notices.py [PACKAGE...] [--features=LIST]    (default: corelog-broker corelog)
"""

import json
import re
import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
NOTICE = re.compile(r"(licen[sc]e|copying|copyright|notice)(?!.*\.(rs|py|c|h)$)", re.IGNORECASE)
RULE = "=" * 79


def cargo(arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments.split(), "--locked"], cwd=TOP, text=True)


def main() -> None:
    features = " ".join(it for it in sys.argv[1:] if it.startswith("--features="))
    names = [it for it in sys.argv[1:] if not it.startswith("--features=")]
    packages = " ".join(f"-p {it}" for it in names or ("corelog-broker", "corelog"))
    tree = cargo(f"tree {packages} {features} --edges normal --prefix none")
    used = {tuple(line.split()[:2]) for line in tree.splitlines()}
    crates_by_text: dict[bytes, list[str]] = {}
    for package in json.loads(cargo(f"metadata {features} --format-version 1"))["packages"]:
        name, version = package["name"], package["version"]
        if not package["source"] or (name, f"v{version}") not in used:
            continue
        # Subdirectories hold the notices of bundled C libraries.
        files = sorted(Path(package["manifest_path"]).parent.rglob("*"))
        texts = [it.read_bytes().strip() for it in files if NOTICE.match(it.name) and it.is_file()]
        origin = ", ".join([*package["authors"], package["repository"] or "crates.io"])
        for text in dict.fromkeys(texts or [f"Published without a notice by {origin}".encode()]):
            crates_by_text.setdefault(text, []).append(f"{name} {version} ({package['license']})")
    for text, crates in crates_by_text.items():
        sys.stdout.buffer.write("\n".join([RULE, *crates, RULE, ""]).encode() + text + b"\n\n")


if __name__ == "__main__":
    main()
