import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;

/**
 * Each broker of a cluster is killed in its turn, the controller and the group's coordinator among them. One producer and
 * one member of a group go on with the other partitions, and with all once it is back; nothing is lost or doubled.
 */
final class KilledBrokers {
    private static final String TOPIC = "killed";
    private static final int PARTITIONS = 2 * Checks.BROKERS;

    private final Producer<byte[], byte[]> producer;
    private final Consumer<byte[], byte[]> consumer;
    private final List<Future<RecordMetadata>> answers = new ArrayList<>();
    private final int[] sent = new int[PARTITIONS];
    /** By partition and offset: a member that has to join again reads once more what it had not committed. */
    private final Map<Integer, TreeMap<Long, String>> read = new HashMap<>();

    private KilledBrokers(Producer<byte[], byte[]> producer, Consumer<byte[], byte[]> consumer) {
        this.producer = producer;
        this.consumer = consumer;
        IntStream.range(0, PARTITIONS).forEach(partition -> read.put(partition, new TreeMap<>()));
    }

    static void check() throws Exception {
        try (var cluster = new ClusterProcess(Checks.folder())) {
            var own = new String[] {"bootstrap.servers", cluster.address};
            try (var admin = AdminClient.create(Records.config(own))) {
                admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) 1))).all().get();
            }
            var producer = Records.producer(Client.and(own, "enable.idempotence", "true", "acks", "all"));
            try (producer; var consumer = Records.consumer(Client.and(own, "group.id", TOPIC))) {
                new KilledBrokers(producer, consumer).goThrough(cluster);
            }
        }
    }

    private void goThrough(ClusterProcess cluster) throws Exception {
        var all = IntStream.range(0, PARTITIONS).boxed().toList();
        var leaders = new HashMap<Integer, Integer>();
        producer.partitionsFor(TOPIC).forEach(it -> leaders.put(it.partition(), it.leader().id()));
        consumer.subscribe(List.of(TOPIC));
        send();
        readAllOf(all);
        for (int broker = 1; broker <= Checks.BROKERS; broker++) {
            int killed = broker;
            var others = all.stream().filter(partition -> leaders.get(partition) != killed).toList();
            Checks.equal(others.size(), PARTITIONS - 2);
            send();
            cluster.kill(killed);
            send();
            // A member of version 2 fetches nothing while it knows no coordinator, and the group's may be the one killed.
            if (Checks.client.equals("java-2")) {
                readWithoutGroup(cluster, others);
            } else {
                readAllOf(others);
            }
            cluster.startAgain();
            readAllOf(all);
            consumer.commitSync();
        }
        for (var answer : answers) {
            answer.get();
        }
        for (int partition : all) {
            Checks.equal(List.copyOf(read.get(partition).values()),
                    IntStream.range(0, sent[partition]).mapToObj(String::valueOf).toList());
        }
    }

    private void send() {
        for (int i = 0; i < 50 * PARTITIONS; i++) {
            int partition = i % PARTITIONS;
            answers.add(producer.send(new ProducerRecord<>(TOPIC, partition, null, Records.bytes("" + sent[partition]++))));
        }
    }

    private void readWithoutGroup(ClusterProcess cluster, List<Integer> partitions) throws Exception {
        try (var reader = Records.consumer("bootstrap.servers", cluster.address)) {
            var assigned = partitions.stream().map(partition -> new TopicPartition(TOPIC, partition)).toList();
            reader.assign(assigned);
            reader.seekToBeginning(assigned);
            var counts = new int[PARTITIONS];
            Checks.eventually("all of partitions " + partitions + " is read without a group", () -> {
                reader.poll(Duration.ofMillis(100)).forEach(record -> counts[record.partition()]++);
                return partitions.stream().allMatch(partition -> counts[partition] == sent[partition]);
            });
        }
    }

    private void readAllOf(List<Integer> partitions) throws Exception {
        Checks.eventually("all of partitions " + partitions + " is read", () -> {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                read.get(record.partition()).put(record.offset(), new String(record.value(), UTF_8));
            }
            return partitions.stream().allMatch(partition -> read.get(partition).size() >= sent[partition]);
        });
    }
}
