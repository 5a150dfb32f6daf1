"""The checks of `run.sh --share-groups`, for the clients named as arguments. Each check has its own cluster."""

import os
import re
import sys
from collections.abc import Callable
from functools import partial
from itertools import product
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
from cluster import Cluster
from kills import Run
from launcher import Command, Failed, Process, end_by_signals

CLIENTS = Path(os.environ["CLIENTS"])
RECORDS = 1_000_000
ACKNOWLEDGEMENT_MODES, ACQUIRE_MODES = ("explicit", "implicit"), ("batch_optimized", "record_limit")
JAVA = "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
PYTHON = "env", f"PYTHONPATH={CLIENTS}/confluent-kafka", CLIENTS / "venv/bin/python"
# Each client's program, and the modes of its four workers.
WORKERS: dict[str, tuple[Command, list[tuple[str, ...]]]] = {
    "java-4": (
        [*JAVA, "-cp", f"{CLIENTS}/java-4:{CLIENTS}/kafka-4/*", "ShareWorker"],
        list(product(ACKNOWLEDGEMENT_MODES, ACQUIRE_MODES)),
    ),
    "confluent-kafka": (
        [*PYTHON, Path(__file__).parents[1] / "python/share_worker.py"],
        [(it,) for it in ACKNOWLEDGEMENT_MODES * 2],
    ),
    "franz-go": ([CLIENTS / "go/franz-go-share-worker"], [(it,) for it in ACQUIRE_MODES * 2]),
}


def kills(client: str, cluster: Cluster) -> str:
    with Run(cluster, *WORKERS[client]) as run:
        return run.check(RECORDS)


def franz_go_tests(cluster: Cluster) -> str:
    command: Command = [CLIENTS / "go/franz-go-tests", "-test.v", "-test.run=^TestShareGroup"]
    settings = {"KGO_SEEDS": cluster.bootstrap(), "KGO_LOG_LEVEL": "none"}
    with Process(command, cluster.folder / "tests.log", env=settings) as tests:
        status, printed = tests.wait_for_exit(900), tests.logged()
    results = re.findall(r"^--- (\w+): (\w+)", printed, re.MULTILINE)
    # The tests skip themselves if the broker lacks share groups.
    if status or {result for result, _ in results} != {"PASS"}:
        raise Failed(f"exit code {status}: {results}")
    return ", ".join(sorted(name for _, name in results))


def check(client: str, name: str, body: Callable[[Cluster], str]) -> None:
    if not name.startswith(tuple(os.environ["CHECKS"].split("|"))):
        return
    with Cluster() as cluster:
        try:
            print(f"ok {client} {name} ({body(cluster)})", flush=True)
        except Failed as why:
            for log in cluster.folder.glob("*.log"):
                print(f"-- {log.name}", *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
            print(f"FAIL {client} {name} ({why})", flush=True)


if __name__ == "__main__":
    end_by_signals()
    for client in sys.argv[1:]:
        check(client, "kills", partial(kills, client))
        if client == "franz-go":
            check(client, "own-tests", franz_go_tests)
