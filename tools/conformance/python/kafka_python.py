"""kafka-python 2 and 3: the old client in pure Python, and its rewrite."""

import signal

import kafka
import kafka_interface
from checks import BOOTSTRAP, BROKERS, REPLICAS, check, equal, eventually, run
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType, NewPartitions, NewTopic
from kafka.errors import BrokerResponseError, KafkaConnectionError, KafkaError, for_code
from kafka.structs import OffsetAndMetadata
from kafka_interface_transactions import OfKafkaInterface
from own_cluster import own_cluster
from transactions import check_transactions


class Version3(kafka_interface.Client):
    error = KafkaError
    TopicPartition = TopicPartition

    def __init__(self):
        self.admin = KafkaAdminClient(bootstrap_servers=BOOTSTRAP)

    def OffsetAndMetadata(self, offset, metadata):
        return OffsetAndMetadata(offset, metadata, -1)

    def producer(self, **config):
        producer = KafkaProducer(bootstrap_servers=BOOTSTRAP, **config)
        if "transactional_id" in config:
            producer.init_transactions()
        return producer

    def consumer(self, **config):
        return KafkaConsumer(bootstrap_servers=BOOTSTRAP, **config)

    def poll(self, consumer, timeout_ms, max_records):
        return consumer.poll(timeout_ms=timeout_ms, max_records=max_records)

    def create_topic(self, topic, partitions=1, replicas=REPLICAS, configs=None):
        self.admin.create_topics([NewTopic(topic, partitions, replicas, topic_configs=configs or {})])

    def delete_topic(self, topic):
        self.admin.delete_topics([topic])

    def create_partitions(self, topic, total):
        self.admin.create_partitions({topic: NewPartitions(total)})

    def partitions(self, topic):
        return [partition["partition_index"] for partition in self.admin.describe_topics([topic])[0]["partitions"]]

    def topics(self):
        return self.admin.list_topics()

    def topic_configs(self, topic):
        resource = ConfigResource(ConfigResourceType.TOPIC, topic)
        (configs,) = self.admin.describe_configs([resource], config_filter="all")["topic"].values()
        return {name: config["value"] for name, config in configs.items()}

    def alter_topic_configs(self, topic, configs):
        result = self.admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, configs)])["topic"][topic]
        # This client gives the error as its text: "[Error 40] InvalidConfigurationError: ...".
        raise_by_name(str(result).split("] ")[-1].split(":")[0])

    def groups(self):
        return {group["group_id"]: group["protocol_type"] for group in self.admin.list_groups()}

    def group(self, group):
        described = self.admin.describe_groups([group])[group]
        return described["group_state"], [member["client_id"] for member in described["members"]]

    def group_offsets(self, group):
        return self.admin.list_group_offsets(group)[group]

    def delete_group(self, group):
        raise_by_name(self.admin.delete_groups([group])[group])

    def delete_records(self, partition, offset):
        return self.admin.delete_records({partition: offset})[partition]["low_watermark"]


class Version2(Version3):
    fault_without_acks = "not with acks=0: the client then sends nothing"

    def partitions(self, topic):
        return [partition["partition"] for partition in self.admin.describe_topics([topic])[0]["partitions"]]

    def topic_configs(self, topic):
        (response,) = self.admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)])
        return {name: value for name, value, *_ in response.resources[0][4]}

    def alter_topic_configs(self, topic, configs):
        response = self.admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, configs)])
        code, message = response.resources[0][:2]
        if code:
            raise for_code(code)(message)

    def groups(self):
        return dict(self.admin.list_consumer_groups())

    def group(self, group):
        (described,) = self.admin.describe_consumer_groups([group])
        return described.state, [member.client_id for member in described.members]

    def group_offsets(self, group):
        return self.admin.list_consumer_group_offsets(group)

    def delete_group(self, group):
        ((_, error),) = self.admin.delete_consumer_groups([group])
        if error.errno:
            raise error()


