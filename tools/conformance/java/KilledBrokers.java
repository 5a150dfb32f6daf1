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
            readAllOf(others);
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

    private void readAllOf(List<Integer> partitions) throws Exception {
        Checks.eventually("all of partitions " + partitions + " is read", () -> {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                read.get(record.partition()).put(record.offset(), Records.text(record.value()));
            }
            return partitions.stream().allMatch(partition -> read.get(partition).size() >= sent[partition]);
        });
    }
}
