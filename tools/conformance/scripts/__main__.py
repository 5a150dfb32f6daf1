"""Runs Kafka's tools and Corelog's scripts of the same names against one Corelog broker.

Their exit codes and stdout must be equal, and so must the console consumer's count on stderr.
Kafka's notices of deprecated flags are left out; cases.py has the other intended differences.
"""

import argparse
import difflib
import os
import re
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from subprocess import PIPE
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
from cases import CASES, FILES, SETUP, Case
from launcher import Process, run_main
from rig.local_cluster import LocalCluster

TIMEOUT_S = 120
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
MAIN_CLASSES = {
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
}
NOTICES = re.compile(r"^.*is deprecated and will be removed.*\n", re.MULTILINE)


class Result(NamedTuple):
    code: int
    stdout: str
    stderr: str


def run_in_jvm(jvm: Process, main_class: str, arguments: list[str], stdin: str) -> Result:
    jvm.write_line(",".join(it.encode().hex() for it in (main_class, stdin, *arguments)))
    code, *streams = jvm.read_line(TIMEOUT_S).split(",")
    stdout, stderr = (bytes.fromhex(it).decode() for it in streams)
    return Result(int(code), NOTICES.sub("", stdout), stderr)


def run_program(program: str | Path, words: list[str], stdin: str) -> Result:
    done = subprocess.run(
        words, executable=program, input=stdin.encode(), capture_output=True, timeout=TIMEOUT_S, check=False
    )
    return Result(done.returncode, done.stdout.decode(), done.stderr.decode())


def compared(case: Case, result: Result, letter: str) -> list[str]:
    stdout = re.sub(rf"\b{letter}(?=[a-z])", "@", result.stdout) if "@" in case.line else result.stdout
    counts = re.findall(r"Processed a total of \d+ messages", result.stderr)
    return [f"exit code {result.code}", *map(repr, case.compared(stdout).split("\n")), *counts]


def agree(case: Case, variables: dict[str, str], jvm: Process, corelog: Path) -> bool:
    line = re.sub(r"\$(\w+)", lambda it: variables[it[1]], case.line)
    name, *arguments = line.replace("@", "X").split()
    if case.ends_jvm:
        kafkas = run_program("java", [*JAVA, MAIN_CLASSES[name], *arguments], case.stdin)
    else:
        kafkas = run_in_jvm(jvm, MAIN_CLASSES[name], arguments, case.stdin)
    ours = run_program(corelog, line.replace("@", "Z").split(), case.stdin)
    sides = compared(case, kafkas, "X"), compared(case, ours, "Z")
    if sides[0] == sides[1]:
        print(f"ok, exit code {ours.code}: {case.line}", flush=True)
        return True
    print(f"FAIL: {case.line}", *difflib.unified_diff(*sides, "Kafka", "Corelog", lineterm=""), sep="\n")
    print(f"Kafka's stderr: {kafkas.stderr[:300]!r}\nCorelog's stderr: {ours.stderr!r}", flush=True)
    return False


def compare(binaries: Path, jars: Path, directory: Path) -> list[bool]:
    corelog = binaries / "corelog"
    for name, text in FILES.items():
        (directory / name).write_text(text)
    flags = ["--brokers=1", f"--data-dir={directory}/data", "--cores=1"]
    flags += ["--set=num.partitions=1", "--set=group.initial.rebalance.delay.ms=0"]
    os.environ["CLASSPATH"] = f"{jars}/*"
    java = [*JAVA, str(Path(__file__).resolve().with_name("KafkaTools.java"))]
    with (
        LocalCluster(corelog, flags, directory / "cluster.log") as cluster,
        Process(java, directory / "java.log", stdin=PIPE, stdout=PIPE, cwd=directory) as jvm,
        socket.socket() as closed,
    ):
        closed.bind(("127.0.0.1", 0))
        variables = {
            "B": f"--bootstrap-server {cluster.description['kafka']}",
            "ADDRESS": cluster.description["kafka"],
            "DOWN": f"--bootstrap-server 127.0.0.1:{closed.getsockname()[1]}",
            "DIR": str(directory),
        }
        for line in SETUP:
            cluster.corelog(*line.split(), stdin="value\n")
        member = "consume", "shared", "--group=live"
        cluster.corelog(*member, "--max-messages=1")
        with Process([*cluster.corelog.command, *member], directory / "member.log") as live:
            live.wait_until_ready(lambda: "stable" in cluster.corelog("group", "list"))
            return [agree(case, variables, jvm, corelog) for case in CASES]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory of corelog-broker and corelog")
    parser.add_argument("jars", type=Path, help="the directory of Kafka's jars")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="corelog-scripts-") as directory:
        results = compare(options.binaries.resolve(), options.jars.resolve(), Path(directory))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    run_main(main)
