"""Checks the manual. `steps.py` explains how a page tells what to run, and what to expect."""

import argparse
import os
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "broker/tests"))
import links
from launcher import Failed, run_main
from page import Page
from session import ROOT, Session
from steps import Guide, guides


def check_pages() -> bool:
    count, problems = links.check(ROOT)
    print(*problems, f"{count} links, {len(problems)} broken", sep="\n")
    for path in guides(ROOT):
        Guide(Page.read(path))
    return not problems


def run_guides(paths: list[Path], programs: Path, clients: Path, verbose: bool) -> bool:
    if os.geteuid():
        raise Failed("running the guides needs root, to make namespaces and mounts")
    parsed = [Guide(Page.read(path)) for path in paths]
    passed, failures = [], 0
    for guide in (it for it in parsed if it.steps):
        start = time.monotonic()
        try:
            with Session.open(guide, programs, clients, verbose) as session:
                for step in guide.steps:
                    session.run(step)
        except Failed as why:
            failures += 1
            print(f"FAIL {why}", flush=True)
        else:
            passed += [step for step in guide.steps if not step.is_hidden]
            print(f"ok   {guide.name} ({time.monotonic() - start:.0f} s)", flush=True)
    not_run = [line for guide in parsed for line in guide.not_run]
    for line in not_run:
        print(f"not run: {line}")
    outputs = sum(step.output is not None for step in passed)
    print(
        f"{len(parsed)} guides, {failures} failed; {len(passed)} blocks ran, "
        f"{outputs} outputs matched, {len(not_run)} blocks were not run"
    )
    return not failures


def main() -> int:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    parser = argparse.ArgumentParser(prog="tools/manual", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("links", help="check links, anchors, and the syntax of the guides' steps")
    run = commands.add_parser("run", help="run the guides' commands and programs, as root")
    run.add_argument("programs", type=Path, help="a release build, such as target/release")
    run.add_argument("pages", type=Path, nargs="*", help="default: all guides")
    run.add_argument(
        "--clients",
        type=Path,
        default=cache / "corelog-ci/clients",
        help="where tools/conformance/run.sh has installed Kafka's clients",
    )
    run.add_argument("-v", "--verbose", action="store_true", help="print commands and their output")
    options = parser.parse_args()
    if options.command == "links":
        return not check_pages()
    pages = options.pages or guides(ROOT)
    programs, clients = options.programs.resolve(), options.clients.resolve()
    return not run_guides(pages, programs, clients, options.verbose)


run_main(main, OSError)
