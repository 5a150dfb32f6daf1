"""A light load of librdkafka that times every acknowledgement: of records, transactions and offset commits."""

import random
import time
from collections import Counter
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from threading import Event
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, Message, Producer
from launcher import START, Failed, until
from rig.background import Background
from rig.cluster import Corelog
from timelines import Span

KEYS = 1000
OFFSET_COMMIT_S = 1
WARM_UP_ROUNDS = 3
# Segments roll and expire within minutes, so that an hour ends in a steady state.
EXPIRING = ("segment.bytes=4194304", "retention.ms=120000")


class Topic(NamedTuple):
    """Its producer sends `records` with random keys in each round, whether or not earlier ones are acknowledged."""

    name: str
    partitions: int
    rounds_per_s: float
    records: int
    value_bytes: int
    settings: tuple[str, ...] = EXPIRING


COMPACTED = Topic("compacted", 3, 1, 10, 4000, ("cleanup.policy=compact", "segment.bytes=1048576"))
TRANSACTIONAL = Topic("transactional", 3, 0.5, 6, 12_000)
TOPICS = (
    Topic("sync", 12, 6, 4, 16_000),
    Topic("written", 12, 3, 8, 16_000, (*EXPIRING, "durability=written")),
    Topic("large", 3, 1, 1, 650_000),
    Topic("lone", 3, 3, 1, 100),
    COMPACTED,
    TRANSACTIONAL,
)


class Acknowledgement(NamedTuple):
    span: Span
    of: str


class MixedLoad:
    """Each topic has a producer, and one consumer of a group reads them all."""

    def __init__(self, cluster: Corelog, producers: Background, consumers: Background) -> None:
        """Returns once the clients have found their leaders and coordinators, which is not timed."""
        self.acknowledgements: SimpleQueue[Acknowledgement] = SimpleQueue()
        self._servers = cluster.bootstrap()
        self._producers, self._consumers = producers, consumers
        self._produced: Counter[str] = Counter()
        self._consumed: Counter[str | None] = Counter()
        for topic in TOPICS:
            cluster.corelog.create_topic(topic.name, topic.partitions, 3, *topic.settings)
        cluster.wait_until_in_sync()
        for topic in TOPICS:
            producers.start(partial(self._produce, topic))
        consumers.start(self._consume)
        self._await("all topics are consumed", lambda it: self._consumed[it.name] >= WARM_UP_ROUNDS * it.records)

    def finish(self) -> None:
        """Stops the producers, and waits for the consumer."""
        self._producers.stop()
        self._await(
            "the consumer has as many records as were acknowledged",
            lambda it: it == COMPACTED or self._consumed[it.name] == self._produced[it.name],
        )

    def raise_errors(self) -> None:
        self._producers.raise_errors()
        self._consumers.raise_errors()

    def _await(self, what: str, holds: Callable[[Topic], bool]) -> None:
        def holds_for_all() -> bool:
            self.raise_errors()
            return all(map(holds, TOPICS))

        until(what, holds_for_all)

    def _acknowledged(self, what: str, began: float) -> None:
        self.acknowledgements.put(Acknowledgement(Span.since(began), what))

    def _produce(self, topic: Topic, stopping: Event) -> None:
        def delivered(began: float, error: KafkaError | None, message: Message) -> None:
            if error:
                raise Failed(f"the producer of {topic.name} reports {error}")
            self._produced[topic.name] += 1
            self._acknowledged(f"{topic.name}-{message.partition()}", began)

        producer = Producer({
            "bootstrap.servers": self._servers, "enable.idempotence": True, "enable.sparse.connections": False,
            **({"transactional.id": topic.name} if topic == TRANSACTIONAL else {}),
        })
        if topic == TRANSACTIONAL:
            producer.init_transactions(START)
        value, due = random.randbytes(topic.value_bytes), time.monotonic()
        while not stopping.is_set():
            if topic == TRANSACTIONAL:
                producer.begin_transaction()
            for key in random.sample(range(KEYS), topic.records):
                producer.produce(topic.name, value, str(key), on_delivery=partial(delivered, time.monotonic()))
            if topic == TRANSACTIONAL:
                producer.flush(START)
                began = time.monotonic()
                producer.commit_transaction(START)
                self._acknowledged("a transaction's commit", began)
                # A transaction that followed at once would time the client's backoff while the markers are written.
                due = time.monotonic()
            due += random.uniform(0.5, 1.5) / topic.rounds_per_s
            while (left := due - time.monotonic()) > 0.001:
                producer.poll(left)
        if producer.flush(START):
            raise Failed(f"records of {topic.name} are never acknowledged")

    def _consume(self, stopping: Event) -> None:
        consumer = Consumer({
            "bootstrap.servers": self._servers, "group.id": "mixed", "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "fetch.min.bytes": 256 << 10,
        })
        consumer.subscribe([it.name for it in TOPICS])
        while not stopping.wait(OFFSET_COMMIT_S):
            messages = consumer.consume(10_000, 0)
            for message in messages:
                if message.error():
                    raise Failed(f"the consumer reports {message.error()}")
            if messages:
                began = time.monotonic()
                consumer.commit(asynchronous=False)
                self._acknowledged("an offset commit", began)
                self._consumed.update(it.topic() for it in messages)
        consumer.close()