def raise_by_name(name):
    """This client gives some errors as the names of their classes."""
    if name != "OK":
        raise next(c for c in BrokerResponseError.__subclasses__() if c.__name__ == name)()


def admin_among(cluster, brokers):
    """A client that sees this many live brokers, or None. Its calls fail if a known broker is down."""
    try:
        admin = KafkaAdminClient(bootstrap_servers=cluster.address.split(",")[0])
        if sum(not it.get("is_fenced") for it in admin.describe_cluster()["brokers"]) == brokers:
            return admin
        admin.close()
    except KafkaConnectionError:
        pass
    return None


def moves_replicas_and_the_leader():
    """Version 3 has no call that adds a voter."""
    moved = TopicPartition("moved", 0)
    with own_cluster(4, "auto.leader.rebalance.enable=false") as cluster:
        admin = KafkaAdminClient(bootstrap_servers=cluster.address)
        admin.create_topics([NewTopic("moved", replica_assignments={0: [1, 2, 3]})])

        def has(leader, replicas):
            (found,) = admin.describe_topics(["moved"])[0]["partitions"]
            return (found["leader_id"], found["replica_nodes"]) == (leader, replicas)

        (quorum,) = admin.describe_metadata_quorum()["topics"][0]["partitions"]
        equal([[it["replica_id"] for it in quorum[role]] for role in ("current_voters", "observers")], [[1, 2, 3], [4]])
        equal(admin.alter_partition_reassignments({moved: [1, 9]})[moved].__name__, "InvalidReplicationAssignmentError")

        # The reassignment stays pending while this broker is down.
        cluster.stop_broker(4, signal.SIGKILL)
        admin.close()
        admin = eventually(lambda: admin_among(cluster, 3), "broker 4 is fenced")
        equal(admin.alter_partition_reassignments({moved: [4, 1, 2]}), {moved: None})
        moving = {moved: {"replicas": [4, 1, 2, 3], "adding_replicas": [4], "removing_replicas": [3]}}
        eventually(lambda: admin.list_partition_reassignments() == moving, "the move is listed")
        cluster.start_stopped()
        eventually(lambda: has(1, [4, 1, 2]) and not admin.list_partition_reassignments(), "the move is complete")
        admin.elect_leaders(0, {"moved": [0]})
        eventually(lambda: has(4, [4, 1, 2]), "the first replica leads")
        admin.close()


def moves_the_leader_back():
    """Version 2 elects leaders. It has no calls that reassign, or that are about the quorum."""
    with own_cluster(3, "auto.leader.rebalance.enable=false") as cluster:
        admin = KafkaAdminClient(bootstrap_servers=cluster.address)
        admin.create_topics([NewTopic("moved", -1, -1, replica_assignments={0: [1, 2, 3]})])

        def has(leader, replicas):
            (found,) = admin.describe_topics(["moved"])[0]["partitions"]
            return (found["leader"], found["replicas"], sorted(found["isr"])) == (leader, replicas, [1, 2, 3])

        def elect():
            ((_, (result,)),) = admin.perform_leader_election(0, {"moved": [0]}).replication_election_results
            return for_code(result[1]).__name__

        equal(elect(), "ElectionNotNeededError")
        cluster.corelog("topic", "reassign", "moved", "--replicas", "3,1,2")
        eventually(lambda: has(1, [3, 1, 2]), "another replica is the first")
        equal(elect(), "NoError")
        eventually(lambda: has(3, [3, 1, 2]), "the first replica leads")
        admin.close()


kafka_interface.client = Version3() if kafka.__version__.startswith("3.") else Version2()
if BROKERS >= 3:
    check(moves_replicas_and_the_leader if kafka.__version__.startswith("3.") else moves_the_leader_back)
check_transactions(OfKafkaInterface(kafka_interface.client, guards_offsets=hasattr(KafkaConsumer, "group_metadata")))
run(kafka.__version__)
