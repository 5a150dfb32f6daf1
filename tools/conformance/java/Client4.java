import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** Java's client 4, with both protocols of groups; what its Admin can do is in {@link Administration}. */
final class Client4 extends Client {
    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        new Client4().run();
    }

    @Override
    String[][] groupProtocols() {
        return new String[][] {{"group.protocol", "classic"}, {"group.protocol", "consumer"}};
    }

    @Override
    void more() throws Exception {
        Checks.check("two-share-and-one-leaves-cooperatively", this::cooperative);
        for (var protocol : groupProtocols()) {
            Checks.check("static-member-with-protocol-" + protocol[1], () -> staticMember(protocol));
        }
        Checks.check("subscription-by-the-broker-s-pattern", this::brokerPattern);
        new Administration(this).run();
        new TransactionAdministration(this).run(2);
        ShareConsumers.run();
        Checks.checkIfNamed("verified-load", Duration.ofSeconds(300), VerifiedLoad::check);
        Checks.checkIfNamed("tiered-reads", TieredTopic.LIMIT, TieredTopic::checkReads);
    }

    private void cooperative() throws Exception {
        var topic = newTopic("cooperative", 4);
        var group = Checks.unique("cooperative");
        Member.twoShareAndOneLeaves(topic, 4, () -> new Member(Records.consumer("group.id", group,
                "enable.auto.commit", "true", "partition.assignment.strategy",
                "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"), topic));
    }

    /** A static member that restarts gets its partitions back, and the other keeps its own all the while. */
    private void staticMember(String[] protocol) throws Exception {
        var topic = newTopic("static", 4);
        var settings = Records.and(protocol, "group.id", Checks.unique("static"));
        var first = new Member(Records.consumer(Records.and(settings, "group.instance.id", "one")), topic);
        var second = new Member(Records.consumer(Records.and(settings, "group.instance.id", "two")), topic);
        Member.awaitAllShared(4, first, second);
        var had = first.partitions;
        int changes = second.changes;
        first.leave();
        var again = new Member(Records.consumer(Records.and(settings, "group.instance.id", "one")), topic);
        Checks.eventually("the restarted member has partitions", () -> !again.partitions.isEmpty());
        Checks.equal(again.partitions, had);
        Checks.equal(second.changes, changes);
        again.leave();
        second.leave();
    }

    private void brokerPattern() throws Exception {
        var topic = newTopic("re2j", 1);
        Records.send(List.of(new ProducerRecord<>(topic, Records.bytes("value"))));
        try (var consumer = Records.consumer("group.protocol", "consumer", "group.id", Checks.unique("re2j"))) {
            consumer.subscribe(new SubscriptionPattern(topic.substring(0, topic.length() - 2) + ".*"));
            Checks.equal(Records.values(Records.poll(consumer, 1)), List.of("value"));
        }
    }

    @Override
    List<Integer> partitions(String topic) throws Exception {
        var described = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
        return described.partitions().stream().map(it -> it.partition()).toList();
    }

    @Override
    OffsetAndMetadata committed(Consumer<?, ?> consumer, TopicPartition partition) {
        return consumer.committed(Set.of(partition)).get(partition);
    }

    @Override
    void alterConfig(ConfigResource resource, String name, String value) throws Exception {
        alterConfig(resource, value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET, name, value);
    }

    void alterConfig(ConfigResource resource, AlterConfigOp.OpType how, String name, String value) throws Exception {
        Collection<AlterConfigOp> change = List.of(new AlterConfigOp(new ConfigEntry(name, value), how));
        admin.incrementalAlterConfigs(Map.of(resource, change)).all().get();
    }

    @Override
    boolean guardsOffsets() {
        return true;
    }

    @Override
    Transactions.Membership membership(Consumer<?, ?> consumer, String group) {
        var member = consumer.groupMetadata();
        return (producer, offsets) -> producer.sendOffsetsToTransaction(offsets, member);
    }

    @Override
    String groupState(String group) throws Exception {
        return admin.describeConsumerGroups(List.of(group)).all().get().get(group).groupState().toString();
    }

    @Override
    List<TopicPartition> replicasOnDisk() throws Exception {
        var nodes = admin.describeCluster().nodes().get().stream().map(it -> it.id()).toList();
        return admin.describeLogDirs(nodes).allDescriptions().get().values().stream()
                .flatMap(folders -> folders.values().stream())
                .flatMap(folder -> folder.replicaInfos().keySet().stream())
                .toList();
    }
}
