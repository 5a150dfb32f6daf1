"""The transaction checks' adapter for clients with kafka-python's interface."""

import kafka_interface
from transactions import Transacting


class OfKafkaInterface(Transacting):
    fenced = timed_out = ("ProducerFenced", "InvalidProducerEpoch")
    excessive_time_out = ("InvalidTransactionTimeout",)
    former_member = ("UnknownMemberId", "CommitFailed")

    def __init__(self, client, guards_offsets):
        self.client, self.error, self.guards_offsets = client, client.error, guards_offsets

    def name_of(self, error):
        # Unexpected errors have the base type, with the error name at the end of the message.
        name = str(error).split()[-1] if type(error) is self.error else type(error).__name__
        return name.removesuffix("Error")

    def new_topic(self, what, partitions):
        return kafka_interface.new_topic(what, partitions)

    def send_plain(self, topic, partition, value):
        kafka_interface.send(topic, [kafka_interface.Record(None, value)], partition)

    def producer(self, transactional_id, timeout_ms):
        return self.client.producer(transactional_id=transactional_id, transaction_timeout_ms=timeout_ms)

    def send(self, producer, topic, partition, values):
        for answer in [producer.send(topic, value=value, partition=partition) for value in values]:
            answer.get(timeout=20)

    def send_offsets(self, producer, membership, topic, offsets):
        producer.send_offsets_to_transaction({
            self.client.TopicPartition(topic, partition): self.client.OffsetAndMetadata(offset, "")
            for partition, offset in offsets.items()
        }, membership)

    def reader(self, topic, partition, isolation):
        consumer = kafka_interface.new_consumer(isolation_level=isolation)
        consumer.assign([self.client.TopicPartition(topic, partition)])
        return consumer

    def member(self, group, topic):
        consumer = kafka_interface.new_consumer(
            group_id=group, isolation_level="read_committed", heartbeat_interval_ms=500, session_timeout_ms=10_000,
        )
        consumer.subscribe([topic])
        return consumer

    def membership(self, consumer, group):
        return consumer.group_metadata() if self.guards_offsets else group

    def poll(self, consumer):
        found = self.client.poll(consumer, 200, 100)
        return [(one.partition, one.offset, one.value) for records in found.values() for one in records]

    def committed(self, group, topic, partition):
        found = self.client.group_offsets(group).get(self.client.TopicPartition(topic, partition))
        return found and found.offset
