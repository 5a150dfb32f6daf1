"""A Kafka Streams job moves from three secured, restarting brokers to three secured ones."""

import random
import shutil
import signal
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from confluent_kafka.admin import (
    AclBinding,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from client import TIMEOUT, Client, done, equal, eventually
from kafka_cluster import write_properties
from launcher import Process
from move import Move
from rig.background import Background

WORDS, COUNTS, PASSWORD = "app-words", "app-counts", "correct-horse"
# The copier has only the rights that the manual names, so it cannot write.
RIGHTS = [
    ("TOPIC", "*", "LITERAL", "User:mirror", "*", "READ"),
    ("TOPIC", "*", "LITERAL", "User:mirror", "*", "DESCRIBE_CONFIGS"),
    ("GROUP", "*", "LITERAL", "User:mirror", "*", "DESCRIBE"),
    ("BROKER", "kafka-cluster", "LITERAL", "User:mirror", "*", "DESCRIBE"),
    *(
        (it, "app", "PREFIXED", "User:app", "*", "ALL")
        for it in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")
    ),
]


def a_streams_job_moves(move: Move, certificates: Path) -> None:
    kafka, corelog = move.kafka, move.corelog
    for cluster, user in (kafka, "mirror"), (kafka, "app"), (corelog, "app"):
        scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        done(
            cluster.admin.alter_user_scram_credentials(
                [UserScramCredentialUpsertion(user, scram, PASSWORD.encode())]
            )
        )
    done(kafka.admin.create_acls([AclBinding(*it, "ALLOW") for it in RIGHTS]))
    for topic in WORDS, COUNTS:
        kafka.create(topic, 3)
    file = write_properties(move.directory / "source.properties", login("mirror", certificates))
    move.source = [f"--source={kafka.secured}", f"--source-config={file}"]
    copier = move.start_copier("^app-")

    sent: Counter[bytes] = Counter()
    with sending(kafka, sent), job(move, kafka.secured, certificates):
        await_results(corelog)
        for node, how in enumerate((signal.SIGTERM, signal.SIGKILL, signal.SIGTERM), 1):
            kafka.stop(node, how)
            kafka.start(node)
            eventually("Kafka's replicas are in sync", lambda: is_in_sync(kafka))
            await_results(corelog)
    # The job leaves a backlog.
    kafka.send(WORDS, ["last"] * 100)
    sent[b"last"] = 100
    move.promote(*(it for it in kafka.topics() if it.startswith("app-")))
    promotion_waits_for_unreplicated_records(move)
    equal("the copier's exit code", copier.stop(), 0)
    state = str(corelog.read("__corelog_mirror"))
    equal("the password is revealed", PASSWORD in copier.logged() + state, False)
    for node in 1, 2, 3:
        kafka.stop(node, signal.SIGKILL)

    # The job first keeps its local state, and then restores it from the changelog.
    for _ in range(2):
        with job(move, corelog.bootstrap, corelog.certificates):
            with sending(corelog, sent):
                await_results(corelog)
            expected = sorted((word, list(range(1, count + 1))) for word, count in sent.items())
            eventually("each word's counts", lambda: counts(corelog), expected)
        shutil.rmtree(move.directory / "state")
    print(f"     {sent.total()} words were counted once each")


def promotion_waits_for_unreplicated_records(move: Move) -> None:
    """Below `min.insync.replicas`, Kafka 4 acknowledges `acks=1` above its high watermark."""
    kafka, topic = move.kafka, "app-unreplicated"
    kafka.create(topic, min_insync_replicas=3)
    move.await_copy(topic)
    kafka.stop(3)
    kafka.send(topic, ["acknowledged"], kafka.producer(acks=1, enable_idempotence=False))
    equal("Kafka's high watermark", kafka.ends(topic), [0])
    words = "mirror", "promote", topic, *move.source, "--timeout=15s"
    move.corelog.command(*words, fails_with=f"{topic}-0")
    kafka.start(3)
    move.promote(topic)
    equal("the promoted topic's end", move.corelog.ends(topic), [1])


def login(user: str, certificates: Path) -> dict[str, object]:
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    return {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": certificates / "ca.pem",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{module} required username="{user}" password="{PASSWORD}";',
    }


@contextmanager
def job(move: Move, bootstrap: str, certificates: Path) -> Iterator[None]:
    settings = login("app", certificates) | {
        "bootstrap.servers": bootstrap,
        "state.dir": move.directory / "state",
        "commit.interval.ms": 1000,
        "repartition.purge.interval.ms": 2000,
        "session.timeout.ms": 15_000,
    }
    file = write_properties(move.directory / "job.properties", settings)
    with Process([*move.java, "MirrorCounts", file], move.directory / "job.log") as process:
        yield
        process.stop(timeout=TIMEOUT)


def sending(cluster: Client, sent: Counter[bytes]) -> Background:
    def send(stopping: Event) -> None:
        producer, chance = cluster.producer(), random.Random(sent.total())
        while not stopping.wait(0.5):
            words = [f"word{chance.randrange(100)}" for _ in range(50)]
            cluster.send(WORDS, words, producer)
            sent.update(it.encode() for it in words)

    return Background(send)


def await_results(cluster: Client) -> None:
    eventually("the output topic exists", lambda: len(cluster.ends(COUNTS)), 3)
    goal = sum(cluster.ends(COUNTS)) + 300
    eventually("new counts reach Corelog", lambda: sum(cluster.ends(COUNTS)) > goal)


def is_in_sync(cluster: Client) -> bool:
    return all(
        len(it.isrs) == 3 for topic in cluster.topics().values() for it in topic.partitions.values()
    )


def counts(cluster: Client) -> list[tuple[bytes, list[int]]]:
    found = defaultdict(list)
    for record in cluster.read(COUNTS):
        found[record.key or b""].append(int(record.value or 0))
    return sorted(found.items())
