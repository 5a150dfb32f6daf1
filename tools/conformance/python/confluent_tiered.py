# mypy: allow-untyped-calls
"""librdkafka reads a tiered partition, of which only the active segment is on the disk.

Its transactions overlap in pairs, of which one aborts. The last pair begins in the store, and ends on the disk.
"""

from typing import NamedTuple

from checks import equal, eventually
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from own_cluster import own_broker

TOPIC = "tiered"
SETTINGS = {"remote.storage.enable": "true", "segment.bytes": "16384", "local.retention.bytes": "1"}
PAIRS = 3
# More than two segments.
RECORDS_OF_PAIR = 40
TIMEOUT_S = 20


class Sent(NamedTuple):
    offset: int
    value: bytes
    commits: bool


def tiered_reads() -> None:
    with own_broker("log.retention.check.interval.ms=100", "transaction.state.log.num.partitions=1") as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap()})
        admin.create_topics([NewTopic(TOPIC, 1, 1, config=SETTINGS)])[TOPIC].result(TIMEOUT_S)
        sent = fill(broker.bootstrap())
        directory = broker.data_dir(1) / f"data/{TOPIC}-0"
        eventually(lambda: len([*directory.glob("*.log")]) == 1, "one segment is left on the disk")
        local_start = int(next(directory.glob("*.log")).stem)
        assert sent[1 - RECORDS_OF_PAIR].offset < local_start <= sent[-2].offset, f"the disk begins at {local_start}"

        within_aborted = sent[RECORDS_OF_PAIR + RECORDS_OF_PAIR // 2 + 1].offset
        for start in (0, within_aborted, local_start - 1, local_start):
            rest = [it for it in sent if it.offset >= start]
            committed = [it for it in rest if it.commits]
            for isolation, expected in (("read_committed", committed), ("read_uncommitted", rest)):
                found = read(broker.bootstrap(), isolation, start)
                equal(found, [(it.offset, it.value) for it in expected], f"{isolation} from {start}")


def fill(address: str) -> list[Sent]:
    committing, aborting = producers = [
        Producer({"bootstrap.servers": address, "transactional.id": it}) for it in ("committing", "aborting")
    ]
    for producer in producers:
        producer.init_transactions(TIMEOUT_S)
    sent: list[Sent] = []
    for _ in range(PAIRS):
        for producer in producers:
            producer.begin_transaction()
        for producer in producers * (RECORDS_OF_PAIR // 2):
            value = b"%-1000d" % len(sent)
            sent.append(Sent(send(producer, value), value, producer is committing))
        committing.commit_transaction(TIMEOUT_S)
        aborting.abort_transaction(TIMEOUT_S)
    return sent


def send(producer: Producer, value: bytes) -> int:
    """Returns the record's offset."""
    answers = []
    producer.produce(TOPIC, value, partition=0, on_delivery=lambda *answer: answers.append(answer))
    equal(producer.flush(TIMEOUT_S), 0, "records without an answer")
    ((error, message),) = answers
    if error:
        raise KafkaException(error)
    return int(message.offset())


def read(address: str, isolation: str, start: int) -> list[tuple[int | None, bytes | None]]:
    """The offsets and values up to the partition's end."""
    consumer = Consumer({
        "bootstrap.servers": address, "group.id": "none", "isolation.level": isolation, "enable.auto.commit": False,
        "auto.offset.reset": "error", "enable.partition.eof": True, "fetch.wait.max.ms": 100,
    })
    consumer.assign([TopicPartition(TOPIC, 0, start)])
    found = []
    while (message := consumer.poll(TIMEOUT_S)) is not None and not message.error():
        found.append((message.offset(), message.value()))
    consumer.close()
    assert message is not None, f"no end after {len(found)} records"
    if (error := message.error()) and error.code() != KafkaError._PARTITION_EOF:
        raise KafkaException(error)
    return found
