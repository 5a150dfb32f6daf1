import static java.util.stream.Collectors.toMap;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/**
 * The checks that Java's client does in every version.
 *
 * <p>The abstract methods are those that changed between the versions.
 */
abstract class Client {
    final AdminClient admin = AdminClient.create(Records.config());

    abstract List<Integer> partitions(String topic) throws Exception;

    abstract OffsetAndMetadata committed(Consumer<?, ?> consumer, TopicPartition partition);

    abstract void alterConfig(ConfigResource resource, String name, String value) throws Exception;

    abstract String groupState(String group) throws Exception;

    /** Replicas by folder of the data, of all nodes. */
    abstract List<TopicPartition> replicasOnDisk() throws Exception;

    /** Whether it names the member with the offsets of a transaction, and waits for pending ones (KIP-447). */
    abstract boolean guardsOffsets();

    abstract Transactions.Membership membership(Consumer<?, ?> consumer, String group);

    /** Settings that choose the protocol of a consumer's group; the first are those of all versions. */
    String[][] groupProtocols() {
        return new String[][] {{}};
    }

    /** The checks of this version alone. */
    void more() throws Exception {}

    final void run() throws Exception {
        Checks.check("metadata", this::metadata);
        for (var codec : Records.CODECS) {
            Checks.check("round-trip-with-" + codec, () -> roundTrip(codec));
        }
        for (var acks : List.of("0", "1", "all")) {
            Checks.check("produce-and-consume-with-acks-" + acks, () -> acknowledgements(acks));
        }
        Checks.check("idempotent-producer", this::idempotentProducer);
        Checks.check("time-of-append", this::timeOfAppend);
        Checks.check("large-message-and-one-too-large", this::largeMessages);
        Checks.check("automatic-creation-of-a-topic", this::automaticCreation);
        Checks.check("assign-without-a-group-id", this::assignWithoutGroup);
        Checks.check("small-fetches", this::smallFetches);
        Checks.check("seek-and-pause", this::seekAndPause);
        Checks.check("offsets-for-times-and-ends", this::offsetsForTimes);
        Checks.check("offset-out-of-range", this::offsetOutOfRange);
        for (var protocol : groupProtocols()) {
            var suffix = protocol.length == 0 ? "" : "-with-protocol-" + protocol[1];
            Checks.check("commits-and-lag" + suffix, () -> commits(protocol));
            Checks.check("two-share-and-one-leaves" + suffix, () -> twoShare(protocol));
            Checks.check("subscription-by-pattern" + suffix, () -> pattern(protocol));
        }
        Checks.check("goes-on-after-restarts", this::goesOnAfterRestarts);
        if (Checks.BROKERS >= 3) {
            Checks.check("goes-on-while-brokers-are-killed", Duration.ofSeconds(120), KilledBrokers::check);
        }
        Checks.check("admin-topics", this::adminTopics);
        Checks.check("admin-configs-of-a-topic", this::adminConfigs);
        Checks.check("admin-groups", this::adminGroups);
        Checks.check("admin-delete-records", this::adminDeleteRecords);
        Checks.check("admin-log-dirs", this::adminLogDirs);
        more();
        new Transactions(this).run();
        Checks.end();
    }

    /** Makes a topic with settings from names and values by turns. */
    final String newTopic(String what, int partitions, String... configs) throws Exception {
        var topic = Checks.unique(what);
        var settings = IntStream.range(0, configs.length / 2).boxed()
                .collect(toMap(i -> configs[2 * i], i -> configs[2 * i + 1]));
        admin.createTopics(List.of(new NewTopic(topic, partitions, Checks.REPLICAS).configs(settings))).all().get();
        if (!Checks.AGAINST_CORELOG) {
            // Apache Kafka's controller answers before its brokers know of the topic.
            Checks.eventually("the topic is known", () -> replicasOnDisk().stream()
                    .filter(replica -> replica.topic().equals(topic)).count() == partitions);
        }
        return topic;
    }

