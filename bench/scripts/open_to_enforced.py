#!/usr/bin/env python3
"""Takes three open brokers to TLS, SCRAM and enforced ACLs under load, as broker/docs/security.md describes.

    bench/scripts/open_to_enforced.py [--archive CLUSTER.tar.zst] [--old OLD/corelog-broker] [--binaries target/release]

A producer and a group consumer run all along in each protocol: `corelog` and kcat. They are replaced once, by clients
that log in. None may fail, and each record must arrive once. If anything fails, all files and logs stay.
"""

import json
import secrets
import shlex
from pathlib import Path
from typing import Any

from launcher import (
    START,
    Command,
    Failed,
    Process,
    attempt,
    last_line,
    require,
    run,
    run_main,
    until,
)
from rig.background import LineProducer
from rig.cli import Cli
from rig.cluster import Corelog
from rig.script import absolute, command_line, kept_on_failure

SETTINGS = ["offsets.topic.num.partitions=6", "journal.file.bytes=4MiB", "journal.files=2"]
PROTOCOLS = ("native", "kafka")
RECORDS_A_SECOND = 500


class Brokers(Corelog):
    def audit_file(self, id: int) -> Path:
        return self.folder / f"audit-{id}.log"

    def command(self, id: int) -> Command:
        # An older build does not know the setting.
        audit = [f"--set=audit.file={self.audit_file(id)}"] if self.settings != SETTINGS else []
        return [*super().command(id), *audit]

    def create_user(self, name: str, *options: str) -> Path:
        """Returns the user's client settings."""
        password, file = secrets.token_hex(16), Path(self.folder, f"{name}.properties")
        words = "user", "create", name, *options, f"--local={self.data_dir(1)}"
        created = attempt([self.binaries / "corelog", *words], password)
        require(created.returncode == 0, f"{name} is not created: {created.stderr.decode()}")
        file.write_text(
            f"security.protocol=SASL_SSL\nssl.ca.location={self.folder}/tls/ca.pem\n"
            f"sasl.mechanism=SCRAM-SHA-512\nsasl.username={name}\nsasl.password={password}\n"
        )
        return file

    def is_in_sync(self) -> bool:
        topics = self.corelog.json("topic", "describe")
        partitions = [it for topic in topics for it in topic["partitions"]]
        return all(len(it["in_sync_replicas"]) == len(it["replicas"]) for it in partitions)

    def audited(self, outcome: str) -> list[dict[str, Any]]:
        lines = [line for id in self.ids for line in self.audit_file(id).read_text().splitlines()]
        return [event for event in map(json.loads, lines) if event["outcome"] == outcome]


class Load:
    """Sends the numbers from 0 through a topic of its own."""

    def __init__(self, brokers: Brokers, protocol: str, login: Path | None = None) -> None:
        self.name = name = f"app-{protocol}-{'secure' if login else 'open'}"
        brokers.corelog.create_topic(name, 3, 3)
        if protocol == "native":
            client = Cli(brokers.binaries / "corelog", brokers.servers(), login).command
            produce, consume = ["produce", "-q", name], ["consume", "-g", name, name]
        else:
            client = ["kcat", "-E", "-b", brokers.bootstrap()]
            client += ["-F", str(login)] if login else []
            produce = ["-P", "-X", "enable.idempotence=true", "-t", name]
            consume = ["-u", "-X", "auto.offset.reset=earliest", "-f", r"%s\n", "-G", name, name]
        self.output, self.log = (Path(brokers.folder, f"{name}.{it}") for it in ("out", "log"))
        producer = LineProducer(client + produce, self.log, RECORDS_A_SECOND, lambda it: b"%d" % it)
        self.producer = brokers.enter_context(producer)
        with self.output.open("w") as output:
            self.consumer = brokers.enter_context(Process(client + consume, self.log, stdout=output))

    def received(self) -> list[int]:
        if self.producer.poll() or self.consumer.poll() is not None:
            raise Failed(f"a client of {self.name} has failed: {last_line(self.log.read_text())}")
        return [int(it) for it in self.output.read_text().split("\n")[:-1]]

    def wait_for(self, records: int) -> None:
        until(f"{records} records of {self.name} arrive", lambda: set(self.received()).issuperset(range(records)))

    def end(self) -> None:
        self.producer.finish()
        self.wait_for(sent := self.producer.sent)
        if (received := len(self.received())) != sent:
            raise Failed(f"{self.name}: {sent} records were sent, and {received} arrived")
        self.consumer.stop(timeout=START)
        print(f"  {self.name}: {sent} records, each once", flush=True)


