#!/usr/bin/env python3
"""Checks that a broker starts, serves and stops under Valgrind, which counts its instructions.

usage: .ci/broker_under_valgrind.py BINARIES

Before version 3.23, Valgrind needs `without_io_uring.py` around this command.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "broker/tests"))
from launcher import START, Failed, run_main
from rig.cluster import Corelog


def main() -> None:
    valgrind = ["valgrind", "--quiet", "--tool=none", "--fair-sched=yes"]
    with Corelog(None, 1, Path(sys.argv[1]), cores="1", under=valgrind) as broker:
        broker.corelog("topic", "create", "orders")
        if "orders" not in broker.corelog("topic", "list"):
            raise Failed("the broker does not list its new topic")
        broker.stop(1, timeout=START)


if __name__ == "__main__":
    run_main(main)
