"""Runs the worker of the manual's page on share groups. `tools/manual` runs the whole page, but needs root."""

import json
import re
import signal
import sys
from pathlib import Path
from subprocess import PIPE

from checks import BOOTSTRAP
from launcher import START, Process, run, until

PAGE = Path(__file__).parents[3] / "broker/docs/share_groups.md"


def shell(commands: str) -> str:
    return run(["sh", "-ec", f'corelog() {{ "$CORELOG" --brokers "$NATIVE" "$@"; }}\n{commands}'], START)


def members_and_lag() -> tuple[int, int | None]:
    (group,) = json.loads(shell("corelog group describe workers --format=json"))
    return len(group["members"]), group["lag"]


def share_worker_of_the_manual() -> None:
    blocks = re.findall(r"^```\w+\n(.*?)^```", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    set_up, program, _, results, read_dead_letter, dead_letter, *_ = blocks
    assert "127.0.0.1:9092" in program
    shell(set_up)
    with Process([sys.executable, "-uc", program.replace("127.0.0.1:9092", BOOTSTRAP)], stdout=PIPE) as worker:
        for result in results.splitlines():
            assert (found := worker.read_line()) == result, found
        assert dead_letter in (found := shell(read_dead_letter)), found
        until("the lag is 0", lambda: members_and_lag() == (1, 0))
        worker.stop(signal.SIGINT)
    until("the worker has left", lambda: members_and_lag() == (0, 0))
