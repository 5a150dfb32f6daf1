"""Writes the table of README.md from the lines of outcome of a run.

    table.py LINES README
"""

import re
import sys

BEGIN, END = "<!-- table: written by run.sh --table -->", "<!-- end of the table -->"
NAMES = {
    "kcat": "kcat",
    "real-lines": "500,000 real lines",
    "confluent-kafka": "confluent-kafka (Python)",
    "kafka-python-3": "kafka-python 3",
    "kafka-python-2": "kafka-python 2",
    "aiokafka": "aiokafka",
    "kafkajs": "kafkajs (Node)",
    "platformatic": "@platformatic/kafka (Node)",
    "rdkafka": "rdkafka (Rust)",
    "franz-go": "franz-go",
    "sarama": "sarama",
    "sarama-1.43": "sarama 1.43",
    "kafka-go": "kafka-go (segmentio)",
    "java-4": "Java client 4",
    "java-3": "Java client 3",
    "java-2": "Java client 2.1",
    "kafka-tools": "Kafka's own tools",
    "kafka-streams": "Kafka Streams",
    "kafka-connect": "Kafka Connect",
    "spring-kafka": "Spring Kafka",
    "exchange-with-kafka": "partitions exchanged with a real Kafka",
}


def read(path):
    """Version, and outcomes by check as (outcome, detail), of every client."""
    versions, outcomes, missing = {}, {}, {}
    with open(path) as file:
        for line in file:
            if found := re.match(r"version (\S+) (.*)", line):
                versions[found[1]] = found[2]
            elif found := re.match(r"SKIPPED (\S+) \((.*)\)", line):
                missing[found[1]] = found[2]
            elif found := re.match(r"(ok|FAIL|skip) (\S+) (\S+)(?: \((.*)\))?", line):
                outcomes.setdefault(found[2], {})[found[3]] = found[1], found[4]
    return versions, outcomes, missing


def cell(checks):
    """How many of the applicable checks passed."""
    said = [outcome for outcome, _ in checks.values() if outcome != "skip"]
    return f"{said.count('ok')} of {len(said)}" if said else "—"


def rows(versions, outcomes, missing):
    yield "| client | version | one port | of these, transactions | a port for each shard |"
    yield "|---|---|---|---|---|"
    for client, name in NAMES.items():
        if client in missing:
            yield f"| {name} | | untested | untested | untested |"
        elif client in outcomes:
            one, shards = outcomes[client], outcomes.get(f"{client}+shards", {})
            version = versions.get(client, "")
            if client == "real-lines":
                version = f"through {version}"
            transactions = {check: outcome for check, outcome in one.items() if check.startswith("transactions")}
            yield f"| {name} | {version} | {cell(one)} | {cell(transactions)} | {cell(shards)} |"


def main(lines, readme):
    table = "\n".join(rows(*read(lines)))
    with open(readme) as file:
        text = file.read()
    before, rest = text.split(BEGIN)
    _, after = rest.split(END)
    with open(readme, "w") as file:
        file.write(f"{before}{BEGIN}\n{table}\n{END}{after}")


main(*sys.argv[1:])
