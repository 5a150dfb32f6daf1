"""Asks Apache Kafka and Corelog the same requests, and tells where the answers differ.

usage: python3 tools/conformance/compare --corelog BINARY --kafka FOLDER_OF_JARS [--all]

`differences.py` lists the differences that no client would notice, with the reason; `--all` shows those, too.
"""

import argparse
import re
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "broker/tests"))
import brokers
import codec
import differences
import requests
import share_groups
import transactions
from launcher import START, run_main
from rig.script import absolute

NEAR_MS = 3_600_000
CONCURRENT_TRANSACTIONS = 51


class Asker:
    """Sends requests to one broker, and records its responses."""

    def __init__(self, broker, schemas, versions):
        self.broker, self.schemas, self.versions = broker, schemas, versions
        self.steps, self.ids, self.numbers = [], {}, {}

    def __call__(self, api, body):
        self._ask(api, body, self.versions[api])

    def connect(self):
        return brokers.Connection(self.broker, self.schemas)

    def once(self, api, body):
        self._ask(api, body, self.versions[api][-1:])

    def step(self, api, name, body, version=None, connection=None):
        """Sends one version, by default the newest, and returns the response. Retries while a transaction is ending."""
        version = self.versions[api][-1] if version is None else version
        if connection:
            answer = connection.ask(api, version, body)
        else:
            answer = self.until(api, body, lambda answer: not answer or answer.get("ErrorCode") != CONCURRENT_TRANSACTIONS, version)
        self.steps.append((f"{api} {name} v{version}", body, answer))
        return answer

    def until_it_works(self, api, body, part, but=0):
        """Retries until `part` of the response has no error, or the expected one."""
        self.until(api, body, lambda answer: answer and part(answer)["ErrorCode"] in (0, but))

    def until(self, api, body, holds, version=None):
        deadline = time.monotonic() + START
        while True:
            connection = self.connect()
            answer = connection.ask(api, self.versions[api][-1] if version is None else version, body)
            connection.close()
            if holds(answer):
                return answer
            if time.monotonic() > deadline:
                raise SystemExit(f"{self.broker.name} does not get ready: {api} says {answer}")
            time.sleep(0.05)

    def topic_id(self, name):
        if name not in self.ids:
            connection = self.connect()
            answer = connection.ask("Metadata", 12, {"Topics": [{"Name": name}], "AllowAutoTopicCreation": False})
            connection.close()
            self.ids[name] = answer["Topics"][0]["TopicId"]
        return self.ids[name]

    def _ask(self, api, body, versions):
        number = self.numbers[api] = self.numbers.get(api, 0) + 1
        for version in versions:
            asked = body(version) if callable(body) else body
            connection = self.connect()
            try:
                answer = connection.ask(api, version, asked)
            except (TimeoutError, ValueError) as error:
                answer = {"!": str(error)}
            finally:
                connection.close()
            self.steps.append((f"{api} {number} v{version}", asked, answer))


def plain(path, value):
    """Strips the values that vary between brokers and runs."""
    if isinstance(value, dict):
        return {key: plain(f"{path}.{key}", inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [plain(path, inner) for inner in value]
    name = path.rpartition(".")[2]
    if name.endswith("Message") and value == "":
        return None
    if name == "Records" and isinstance(value, bytes):
        return codec.without_own(value)
    if name in ("MemberId", "Leader") and isinstance(value, str):
        return re.sub("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", "<uuid>", value)
    if name in differences.OWN and value not in (None, "", -1, bytes(16)):
        return f"<{name}>"
    if isinstance(value, int) and abs(value - time.time() * 1000) < NEAR_MS:
        return "<now>"
    return value


def by_identity(path, items):
    """The items of an unordered list by their identifying fields, or None if they have none."""
    if path.rpartition(".")[2] in differences.ORDERED or not all(isinstance(item, dict) for item in items):
        return None
    found = {tuple(item[key] for key in differences.IDENTITY if key in item): item for item in items}
    return {" ".join(map(str, key)): item for key, item in found.items()} if () not in found and len(found) == len(items) else None


def compare(path, kafka, corelog):
    """Every difference between the responses."""
    if isinstance(kafka, dict) and isinstance(corelog, dict):
        for key in kafka.keys() | corelog.keys():
            yield from compare(f"{path}.{key}", kafka.get(key), corelog.get(key))
    elif isinstance(kafka, list) and isinstance(corelog, list):
        theirs, ours = (by_identity(path, items) for items in (kafka, corelog))
        if theirs is not None and ours is not None:
            for name in sorted(theirs.keys() | ours.keys(), key=str):
                yield from compare(f"{path}[{name}]", theirs.get(name), ours.get(name))
        elif len(kafka) == len(corelog):
            for index, (one, other) in enumerate(zip(kafka, corelog)):
                yield from compare(f"{path}[{index}]", one, other)
        else:
            yield path, kafka, corelog
    elif kafka != corelog:
        yield path, kafka, corelog


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--corelog", required=True, type=absolute)
    parser.add_argument("--kafka", required=True, type=absolute)
    parser.add_argument("--all", action="store_true")
    options = parser.parse_args()
    jar = next(options.kafka.glob("kafka-clients-*.jar"))
    schemas = codec.Schemas(jar)
    with brokers.kafka(options.kafka) as kafka, brokers.corelog(options.corelog) as corelog:
        transcripts = ask_both([kafka, corelog], schemas)
    return tell(*transcripts, options.all)


def ask_both(both, schemas):
    taken = []
    for broker in both:
        connection = brokers.Connection(broker, schemas)
        answer = connection.ask("ApiVersions", 3, {"ClientSoftwareName": "compare", "ClientSoftwareVersion": "1"})
        connection.close()
        taken.append({it["ApiKey"]: (it["MinVersion"], it["MaxVersion"]) for it in answer["ApiKeys"]})
    versions = {}
    for api, request in schemas.requests.items():
        first, last = zip(*(it.get(request.key, (1, 0)) for it in taken))
        versions[api] = [it for it in range(max(first), min(last) + 1) if it in request.versions]
    askers = [Asker(broker, schemas, versions) for broker in both]
    for asker in askers:
        requests.everything(asker)
        transactions.everything(asker)
        share_groups.everything(asker)
    return [asker.steps for asker in askers]


def tell(kafka, corelog, show_all):
    found = unexpected = 0
    for (step, asked, theirs), (_, _, ours) in zip(kafka, corelog, strict=True):
        for path, one, other in compare(step.split()[0], plain("", theirs), plain("", ours)):
            found += 1
            reason = differences.reason(step, path, one, other)
            unexpected += reason is None
            if reason is None or show_all:
                print(f"{step}: {path}: kafka {one!r:.300}, corelog {other!r:.300}" + (f" ({reason})" if reason else ""))
                if reason is None and path.count(".") == 0:
                    print(f"    asked {asked!r:.300}")
    print(f"{len(kafka)} requests, {found} differences, {unexpected} of them without a reason")
    return 1 if unexpected else 0


if __name__ == "__main__":
    run_main(main)
