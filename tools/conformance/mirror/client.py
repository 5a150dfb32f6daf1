"""What the scenarios do to either cluster, through librdkafka."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec

from launcher import Failed, until

TIMEOUT = 120


class Record(NamedTuple):
    partition: int
    offset: int
    value: bytes | None
    key: bytes | None = None
    timestamp: tuple[int, int] | None = None


class Client:
    def __init__(self, bootstrap: str, login: dict[str, str] | None = None) -> None:
        self.bootstrap = bootstrap
        self._settings: dict[str, Any] = {
            "bootstrap.servers": bootstrap,
            "log_level": 0,
            **(login or {}),
        }
        self._settings |= {"reconnect.backoff.max.ms": 500, "allow.auto.create.topics": False}
        self.admin = AdminClient(self._settings)

    def producer(self, **settings: object) -> Any:
        return Producer(self._settings | dotted({"enable_idempotence": True} | settings))

    def consumer(self, group: str, **settings: object) -> Any:
        own = {"group_id": group, "enable_auto_commit": False, "auto_offset_reset": "earliest"}
        return Consumer(self._settings | dotted(own | settings))

    def share_consumer(self, group: str) -> Any:
        settings = self._settings | {"group.id": group}
        del settings["allow.auto.create.topics"]
        return ShareConsumer(settings)

    def create(self, topic: str, partitions: int = 1, **settings: object) -> None:
        done(self.admin.create_topics([NewTopic(topic, partitions, config=dotted(settings))]))
        eventually(f"the ends of {topic}", lambda: self.ends(topic), [0] * partitions)

    def delete(self, topic: str) -> None:
        done(self.admin.delete_topics([topic]))

    def delete_records(self, topic: str, offset: int) -> None:
        done(self.admin.delete_records([TopicPartition(topic, 0, offset)]))

    def configure(self, topic: str, **settings: object) -> None:
        """Replaces all of the topic's own settings."""
        done(self.admin.alter_configs([ConfigResource("TOPIC", topic, dotted(settings))]))

    def setting(self, topic: str, name: str) -> str:
        [settings] = done(self.admin.describe_configs([ConfigResource("TOPIC", topic)]))
        return str(settings[name].value)

    def topics(self) -> dict[str, Any]:
        return dict(self.admin.list_topics(timeout=TIMEOUT).topics)

    def starts(self, topic: str) -> list[int]:
        return self._offsets(topic, OffsetSpec.earliest())

    def ends(self, topic: str) -> list[int]:
        return self._offsets(topic, OffsetSpec.latest())

    def _offsets(self, topic: str, spec: OffsetSpec) -> list[int]:
        if not (found := self.topics().get(topic)) or not found.partitions:
            return []
        asked = {TopicPartition(topic, it): spec for it in sorted(found.partitions)}

        # Unlike its consumer, librdkafka's admin client does not retry after a leader change.
        def look() -> list[int] | None:
            with suppress(KafkaException):
                return [
                    it.offset for it in done(self.admin.list_offsets(asked, request_timeout=10))
                ]
            self.topics()
            return None

        return until(f"the offsets of {topic} are listed", look, TIMEOUT, step=0.3)

    def send(
        self, topic: str, values: Iterable[object], producer: Any = None, **fields: object
    ) -> None:
        if producer is None:
            producer = self.producer(enable_idempotence=False)
        errors = []
        for value in values:
            text = None if value is None else str(value)
            producer.produce(topic, text, on_delivery=lambda it, _: errors.append(it), **fields)
        equal(f"unsent records of {topic}", producer.flush(TIMEOUT), 0)
        equal(f"errors of {topic}", list(filter(None, errors)), [])

    def read(self, topic: str, isolation: str = "read_committed") -> list[Record]:
        unfinished, records = set(range(len(self.ends(topic)))), []
        with self.consumer(
            "unused",
            isolation_level=isolation,
            enable_partition_eof=True,
            check_crcs=True,
            fetch_wait_max_ms=20,
        ) as consumer:
            consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in unfinished])
            while unfinished:
                if (it := consumer.poll(TIMEOUT)) is None:
                    raise Failed(f"a consumer does not reach the end of {topic}")
                if not it.error():
                    records.append(
                        Record(it.partition(), it.offset(), it.value(), it.key(), it.timestamp())
                    )
                elif it.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(it.partition())
                else:
                    raise KafkaException(it.error())
        return sorted(records)

    def commit(self, group: str, topic: str, offset: int, partition: int = 0) -> None:
        with self.consumer(group) as consumer:
            offsets = [TopicPartition(topic, partition, offset)]
            eventually(
                "a commit",
                lambda: consumer.commit(offsets=offsets, asynchronous=False)[0].error,
                None,
            )

    def committed(self, group: str) -> dict[tuple[str, int], int]:
        [found] = done(
            self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
        )
        return {(it.topic, it.partition): it.offset for it in found.topic_partitions}


def dotted(settings: dict[str, object]) -> dict[str, str]:
    return {name.replace("_", "."): str(value) for name, value in settings.items()}


def done(futures: dict[Any, Any]) -> list[Any]:
    return [it.result(TIMEOUT) for it in futures.values()]


def equal(what: str, found: object, expected: object) -> None:
    if found == expected:
        return
    if isinstance(found, list) and isinstance(expected, list):
        differing = (index for index, (a, b) in enumerate(zip(found, expected)) if a != b)
        first = next(differing, min(len(found), len(expected)))
        what, found, expected = f"{what}, from item {first}", found[first:], expected[first:]
    raise Failed(f"{what}: {str(found)[:400]}, not {str(expected)[:400]}")


def eventually(what: str, look: Callable[[], object], expected: object = True) -> None:
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            found = look()
        except KafkaException as error:
            found = error
        if found == expected or time.monotonic() > deadline:
            return equal(what, found, expected)
        time.sleep(0.3)
