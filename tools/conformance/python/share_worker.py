"""librdkafka's share consumer as a worker of `rig/share_ledger.py`. It takes the acknowledgement mode."""

import sys
import time
from collections.abc import Iterable

from confluent_kafka import (
    AcknowledgeType,
    KafkaException,
    Message,
    ShareConsumer,
    TopicPartition,
)

BOOTSTRAP, GROUP, TOPICS, MODE = sys.argv[1:]
WORK_SECONDS = 0.01

consumer = ShareConsumer({"bootstrap.servers": BOOTSTRAP, "group.id": GROUP, "share.acknowledgement.mode": MODE})
# By topic, partition and offset.
numbers: dict[tuple[str | None, int | None, int | None], int] = {}


def number(record: Message) -> int:
    return int(record.value() or b"")


def report(word: str, reported: Iterable[int]) -> None:
    print(word, " ".join(map(str, reported)), flush=True)


def decision(record: Message) -> AcknowledgeType:
    if number(record) % 1000 == 7 and record.delivery_count() == 1:
        return AcknowledgeType.RELEASE
    return AcknowledgeType.REJECT if number(record) % 1000 == 13 else AcknowledgeType.ACCEPT


def acknowledge(records: list[Message]) -> None:
    decided = [(it, decision(it)) for it in records]
    report("processed", (number(it) for it, how in decided if how != AcknowledgeType.RELEASE))
    for record, how in decided:
        consumer.acknowledge(record, how)
    confirmed = {(it.topic, it.partition) for it, error in consumer.commit_sync().items() if not error}
    decided = [(it, how) for it, how in decided if (it.topic(), it.partition()) in confirmed]
    report("accepted", (number(it) for it, how in decided if how == AcknowledgeType.ACCEPT))
    report("rejected", (number(it) for it, how in decided if how == AcknowledgeType.REJECT))


def report_implicit(offsets: dict[TopicPartition, set[int]], error: KafkaException | None) -> None:
    if not error:
        report("accepted", (numbers[it.topic, it.partition, offset] for it in offsets for offset in offsets[it]))


if MODE == "implicit":
    consumer.set_acknowledgement_commit_callback(report_implicit)
consumer.subscribe(TOPICS.split(","))
while True:
    if not (polled := list(consumer.poll(1))):
        continue
    time.sleep(WORK_SECONDS)
    if MODE == "explicit":
        acknowledge(polled)
    else:
        numbers.update(((it.topic(), it.partition(), it.offset()), number(it)) for it in polled)
        report("processed", map(number, polled))
