"""A fault of the source stops only its own topic, whose mirror keeps its records."""

import os
import signal
import time

from client import equal, eventually
from move import Move

STOPS = {
    "fault-shorter": "lost the records of partition 0 from offset 10",
    "fault-rewritten": "lost the records of partition 0 from offset 10",
    "fault-deleted": "deleted at the source",
    "fault-recreated": "created again",
    "fault-corrupt": "offset 20 of partition 0 is corrupt",
    "fault-large": "too large",
    "fault-compacted": "delete.retention.ms",
}
OTHERS = "fault-none", "fault-overtaken"
LARGE = 9 << 20


def faults_stop_only_their_topics(move: Move) -> None:
    """The faults happen while the link is down, so the copier sees only their results."""
    kafka, corelog = move.kafka, move.corelog
    move.source = [f"--source={kafka.proxy.address}"]
    producer, sizes = kafka.producer(), {}
    for topic in *STOPS, *OTHERS:
        kafka.create(topic, max_message_bytes=2 * LARGE)
        for index in range(20):
            if index == 10:
                sizes[topic] = kafka.first_segment(topic).stat().st_size
            kafka.send(topic, ["old"], producer, key=str(index))
    kafka.configure(
        "fault-compacted",
        cleanup_policy="compact",
        delete_retention_ms=1000,
        segment_bytes=1 << 20,
        min_cleanable_dirty_ratio=0,
    )
    copier = move.start_copier("^fault-")
    move.await_copy(*STOPS, *OTHERS)
    kept = {it: corelog.read(it) for it in STOPS}

    kafka.proxy.switch(None)
    kafka.stop(1, signal.SIGKILL)
    for topic in "fault-shorter", "fault-rewritten":
        os.truncate(kafka.first_segment(topic), sizes[topic])
    kafka.start(1)
    eventually("Kafka's end", lambda: kafka.ends("fault-shorter"), [10])
    damage(move)
    kafka.proxy.switch(kafka.proxied)

    for topic, words in STOPS.items():
        move.await_problem(topic, words)
    move.await_copy(*OTHERS)
    skipped = [{"partition": 0, "start_offset": 20, "end_offset": 50}]
    equal("the skipped offsets", move.status("fault-overtaken")["skipped"], skipped)

    # The source now hides that it was shorter.
    copier.stop(signal.SIGKILL)
    for topic in "fault-shorter", "fault-none":
        kafka.send(topic, ["later"] * 30)
    move.start_copier("^fault-")
    move.await_copy("fault-none")
    for topic, words in STOPS.items():
        move.await_problem(topic, words)
        move.promote(topic, fails_with=words)
        equal(f"the records of {topic}", corelog.read(topic), kept[topic])
    equal("the copier has created a topic at the source", "fault-deleted" in kafka.topics(), False)

    corelog.command("mirror", "failover", "fault-rewritten", "--yes")
    corelog.send("fault-rewritten", ["after"])
    equal("the end after a failover", corelog.ends("fault-rewritten"), [21])
    corelog.delete("fault-recreated")
    move.await_copy("fault-recreated")


def damage(move: Move) -> None:
    kafka = move.kafka
    for topic in "fault-deleted", "fault-recreated":
        kafka.delete(topic)
    eventually("the topic is created again", lambda: kafka.create("fault-recreated"), None)
    for topic in "fault-rewritten", "fault-recreated", "fault-overtaken", "fault-none":
        kafka.send(topic, ["new"] * 30)
    kafka.delete_records("fault-overtaken", 50)
    kafka.send("fault-overtaken", ["kept"])
    kafka.send("fault-large", ["x" * LARGE], kafka.producer(message_max_bytes=2 * LARGE))
    kafka.send("fault-corrupt", ["damaged"])
    with kafka.first_segment("fault-corrupt").open("r+b") as segment:
        segment.seek(-3, os.SEEK_END)
        segment.write(b"?")

    def has_tombstone() -> bool:
        # Kafka 2 removes a tombstone only once later records fill another segment.
        kafka.send("fault-compacted", ["x" * 600_000], key=str(time.time()))
        return any(it.key == b"0" for it in kafka.read("fault-compacted"))

    kafka.send("fault-compacted", [None], key="0")
    eventually("Kafka keeps the tombstone", has_tombstone, False)


def mistakes_are_reported(move: Move) -> None:
    kafka, corelog = move.kafka, move.corelog
    move.source = [f"--source={kafka.proxy.address}"]
    for topic in "mistake-moved", "mistake-waiting", "mistake-taken":
        kafka.create(topic)
        kafka.send(topic, range(10))
    corelog.create("mistake-taken")
    corelog.command("mirror", "run", f"--source={corelog.bootstrap}", fails_with="itself")
    copier = move.start_copier("^mistake-")
    move.await_problem("mistake-taken", "another topic of that name")
    move.await_copy("mistake-moved", "mistake-waiting")

    for _ in range(2):
        move.promote("mistake-moved")
    kafka.send("mistake-moved", ["left behind"])
    move.await_problem("mistake-moved", "that the promoted topic lacks")
    equal("the promoted topic's end", corelog.ends("mistake-moved"), [10])

    # The clients' address is switched too early, and takes the copier along.
    kafka.proxy.switch(corelog.bootstrap)
    move.await_problem("mistake-waiting", "but cluster")
    kafka.proxy.switch(kafka.proxied)
    kafka.send("mistake-waiting", ["later"])
    move.await_copy("mistake-waiting")
    eventually("the state", lambda: move.status("mistake-waiting")["state"], "copying")

    copier.stop(signal.SIGKILL)
    move.await_problem("mistake-waiting", "silent")
