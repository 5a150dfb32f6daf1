"""Runs suites of .ci/suites.toml, and records their results.

Exits with 1 if a suite failed or was interrupted, with 2 for wrong usage, and with 3 if something was
skipped. Without --strict, .ci/run only lists its skips.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack

import workspace
from record import Record
from schedule import Schedule
from table import Suite, Table


def main(script: str, arguments: list[str]) -> int:
    table = Table(workspace.CHECKOUT / ".ci/suites.toml", script)
    record = Record(workspace.CACHE / "results" / f"{script}.jsonl")
    options, suites = parse(script, arguments, table)
    if options.minutes:
        suites.sort(key=lambda it: record.last_run(it.name))
    if options.list or options.status:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    if options.list:
        for it in suites:
            print(f"{it.name:24} {it.about}" + (f" ({it.minutes} min)" if it.minutes else ""))
        return 0
    if options.status:
        return print_status(suites, record)

    began = time.monotonic()
    record.path.parent.mkdir(parents=True, exist_ok=True)
    schedule = Schedule(table, record, workspace.commit())
    with ExitStack() as stack:
        workspace.enter_cached_copy(stack)
        if script == "run":
            workspace.keep_test_data_in_memory(stack)
        else:
            print("PROPTEST_RNG_SEED=" + os.environ.setdefault("PROPTEST_RNG_SEED", str(schedule.first_seed)))
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, schedule.interrupt)
        try:
            schedule.run(suites, options.minutes)
        finally:
            for job in schedule.jobs:
                job.interrupt()

    print_slowest_tests(schedule)
    print(f"\n== results after {time.monotonic() - began:.0f} s, recorded in {record.path}")
    print_left_out([it for it in suites if it.name not in schedule.results], record, options.minutes)
    for result in sorted(schedule.results.values(), key=lambda it: (it.result != "passed", it.result == "failed")):
        print(result)
    counts = Counter(it.result for it in schedule.results.values())
    failed = counts["failed"] + counts["interrupted"]
    print(f"suites: {counts['passed']} passed, {failed} failed, {counts['skipped']} skipped")
    return 1 if failed or schedule.is_interrupted else 3 if counts["skipped"] and options.strict else 0


def parse(script: str, arguments: list[str], table: Table) -> tuple[argparse.Namespace, list[Suite]]:
    parser = argparse.ArgumentParser(prog=f".ci/{script}", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", metavar="SUITE", help="these suites, and those named SUITE-* (default: all)")
    add("--changed", nargs="?", const="main", metavar="BASE", help="only what the changes since BASE (main) touch")
    add("--list", action="store_true", help="describe the suites, and run none")
    add("--status", action="store_true", help="print the last results; exit with 0 if all passed on this commit")
    if script == "run":
        add("--strict", action="store_true", help="exit with 3 if something was skipped")
    else:
        add("--minutes", type=int, metavar="N", help="start the suites that ran longest ago, while they fit")
    parser.set_defaults(minutes=None, strict=script != "run")
    options = parser.parse_intermixed_args(arguments)

    for name in options.names:
        if not table.named(name):
            parser.error(f"there is no suite {name}; choose from: {' '.join(table.suites)}")
    suites = list(dict.fromkeys(it for name in options.names for it in table.named(name)) or table.suites.values())
    if options.changed:
        try:
            paths = workspace.changed_paths(options.changed)
        except subprocess.CalledProcessError:
            parser.error(f"git cannot compare with {options.changed}: name a commit or a branch after --changed")
        suites = [it for it in suites if table.is_touched(it, paths)]
        if not suites:
            hint = "" if paths else " On that branch itself, name another base, such as origin/main."
            parser.exit(0, f"Nothing is tested: no suite covers the {len(paths)} files changed since {options.changed}.{hint}\n")
    least = min((1 if it.seeds else it.minutes for it in suites), default=1)
    if options.minutes is not None and options.minutes < least:
        parser.error(f"no suite fits: give --minutes {least} or more")
    return options, table.with_earlier(suites) if script == "run" else suites


def print_status(suites: list[Suite], record: Record) -> int:
    commit = workspace.commit()
    # Neither of these names says which sources were tested.
    is_exact = not commit.endswith(("-dirty", "unknown"))
    passed = 0
    for suite in suites:
        last = record.status(suite.name, commit)
        print(last or f"{'NEVER RUN':11} {suite.name}")
        passed += bool(is_exact and last and (last.result, last.commit) == ("passed", commit))
    print(f"{passed} of {len(suites)} suites have passed on {commit}" + ("" if is_exact else ": only a commit counts"))
    return int(passed < len(suites))


def print_slowest_tests(schedule: Schedule) -> None:
    for job in schedule.jobs:
        if job.test_times:
            print(f"\n== the slowest of {job.suite.name}")
        for seconds, test in sorted(job.test_times, reverse=True)[:20]:
            print(f"{seconds:5.0f} s  {test}")


def print_left_out(suites: list[Suite], record: Record, minutes: int | None) -> None:
    failed = [it for it in suites if it.name in record.latest and record.latest[it.name].result == "failed"]
    too_long = [it for it in suites if minutes and not it.seeds and it.minutes > minutes]
    for title, some in ("not started", suites), ("need more minutes", too_long), ("FAILED in an earlier run", failed):
        if some:
            print(f"{title}: {' '.join(it.name for it in some)}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:]))