    static List<Long> range(int from, int to) {
        return LongStream.range(from, to).boxed().toList();
    }

    private void metadata() throws Exception {
        var topic = newTopic("metadata", 3);
        var cluster = admin.describeCluster();
        Checks.equal(cluster.nodes().get().size(), Checks.NODES);
        Checks.isTrue(!cluster.clusterId().get().isEmpty(), "no cluster id");
        Checks.isTrue(cluster.nodes().get().contains(cluster.controller().get()), "the controller is no node");
        Checks.isTrue(admin.listTopics().names().get().contains(topic), "the topic is not listed");
        try (var producer = Records.producer(); var consumer = Records.consumer()) {
            Checks.equal(producer.partitionsFor(topic).size(), 3);
            Checks.equal(consumer.listTopics().get(topic).size(), 3);
        }
        Checks.remark(Checks.NODES + " node(s)");
    }

    private void roundTrip(String codec) throws Exception {
        var topic = newTopic("round-trip", 1);
        var sent = Records.samples(topic, 0, 300);
        var told = Records.send(sent, "compression.type", codec, "linger.ms", "20");
        Checks.equal(told.stream().map(it -> it.offset()).toList(), range(0, 300));
        var found = Records.read(topic, 0, 300);
        Checks.equal(found.stream().map(Records::text).toList(), sent.stream().map(Records::text).toList());
        Checks.equal(Records.offsets(found), range(0, 300));
    }

    private void acknowledgements(String acks) throws Exception {
        var topic = newTopic("acks", 1);
        Records.send(Records.samples(topic, 0, 100), "acks", acks, "enable.idempotence", "false");
        Checks.equal(Records.offsets(Records.read(topic, 0, 100)), range(0, 100));
    }

    private void idempotentProducer() throws Exception {
        var topic = newTopic("idempotent", 1);
        // Small batches, so that as many are on their way as may be.
        var told = Records.send(Records.samples(topic, 0, 1000), "enable.idempotence", "true", "acks", "all",
                "batch.size", "1000");
        Checks.equal(told.stream().map(it -> it.offset()).toList(), range(0, 1000));
        Checks.equal(Records.offsets(Records.read(topic, 0, 1000)), range(0, 1000));
    }

    private void timeOfAppend() throws Exception {
        var topic = newTopic("append-time", 1, "message.timestamp.type", "LogAppendTime");
        long before = System.currentTimeMillis();
        var told = Records.send(List.of(new ProducerRecord<>(topic, 0, 1L, null, Records.bytes("value")))).get(0);
        var record = Records.read(topic, 0, 1).get(0);
        Checks.equal(record.timestampType().name, "LogAppendTime");
        Checks.isTrue(record.timestamp() >= before, record.timestamp() + " is before " + before);
        Checks.equal(told.timestamp(), record.timestamp());
    }

    private void largeMessages() throws Exception {
        var topic = newTopic("large", 1, "max.message.bytes", "2000000");
        var large = new ProducerRecord<>(topic, 0, Records.bytes("large"), new byte[1_800_000]);
        Records.send(List.of(large), "max.request.size", "4000000");
        Checks.equal(Records.read(topic, 0, 1).get(0).value().length, 1_800_000);
        var tooLarge = new ProducerRecord<>(topic, 0, Records.bytes("too large"), new byte[3_000_000]);
        Checks.equal(Checks.refusal(() -> Records.send(List.of(tooLarge), "max.request.size", "4000000")),
                "RecordTooLargeException");
    }

    private void automaticCreation() throws Exception {
        var topic = Checks.unique("automatic");
        Records.send(List.of(new ProducerRecord<>(topic, Records.bytes("value"))));
        Checks.equal(Records.values(Records.read(topic, 0, 1)), List.of("value"));
    }

