#!/usr/bin/env python3
"""Checks that a broker starts, serves and stops under Valgrind, which counts its instructions.

usage: .ci/broker_under_valgrind.py BINARIES

Before version 3.23, Valgrind needs `without_io_uring.py` around this command.
"""

import sys
import tempfile
from pathlib import Path

from launcher import START, Failed, StandaloneBroker, end_by_signals, run


def main(binaries: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        valgrind = ["valgrind", "--quiet", "--tool=none", "--fair-sched=yes"]
        command = [*valgrind, str(binaries / "corelog-broker"), f"--data-dir={folder}/data", "--cores=1"]
        with StandaloneBroker(command, Path(folder, "log")) as broker:
            corelog = [str(binaries / "corelog"), "-b", broker.addresses["native"]]
            run([*corelog, "topic", "create", "orders"], START)
            if "orders" not in run([*corelog, "topic", "list"], START):
                raise Failed("the broker does not list its new topic")
            if status := broker.stop(timeout=START):
                raise Failed(f"the broker stopped with status {status}: {broker.logged()[-2000:]}")


if __name__ == "__main__":
    end_by_signals()
    try:
        main(Path(sys.argv[1]))
    except Failed as why:
        sys.exit(str(why))
