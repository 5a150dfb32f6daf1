"""A light load that times every acknowledgement: of records, transactions and offset commits."""

import json
import time
from collections import Counter
from functools import partial
from itertools import count
from queue import SimpleQueue
from subprocess import PIPE
from threading import Event
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from launcher import START, Failed, Process, until
from mixed_topics import KEYS, NATIVE, TOPICS, TRANSACTIONAL, Reader, Topic
from rig.background import Background
from rig.cluster import Corelog
from timelines import Span

OFFSET_COMMIT_S = 1
ROUNDS_PER_ABORT = 5
GROUPS = KAFKA_GROUP, RUST_GROUP = "mixed", "rust"


class Acknowledgement(NamedTuple):
    span: Span
    of: str
    is_record: bool = True


class MixedLoad:
    """Each topic has a producer. A group of librdkafka and one of the Rust client read them all."""

    def __init__(self, cluster: Corelog, settings: dict[str, str], producers: Background, consumers: Background) -> None:
        """`settings` are librdkafka's."""
        self.acknowledgements: SimpleQueue[Acknowledgement] = SimpleQueue()
        # Those from which an application recovers, with their times.
        self.errors: list[tuple[Span, str]] = []
        # Only committed transactions count.
        self.sent: Counter[str] = Counter()
        self._cluster, self._producers, self._consumers = cluster, producers, consumers
        self._settings = {"bootstrap.servers": cluster.bootstrap(), "log_level": 2, **settings}
        self._readers = [Reader("librdkafka's group", TOPICS, self.sent, is_member=True)]
        for topic in TOPICS:
            cluster.corelog.create_topic(topic.name, topic.partitions, topic.replicas, *topic.settings)
        cluster.wait_until_in_sync()
        for topic in TOPICS:
            self._producers.start(partial(self._produce_natively if topic == NATIVE else self._produce, topic))
        consumers.start(partial(self._consume, self._readers[0]))
        self.add_reader(Reader("the Rust client's group", TOPICS, self.sent, is_member=True), cluster, f"--group={RUST_GROUP}")

    def add_reader(self, reader: Reader, cluster: Corelog, *flags: str) -> None:
        def end(stopping: Event) -> None:
            stopping.wait()
            consumer.kill()

        self._readers.append(reader)
        consumer = reader.consume(cluster, *flags)
        self._consumers.start(lambda _: reader.take_output(consumer))
        self._consumers.start(end)

    def wait_for_progress(self) -> None:
        """Returns when all readers have a record of each partition that was sent after this call."""
        self._await_readers(self.sent + Counter({it.name: it.partitions for it in TOPICS}))

    def read_again(self, *topics: Topic) -> str:
        """From the partitions' starts."""
        self._await_readers(sent := self.sent.copy())
        reader = Reader("a new consumer", topics, self.sent, is_late=True)
        with reader.consume(self._cluster, "--exit-at-end") as consumer:
            reader.take_output(consumer)
        if not reader.has_read(sent):
            raise Failed(f"{reader.name} misses the last records of a partition")
        return f"{reader.name} has read {reader.compared:,} records"

    def stop_producing(self) -> None:
        self._producers.stop()

    def finish(self) -> str:
        # Retention would overtake the readers that begin at the partitions' starts.
        for topic in TOPICS:
            self._cluster.corelog("config", "set", "--topic", topic.name, "retention.ms=-1")
        # At its next check, a leader still deletes what its followers have deleted already.
        checks = partial(self._cluster.total, "retention_checks_total")
        two_rounds = checks() + 2 * sum(len(it.replicas) for it in self._cluster.partitions())
        until("retention has checked each replica again", lambda: checks() >= two_rounds, step=1)
        again = self.read_again(*TOPICS)
        self._consumers.raise_errors()
        self._consumers.stop()
        compared = ", ".join(f"{it.name} {it.compared:,}" for it in self._readers)
        return f"of {self.sent.total():,} records {again}, {compared}"

    def raise_errors(self) -> None:
        self._producers.raise_errors()
        self._consumers.raise_errors()

    def _await_readers(self, counts: Counter[str]) -> None:
        def has_read(reader: Reader) -> bool:
            self.raise_errors()
            return reader.has_read(counts)

        for reader in self._readers:
            until(f"{reader.name} has all records", partial(has_read, reader))

    def _acknowledged(self, what: str, began: float, *, is_record: bool = True) -> None:
        self.acknowledgements.put(Acknowledgement(Span.since(began), what, is_record))

    def _produce(self, topic: Topic, stopping: Event) -> None:
        def delivered(began: float, error: KafkaError | None, message: Message) -> None:
            # A transaction's commit reports its errors.
            if error and topic != TRANSACTIONAL:
                raise Failed(f"the producer of {topic.name} reports {error}")
            self._acknowledged(f"{topic.name}-{message.partition()}", began)

        producer = Producer({
            **self._settings, "enable.idempotence": True, "enable.sparse.connections": False,
            **({"transactional.id": topic.name} if topic == TRANSACTIONAL else {}),
        })
        if topic == TRANSACTIONAL:
            producer.init_transactions(START)
        due, rounds = time.monotonic(), count(1)
        while not stopping.is_set():
            is_aborted = topic == TRANSACTIONAL and next(rounds) % ROUNDS_PER_ABORT == 0
            if topic == TRANSACTIONAL:
                producer.begin_transaction()
            for number in range(self.sent[topic.name], self.sent[topic.name] + topic.records):
                value, report = "aborted" if is_aborted else topic.value(number), partial(delivered, time.monotonic())
                producer.produce(topic.name, value, str(number % KEYS), number % topic.partitions, on_delivery=report)
            if topic != TRANSACTIONAL or self._commits(producer, is_aborted):
                self.sent[topic.name] += topic.records
            # A transaction that followed at once would time the client's backoff while the markers are written.
            due = (time.monotonic() if topic == TRANSACTIONAL else due) + topic.pause()
            while (left := due - time.monotonic()) > 0.001:
                producer.poll(left)
        if producer.flush(START):
            raise Failed(f"records of {topic.name} are never acknowledged")

    def _commits(self, producer: Producer, is_aborted: bool) -> bool:
        producer.flush(START)
        began = time.monotonic()
        if not is_aborted:
            try:
                producer.commit_transaction(START)
                self._acknowledged("a transaction's commit", began, is_record=False)
                return True
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                self.errors.append((Span.since(began), f"a transaction's commit: {error}"))
        producer.abort_transaction(START)
        return False

    def _produce_natively(self, topic: Topic, stopping: Event) -> None:
        def time_acknowledgements(_: Event) -> None:
            """The command prints them in the order of its input."""
            while sent := waiting.get():
                producer.read_line()
                self._acknowledged(sent[0], sent[1])

        waiting: SimpleQueue[tuple[str, float] | None] = SimpleQueue()
        command = [*self._cluster.corelog.command, "produce", topic.name, "--json", "--keep-partitions"]
        producer = Process(command, self._cluster.log_folder / "produce.log", stdin=PIPE, stdout=PIPE)
        with producer, Background(time_acknowledgements) as timing:
            try:
                while not stopping.wait(topic.pause()):
                    for number in range(self.sent[topic.name], self.sent[topic.name] + topic.records):
                        partition = number % topic.partitions
                        waiting.put((f"{topic.name}-{partition}", time.monotonic()))
                        producer.write_line(json.dumps({"partition": partition, "value": topic.value(number)}))
                    self.sent[topic.name] += topic.records
                    timing.raise_errors()
            finally:
                waiting.put(None)

    def _consume(self, reader: Reader, stopping: Event) -> None:
        consumer = Consumer({
            **self._settings, "group.id": KAFKA_GROUP, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "fetch.min.bytes": 256 << 10,
        })
        consumer.subscribe([*reader.topics])
        while not stopping.wait(OFFSET_COMMIT_S):
            messages = consumer.consume(10_000, 0)
            for it in messages:
                if it.error():
                    self.errors.append((Span.since(time.monotonic()), f"the consumer reports {it.error()}"))
                else:
                    reader.take(str(it.topic()), it.partition() or 0, it.offset() or 0, (it.value() or b"").decode())
            began = time.monotonic()
            try:
                if messages:
                    consumer.commit(asynchronous=False)
                    self._acknowledged("an offset commit", began, is_record=False)
            except KafkaException as error:
                self.errors.append((Span.since(began), f"an offset commit: {error}"))
        consumer.close()