    /** With the client's defaults: the first versions have an empty group id then, and commit to that group. */
    private void assignWithoutGroup() throws Exception {
        var topic = newTopic("assign", 2);
        Records.send(Records.samples(topic, 1, 10));
        var settings = Records.config("auto.offset.reset", "earliest",
                "key.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer",
                "value.deserializer", "org.apache.kafka.common.serialization.ByteArrayDeserializer");
        try (var consumer = new KafkaConsumer<byte[], byte[]>(settings)) {
            consumer.assign(List.of(new TopicPartition(topic, 0), new TopicPartition(topic, 1)));
            Checks.equal(Records.offsets(Records.poll(consumer, 10)), range(0, 10));
        }
    }

    private void smallFetches() throws Exception {
        var topic = newTopic("small-fetches", 1);
        Records.send(Records.samples(topic, 0, 500), "batch.size", "2000");
        var found = Records.read(topic, 0, 500, "fetch.max.bytes", "1", "max.partition.fetch.bytes", "1",
                "max.poll.records", "7", "client.rack", "nowhere", "isolation.level", "read_committed");
        Checks.equal(Records.offsets(found), range(0, 500));
    }

    private void seekAndPause() throws Exception {
        var topic = newTopic("seek", 1);
        Records.send(Records.samples(topic, 0, 100));
        var here = new TopicPartition(topic, 0);
        try (var consumer = Records.consumer("max.poll.records", "10")) {
            consumer.assign(List.of(here));
            consumer.seek(here, 90);
            Checks.equal(Records.offsets(Records.poll(consumer, 10)), range(90, 100));
            consumer.seek(here, 40);
            Checks.equal(Records.offsets(Records.poll(consumer, 10)), range(40, 50));
            consumer.pause(List.of(here));
            Checks.isTrue(consumer.poll(Duration.ofSeconds(1)).isEmpty(), "read while paused");
            consumer.resume(List.of(here));
            Checks.equal(Records.offsets(Records.poll(consumer, 50)), range(50, 100));
            Checks.equal(consumer.position(here), 100L);
            consumer.seekToEnd(List.of(here));
            Checks.equal(consumer.position(here), 100L);
        }
    }

    private void offsetsForTimes() throws Exception {
        var topic = newTopic("times", 1);
        var sent = Records.samples(topic, 0, 100);
        Records.send(sent);
        var here = new TopicPartition(topic, 0);
        try (var consumer = Records.consumer()) {
            for (int i : new int[] {0, 3, 99}) {
                var found = consumer.offsetsForTimes(Map.of(here, sent.get(i).timestamp())).get(here);
                Checks.equal(found.offset(), (long) i);
                Checks.equal(found.timestamp(), sent.get(i).timestamp());
            }
            Checks.equal(consumer.offsetsForTimes(Map.of(here, sent.get(99).timestamp() + 1)).get(here), null);
            Checks.equal(consumer.beginningOffsets(List.of(here)), Map.of(here, 0L));
            Checks.equal(consumer.endOffsets(List.of(here)), Map.of(here, 100L));
        }
    }

    private void offsetOutOfRange() throws Exception {
        var topic = newTopic("range", 1);
        Records.send(Records.samples(topic, 0, 10));
        var here = new TopicPartition(topic, 0);
        try (var consumer = Records.consumer()) {
            consumer.assign(List.of(here));
            consumer.seek(here, 1000);
            Checks.equal(Records.offsets(Records.poll(consumer, 10)), range(0, 10));
        }
        try (var consumer = Records.consumer("auto.offset.reset", "none")) {
            consumer.assign(List.of(here));
            consumer.seek(here, 1000);
            Checks.equal(Checks.refusal(() -> Records.poll(consumer, 1)), "OffsetOutOfRangeException");
        }
    }

