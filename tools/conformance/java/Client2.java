import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;

/** Java's client 2, which brokers of version 4 still serve from 2.1 on. */
class Client2 extends Client {
    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        new Client2().run();
    }

    @Override
    List<Integer> partitions(String topic) throws Exception {
        var described = admin.describeTopics(List.of(topic)).all().get().get(topic);
        return described.partitions().stream().map(it -> it.partition()).toList();
    }

    @Override
    OffsetAndMetadata committed(Consumer<?, ?> consumer, TopicPartition partition) {
        return consumer.committed(partition);
    }

    /** Replaces all settings of the resource: this version has no other way. */
    @Override
    void alterConfig(ConfigResource resource, String name, String value) throws Exception {
        admin.alterConfigs(Map.of(resource, new Config(Set.of(new ConfigEntry(name, value))))).all().get();
    }

    @Override
    boolean guardsOffsets() {
        return false;
    }

    @Override
    Transactions.Membership membership(Consumer<?, ?> consumer, String group) {
        return (producer, offsets) -> producer.sendOffsetsToTransaction(offsets, group);
    }

    @Override
    String groupState(String group) throws Exception {
        return admin.describeConsumerGroups(List.of(group)).all().get().get(group).state().toString();
    }

    @Override
    List<TopicPartition> replicasOnDisk() throws Exception {
        var nodes = admin.describeCluster().nodes().get().stream().map(it -> it.id()).toList();
        return admin.describeLogDirs(nodes).all().get().values().stream()
                .flatMap(folders -> folders.values().stream())
                .flatMap(folder -> folder.replicaInfos.keySet().stream())
                .toList();
    }
}
