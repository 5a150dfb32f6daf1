import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;

/**
 * Each broker of a cluster is killed in its turn, the controller and the group's coordinator among them. One producer and
 * one member of a group go on with all partitions; nothing is lost or doubled.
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
        try (var cluster = new ClusterProcess(Checks.folder(), Checks.BROKERS, 1)) {
            var own = new String[] {"bootstrap.servers", cluster.address};
            Records.createTopics(cluster.address, new NewTopic(TOPIC, PARTITIONS, Checks.REPLICAS));
            var producer = Records.producer(Records.and(own, "enable.idempotence", "true", "acks", "all"));
            try (producer; var consumer = Records.consumer(Records.and(own, "group.id", TOPIC))) {
                new KilledBrokers(producer, consumer).goThrough(cluster);
            }
        }
    }

    private void goThrough(ClusterProcess cluster) throws Exception {
        consumer.subscribe(List.of(TOPIC));
        send();
        readAll();
        for (int broker = 1; broker <= Checks.BROKERS; broker++) {
            send();
            cluster.kill(broker);
            send();
            readAll();
            cluster.startAgain();
            consumer.commitSync();
        }
        for (var answer : answers) {
            answer.get();
        }
        for (int partition : read.keySet()) {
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

    private void readAll() throws Exception {
        Checks.eventually("all is read", () -> {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                read.get(record.partition()).put(record.offset(), new String(record.value(), UTF_8));
            }
            return read.keySet().stream().allMatch(partition -> read.get(partition).size() >= sent[partition]);
        });
    }
}
