"""A mirror follows unusual records, and changes of topics and groups."""

import signal
import time
from functools import partial

from confluent_kafka.admin import NewPartitions

from client import Client, done, equal, eventually
from kafka_cluster import RETENTION_HOURS
from move import Move

TOPIC, HOUR_MS = "change-plain", 3_600_000


def changes_are_followed(move: Move) -> None:
    kafka, corelog = move.kafka, move.corelog
    kafka.create(TOPIC, max_message_bytes=4 << 20)
    for codec in "none", "gzip", "snappy", "lz4", "zstd":
        kafka.send(TOPIC, ["word " * 50] * 20, kafka.producer(compression_type=codec, linger_ms=50))
    kafka.send(TOPIC, ["x" * (3 << 20), "", None], kafka.producer(message_max_bytes=4 << 20))
    for timestamp in -1, int(time.time() * 1000) - 1000 * HOUR_MS:
        kafka.send(TOPIC, ["odd time"], timestamp=timestamp)
    # The topic's settings now forbid its own records.
    limit = "before" if kafka.major >= 4 else "difference"
    kafka.configure(
        TOPIC, compression_type="gzip", **{f"message_timestamp_{limit}_max_ms": HOUR_MS}
    )
    kafka.delete_records(TOPIC, 5)
    groups = {"change-below": (2, 2), "change ü/..": (50, 50), "change-beyond": (999, 105)}
    for group, (offset, _) in groups.items():
        kafka.commit(group, TOPIC, offset)
    copier = move.start_copier("^change-|^__")
    move.await_copy(TOPIC)
    for group, (_, offset) in groups.items():
        eventually(group, partial(corelog.committed, group), {(TOPIC, 0): offset})
    corelog.command("mirror", "status", "__consumer_offsets", fails_with="no mirror")

    # A restart neither rewinds a moved group, nor loses the lag or the log start of an idle topic.
    corelog.commit("change-below", TOPIC, 60)
    copier.stop(signal.SIGKILL)
    move.start_copier("^change-")
    kafka.commit("change-below", TOPIC, 30)
    kafka.commit("change ü/..", TOPIC, 10)
    eventually("a reset group", partial(corelog.committed, "change ü/.."), {(TOPIC, 0): 10})
    eventually("the moved groups", lambda: move.status(TOPIC)["moved_groups"], ["change-below"])
    equal("a moved group", corelog.committed("change-below"), {(TOPIC, 0): 60})
    kafka.delete_records(TOPIC, 33)
    move.await_copy(TOPIC)
    equal("the lag", move.status(TOPIC)["lag"], 0)

    retention = partial(corelog.setting, TOPIC, "retention.ms")
    kafka.configure(TOPIC, retention_ms=-1)
    eventually("a changed setting", retention, "-1")
    kafka.configure(TOPIC)
    eventually("a deleted setting", retention, str(RETENTION_HOURS * HOUR_MS))

    done(kafka.admin.create_partitions([NewPartitions(TOPIC, 2)]))
    eventually("Kafka's partitions", lambda: len(kafka.ends(TOPIC)), 2)
    kafka.send(TOPIC, range(3), partition=1)
    kafka.commit("change-new", TOPIC, 2, partition=1)
    kafka.create("change-stamped", message_timestamp_type="LogAppendTime")
    kafka.send("change-stamped", range(3))
    move.await_copy(TOPIC, "change-stamped")
    eventually(
        "a new partition's offset", partial(corelog.committed, "change-new"), {(TOPIC, 1): 2}
    )

    # An idempotent producer may keep running, and waits for the promotion.
    producer = Client(kafka.proxy.address).producer()
    kafka.send("change-stamped", ["before"], producer)
    kafka.proxy.switch(corelog.bootstrap)
    producer.produce("change-stamped", "early")
    move.promote("change-stamped")
    corelog.send("change-stamped", ["after"], producer)
    values = [it.value for it in corelog.read("change-stamped")[3:]]
    equal("a running producer's records", values, [b"before", b"early", b"after"])
