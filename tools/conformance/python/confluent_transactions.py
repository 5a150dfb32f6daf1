"""The confluent-kafka adapter for the transaction checks."""

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaException,
    Producer,
    TopicPartition,
)

from checks import *
from transactions import Transacting

SERVERS = {"bootstrap.servers": BOOTSTRAP}


class Confluent(Transacting):
    error = KafkaException
    fenced = timed_out = ("_FENCED",)
    excessive_time_out = ("INVALID_TRANSACTION_TIMEOUT",)
    former_member = ("UNKNOWN_MEMBER_ID",)

    def __init__(self, admin, new_topic):
        self.admin, self.new_topic = admin, new_topic
        self.plain = Producer(SERVERS)

    def name_of(self, error):
        return error.args[0].name()

    def send_plain(self, topic, partition, value):
        self.send(self.plain, topic, partition, [value])

    def producer(self, transactional_id, timeout_ms):
        producer = Producer({**SERVERS, "transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms})
        producer.init_transactions(30)
        return producer

    def send(self, producer, topic, partition, values):
        # Otherwise the client finds a new topic's leaders only at its next refresh, up to a second
        # later.
        producer.list_topics(topic, timeout=20)
        errors = []
        for value in values:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        equal(producer.flush(20), 0, "records without an answer")
        for error in filter(None, errors):
            raise KafkaException(error)

    def send_offsets(self, producer, membership, topic, offsets):
        producer.send_offsets_to_transaction([TopicPartition(topic, *it) for it in offsets.items()], membership, 20)

    def _consumer(self, group, isolation):
        return Consumer({
            **SERVERS, "group.id": group, "isolation.level": isolation, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "heartbeat.interval.ms": 500, "fetch.wait.max.ms": 100,
        })

    def reader(self, topic, partition, isolation):
        consumer = self._consumer(unique("none"), isolation)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        return consumer

    def member(self, group, topic):
        consumer = self._consumer(group, "read_committed")
        consumer.subscribe([topic])
        return consumer

    def membership(self, consumer, group):
        return consumer.consumer_group_metadata()

    def poll(self, consumer):
        messages = consumer.consume(100, 0.1)
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
        return [(message.partition(), message.offset(), message.value()) for message in messages]

    def committed(self, group, topic, partition):
        asked = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, partition)])
        return self.admin.list_consumer_group_offsets([asked])[group].result(timeout=20).topic_partitions[0].offset