    private void commits(String[] protocol) throws Exception {
        var topic = newTopic("commits", 2);
        Records.send(Records.samples(topic, 0, 50));
        Records.send(Records.samples(topic, 1, 50));
        var first = new TopicPartition(topic, 0);
        var second = new TopicPartition(topic, 1);
        var settings = Records.and(protocol, "group.id", Checks.unique("commits"));
        try (var consumer = Records.consumer(settings)) {
            consumer.subscribe(List.of(topic));
            Records.poll(consumer, 100);
            Checks.equal(committed(consumer, first), null);
            consumer.commitSync(Map.of(first, new OffsetAndMetadata(50), second, new OffsetAndMetadata(20, "a note")));
            Checks.equal(committed(consumer, first).offset(), 50L);
            Checks.equal(committed(consumer, second).metadata(), "a note");
            long lag = consumer.endOffsets(List.of(second)).get(second) - committed(consumer, second).offset();
            Checks.equal(lag, 30L);
        }
        // Another member goes on where the first one stopped.
        try (var consumer = Records.consumer(settings)) {
            consumer.subscribe(List.of(topic));
            Checks.equal(Records.offsets(Records.poll(consumer, 30)), range(20, 50));
        }
    }

    private void twoShare(String[] protocol) throws Exception {
        var topic = newTopic("shared", 4);
        var settings = Records.and(protocol, "group.id", Checks.unique("shared"), "enable.auto.commit", "true");
        Member.twoShareAndOneLeaves(topic, 4, () -> new Member(Records.consumer(settings), topic));
    }

    private void pattern(String[] protocol) throws Exception {
        var one = newTopic("pattern", 1);
        var other = newTopic("pattern", 1);
        for (var topic : List.of(one, other)) {
            Records.send(List.of(new ProducerRecord<>(topic, Records.bytes(topic))));
        }
        try (var consumer = Records.consumer(Records.and(protocol, "group.id", Checks.unique("pattern")))) {
            consumer.subscribe(Pattern.compile(Pattern.quote(one) + "|" + Pattern.quote(other)));
            Checks.equal(Records.values(Records.poll(consumer, 2)).stream().sorted().toList(),
                    List.of(one, other).stream().sorted().toList());
        }
    }

    /** One producer and one consumer live through a clean stop and a kill of their broker; nothing is lost or doubled. */
    private void goesOnAfterRestarts() throws Exception {
        var folder = Checks.folder();
        var broker = BrokerProcess.corelog(folder, "127.0.0.1:0");
        var address = broker.address;
        try (var producer = Records.producer("bootstrap.servers", address, "enable.idempotence", "true", "acks", "all");
                var consumer = Records.consumer("bootstrap.servers", address, "group.id", "restarts")) {
            consumer.subscribe(List.of("restarts"));
            int next = 0;
            for (int round = 0; round < 3; round++) {
                for (int i = 0; i < 100; i++) {
                    producer.send(new ProducerRecord<>("restarts", 0, null, Records.bytes("" + (next + i))));
                }
                producer.flush();
                Checks.equal(Records.values(Records.poll(consumer, 100)),
                        IntStream.range(next, next + 100).mapToObj(String::valueOf).toList());
                consumer.commitSync();
                next += 100;
                if (round == 0) {
                    broker.close();
                } else {
                    broker.kill();
                }
                broker = BrokerProcess.corelog(folder, address);
            }
        } finally {
            broker.kill();
        }
    }

