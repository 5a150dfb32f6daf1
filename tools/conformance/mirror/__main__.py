"""Moves topics, groups and a Kafka Streams job from real Kafka brokers with `corelog mirror`.

It needs a JDK, Maven and Python's confluent-kafka.
"""

import argparse
import shutil
import sys
import tempfile
import time
import traceback
import warnings
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
from confluent_kafka import KafkaException

from changes import changes_are_followed
from corelog_cluster import Corelog
from drill import clusters_fail_over_and_return
from epochs import consumers_follow_a_switched_address
from faults import faults_stop_only_their_topics, mistakes_are_reported
from kafka_cluster import JAVA, Kafka
from launcher import START, Failed, run, run_main
from load import groups_move_under_load
from move import Move
from rig.kafka import POM, download_jars
from streams import a_streams_job_moves

SOURCES = POM.parent
# These share one Kafka broker. Each has the number of its target's brokers.
SCENARIOS = {
    "changes": (changes_are_followed, 1),
    "load": (groups_move_under_load, 3),
    "epochs": (consumers_follow_a_switched_address, 1),
    "mistakes": (mistakes_are_reported, 1),
    "faults": (faults_stop_only_their_topics, 1),
}


class Suite:
    def __init__(self, binaries: Path, clients: Path, directory: Path) -> None:
        self._binaries, self._clients, self._directory = binaries, clients, directory
        self.has_failed = False
        path = f"{directory}:{self._install(4)}/*"
        run(
            ["javac", "-proc:none", "-d", directory, "-cp", path, *SOURCES.glob("Mirror*.java")],
            START,
        )
        self._java = [*JAVA, f"-Djava.io.tmpdir={directory}", "-cp", path]

    def from_one_broker(self, major: int, names: list[str]) -> None:
        with ExitStack() as stack:
            kafka = Kafka(stack, self._install(major), self._directory / f"kafka-{major}")
            for name in names:
                scenario, brokers = SCENARIOS[name]
                kafka.proxy.switch(kafka.proxied)
                self._play(name, scenario, kafka, f"--brokers={brokers}", "--cores=2")

    def from_secured_cluster(self) -> None:
        certificates = self._directory / "certificates"
        run([self._binaries / "corelog", "cert", "create", certificates], START)
        with ExitStack() as stack:
            kafka = Kafka(stack, self._install(4), self._directory / "secured", 3, certificates)
            scenario = partial(a_streams_job_moves, certificates=certificates)
            self._play("streams", scenario, kafka, "--brokers=3", "--secure")

    def drill(self) -> None:
        self._report("corelog drill", partial(clusters_fail_over_and_return, self._binaries))

    def _play(self, name: str, scenario: Callable[[Move], None], kafka: Kafka, *flags: str) -> None:
        def move(stack: ExitStack, directory: Path) -> None:
            corelog = Corelog(stack, self._binaries, directory / "corelog", *flags)
            source = [f"--source={kafka.bootstrap}"]
            scenario(Move(stack, directory, self._java, kafka, corelog, source))

        self._report(f"kafka-{kafka.major} {name}", move)

    def _report(self, name: str, scenario: Callable[[ExitStack, Path], None]) -> None:
        directory, start = self._directory / name.replace(" ", "-"), time.monotonic()
        directory.mkdir()
        try:
            with ExitStack() as stack:
                scenario(stack, directory)
        except (Failed, KafkaException):
            self.has_failed = True
            print(f"FAIL {name}\n{traceback.format_exc()}", flush=True)
            for log in directory.glob("copier.log"):
                print(log.read_text()[-3000:], flush=True)
        else:
            print(f"ok   {name} ({time.monotonic() - start:.0f} s)", flush=True)

    def _install(self, major: int) -> Path:
        """Shares its directories with `clients.sh`."""
        jars = self._clients / f"kafka-{major}"
        if not (jars / ".done").exists() or (jars / ".done").read_text() != POM.read_text():
            shutil.rmtree(jars, ignore_errors=True)
            download_jars(jars.name, jars)
            shutil.copy(POM, jars / ".done")
        return jars


def main() -> bool:
    parser = argparse.ArgumentParser(prog="tools/conformance/mirror", description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory of corelog and corelog-broker")
    parser.add_argument("clients", type=Path, help="a directory that keeps Kafka's jars")
    parser.add_argument(
        "--kafka",
        type=int,
        nargs="+",
        choices=(2, 3, 4),
        default=[4, 3, 2],
        help="major versions; `streams` always uses 4",
    )
    everything = [*SCENARIOS, "streams", "drill"]
    parser.add_argument("--only", nargs="+", choices=everything, default=everything)
    parser.add_argument("--keep", type=Path, help="a new directory that keeps all data and logs")
    options = parser.parse_args()
    # AlterConfigs replaces all settings, and every version of Kafka has it.
    warnings.filterwarnings("ignore", "alter_configs")
    with tempfile.TemporaryDirectory(prefix="corelog-mirror-") as temporary:
        directory = (options.keep or Path(temporary, "run")).resolve()
        directory.mkdir()
        suite = Suite(options.binaries.resolve(), options.clients.resolve(), directory)
        if names := [it for it in SCENARIOS if it in options.only]:
            for major in options.kafka:
                suite.from_one_broker(major, names)
        if "streams" in options.only:
            suite.from_secured_cluster()
        if "drill" in options.only:
            suite.drill()
    return suite.has_failed


run_main(main, OSError)
