"""Runs one workload of corelog-bench on running brokers."""

import json
import os
from pathlib import Path

from launcher import Command, run
from rig import Json

# Brokers take the cores from the first on, so the clients keep to the last.
LAST_CORE = str(max(os.sched_getaffinity(0)))


def command(binaries: Path, servers: str, file: Path, load: Json, *flags: str, core: str = LAST_CORE) -> Command:
    """The workload goes to `file`, and the report beside it. Records have 1 KiB, unless `load` says otherwise."""
    settings = {"record-size": "1KiB", **load}
    file.write_text("[[workload]]\n" + "".join(f"{key} = {json.dumps(it)}\n" for key, it in settings.items()))
    files = f"--workload={file}", "--format=json", f"--output={file.with_suffix('.json')}"
    return [binaries / "corelog-bench", f"--brokers={servers}", f"--client-cores={core},", *files, *flags]


def measure(binaries: Path, servers: str, folder: Path, load: Json, *flags: str, core: str = LAST_CORE) -> Json:
    """Returns the report."""
    run(command(binaries, servers, folder / "load.toml", load, *flags, core=core), 1800 + 20 * load.get("duration", 0))
    report: Json = json.loads((folder / "load.json").read_text())
    return report