    private void adminTopics() throws Exception {
        var topic = newTopic("admin", 2);
        Checks.equal(create(topic, 2, 1), "TopicExistsException");
        Checks.equal(create("no topic's name", 1, 1), "InvalidTopicException");
        Checks.equal(create(Checks.unique("replicas"), 1, 10), "InvalidReplicationFactorException");
        Checks.equal(create(Checks.unique("partitions"), 0, 1), "InvalidPartitionsException");
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(5))).all().get();
        Checks.equal(partitions(topic), List.of(0, 1, 2, 3, 4));
        Checks.equal(Checks.refusal(() -> admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(3))).all().get()),
                "InvalidPartitionsException");
        admin.deleteTopics(List.of(topic)).all().get();
        Checks.eventually("the topic is gone", () -> !admin.listTopics().names().get().contains(topic));
        Checks.equal(Checks.refusal(() -> admin.deleteTopics(List.of(topic)).all().get()),
                "UnknownTopicOrPartitionException");
        Checks.equal(Checks.refusal(() -> partitions(topic)), "UnknownTopicOrPartitionException");
    }

    private String create(String topic, int partitions, int replicas) {
        var asked = List.of(new NewTopic(topic, partitions, (short) replicas));
        return Checks.refusal(() -> admin.createTopics(asked).all().get());
    }

    final String config(ConfigResource resource, String name) throws Exception {
        var entry = admin.describeConfigs(List.of(resource)).all().get().get(resource).get(name);
        return entry == null ? null : entry.value();
    }

    private void adminConfigs() throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, newTopic("configs", 1, "retention.ms", "7200000"));
        Checks.equal(config(topic, "retention.ms"), "7200000");
        Checks.equal(config(topic, "cleanup.policy"), "delete");
        alterConfig(topic, "retention.ms", "3600000");
        Checks.equal(config(topic, "retention.ms"), "3600000");
        Checks.equal(refusedConfig(topic, "retention.ms", "long"), "InvalidConfigurationException");
        Checks.equal(refusedConfig(topic, "no.such.setting", "1"), "InvalidConfigurationException");
    }

    final String refusedConfig(ConfigResource resource, String name, String value) {
        return Checks.refusal(() -> {
            alterConfig(resource, name, value);
            return name + "=" + value;
        });
    }

    private void adminGroups() throws Exception {
        var topic = newTopic("groups", 2);
        var group = Checks.unique("groups");
        Records.send(Records.samples(topic, 0, 20));
        try (var consumer = Records.consumer("group.id", group, "client.id", "somebody")) {
            consumer.subscribe(List.of(topic));
            Records.poll(consumer, 20);
            consumer.commitSync();
            var described = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
            Checks.equal(groupState(group), "Stable");
            var member = described.members().iterator().next();
            Checks.equal(member.clientId(), "somebody");
            Checks.equal(member.assignment().topicPartitions().size(), 2);
            Checks.equal(Checks.refusal(() -> admin.deleteConsumerGroups(List.of(group)).all().get()),
                    "GroupNotEmptyException");
        }
        Checks.eventually("the group is empty", () -> groupState(group).equals("Empty"));
        var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        Checks.equal(offsets.get(new TopicPartition(topic, 0)).offset(), 20L);
        admin.deleteConsumerGroups(List.of(group)).all().get();
        Checks.isTrue(admin.listConsumerGroups().all().get().stream().noneMatch(it -> it.groupId().equals(group)),
                "the deleted group is listed");
    }

    private void adminDeleteRecords() throws Exception {
        var topic = newTopic("delete", 1);
        Records.send(Records.samples(topic, 0, 50));
        var here = new TopicPartition(topic, 0);
        var deleted = admin.deleteRecords(Map.of(here, RecordsToDelete.beforeOffset(30)));
        Checks.equal(deleted.lowWatermarks().get(here).get().lowWatermark(), 30L);
        Checks.equal(Records.offsets(Records.read(topic, 0, 20)), range(30, 50));
        var beyond = Map.of(here, RecordsToDelete.beforeOffset(1000));
        Checks.equal(Checks.refusal(() -> admin.deleteRecords(beyond).all().get()), "OffsetOutOfRangeException");
    }

    private void adminLogDirs() throws Exception {
        var topic = newTopic("dirs", 3);
        var found = replicasOnDisk().stream().filter(it -> it.topic().equals(topic)).map(TopicPartition::partition);
        Checks.equal(found.sorted().toList(), IntStream.range(0, 3 * Checks.REPLICAS).mapToObj(i -> i / Checks.REPLICAS).toList());
    }
}