def step(loads: list[Load], what: str) -> None:
    """Begins once new records have come through."""
    for load in loads:
        load.wait_for(load.producer.sent + 500)
    print(what, flush=True)


def roll(brokers: Brokers, loads: list[Load], settings: list[str]) -> None:
    brokers.settings = SETTINGS + settings
    for id in brokers.ids:
        step(loads, f"  broker {id} restarts")
        brokers.restart(id, brokers.binaries / "corelog-broker")
        until("all replicas are in sync", brokers.is_in_sync)


def expect_refusal(brokers: Brokers, words: str) -> None:
    """Of an anonymous client."""
    try:
        Cli(brokers.binaries / "corelog", brokers.servers())("consume", "--exit-at-end", "app-native-open")
    except Failed as why:
        if words not in str(why):
            raise
        print(f"  an anonymous client is refused: {why}", flush=True)
    else:
        raise Failed("an anonymous client was served")


def prove(brokers: Brokers, old: Path | None) -> None:
    for id in brokers.ids:
        brokers.corelog("broker", "undrain", str(id))
    loads = [Load(brokers, protocol) for protocol in PROTOCOLS]

    level = brokers.corelog.json("cluster", "upgrade")["feature_level"]
    step(loads, f"1. upgrade from feature level {level}")
    if old:
        roll(brokers, loads, [])
    brokers.corelog("cluster", "upgrade", "--finalize", "--yes")

    step(loads, "2. certificates, a secret, and SASL_SSL beside PLAINTEXT")
    tls = brokers.folder / "tls"
    run([brokers.binaries / "corelog", "cert", "create", tls], START)
    keys = [f"ssl.keystore.location={tls}/broker.pem", f"ssl.truststore.location={tls}/ca.pem"]
    keys += [f"cluster.secret={secrets.token_hex(16)}"]
    roll(brokers, loads, [*keys, "security.protocols=PLAINTEXT,SASL_SSL", "cluster.secret.previous=none"])

    step(loads, "3. users, and ACLs that overlook the consumers")
    brokers.login = brokers.create_user("admin", "--administrator")
    login = brokers.create_user("app")
    brokers.corelog("acl", "add", "User:app", "write", "topic", "app-", "--prefix")

    step(loads, "4. the clients log in")
    if {it["protocol"] for it in brokers.audited("anonymous")} != set(PROTOCOLS):
        raise Failed("the audit log does not name the anonymous clients")
    anonymous, loads = loads, [Load(brokers, protocol, login) for protocol in PROTOCOLS]
    for load in anonymous:
        load.end()
    until("no client is insecure", lambda: brokers.total("insecure_connections") == 0)
    until("all nodes use TLS", lambda: brokers.total("insecure_peer_connections") == 0)

    step(loads, "5. missing rights are reported, and granted")
    brokers.corelog("acl", "mode", "report")
    overlooked = {("read", kind, load.name) for kind in ("topic", "group") for load in loads}

    def reported() -> set[tuple[str, str, str]]:
        return {(it["operation"], it["resource_type"], it["resource_name"]) for it in brokers.audited("reported")}

    until("the consumers are reported", lambda: overlooked <= reported())
    for line in brokers.corelog("acl", "missing", *(str(brokers.audit_file(id)) for id in brokers.ids)).splitlines():
        print(f"  {line}", flush=True)
        brokers.corelog(*shlex.split(line)[1:])

    step(loads, "6. ACLs are enforced")
    brokers.corelog("acl", "mode", "enforce")
    expect_refusal(brokers, "corelog acl add")

    step(loads, "7. no more PLAINTEXT")
    roll(brokers, loads, [*keys, "security.protocols=SASL_SSL"])
    expect_refusal(brokers, "SASL_SSL")

    step(loads, "the load ends")
    for load in loads:
        load.end()
    brokers.stop(*brokers.ids)
    if denied := [it for it in brokers.audited("denied") if it["principal"] != "User:ANONYMOUS"]:
        raise Failed(f"a user was denied: {denied[0]}")


def main() -> None:
    arguments = command_line(__doc__)
    arguments.add_argument("--archive", type=Path, help="data directories broker-1 to broker-3 of an older build")
    arguments.add_argument("--old", type=absolute, help="the build that runs at first")
    options = arguments.parse_args()
    with kept_on_failure() as folder:
        if options.archive:
            run(["tar", "-xf", options.archive, "-C", folder], START)
        with Brokers(folder, 3, options.binaries, SETTINGS, program=options.old) as brokers:
            prove(brokers, options.old)


if __name__ == "__main__":
    run_main(main)
