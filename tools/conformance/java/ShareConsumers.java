import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Java's share consumer, where a share group meets resets, deletions and transactions. Records are numbers. */
final class ShareConsumers implements AutoCloseable {
    private static final Duration POLL = Duration.ofMillis(100);

    private final Admin admin = Admin.create(Records.config());
    private final String topic = Checks.unique("jobs");
    private final String group = Checks.unique("workers");
    private final TopicPartition first = new TopicPartition(topic, 0);
    private final List<KafkaShareConsumer<String, String>> members = new ArrayList<>();

    private interface Case {
        void run(ShareConsumers on) throws Exception;
    }

    static void run() throws InterruptedException {
        check("share-reset-into-a-batch", ShareConsumers::resetIntoABatch);
        check("share-added-partition", ShareConsumers::addedPartition);
        check("share-recreated-topic", ShareConsumers::recreatedTopic);
        check("share-deleted-records", ShareConsumers::deletedRecords);
        check("share-release-in-a-full-window", ShareConsumers::releaseInAFullWindow);
        check("share-read-committed", ShareConsumers::readCommitted);
        check("share-renewal-and-expiry", ShareConsumers::renewalAndExpiry);
    }

    private static void check(String name, Case body) throws InterruptedException {
        Checks.check(name, Duration.ofSeconds(120), () -> {
            try (var on = new ShareConsumers()) {
                on.createTopic();
                on.set("share.auto.offset.reset", "earliest");
                body.run(on);
            }
        });
    }

    private void resetIntoABatch() throws Exception {
        send(0, 0, 30);
        admin.alterShareGroupOffsets(group, Map.of(first, 5L)).all().get();
        awaitLag(25);
        accept(join("share.acquire.mode", "record_limit", "max.poll.records", "5"), 5, 30);
        awaitLag(0);
    }

    /** `latest` must not skip what a new partition gets before the group's first fetch from it. */
    private void addedPartition() throws Exception {
        send(0, 0, 1);
        var member = join();
        accept(member, 0, 1);
        member.close();
        set("share.auto.offset.reset", "latest");
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(2))).all().get();
        send(1, 1, 10);
        accept(join(), 1, 10);
    }

    private void recreatedTopic() throws Exception {
        send(0, 0, 10);
        var member = join();
        accept(member, 0, 10);
        admin.deleteTopics(List.of(topic)).all().get();
        Checks.eventually("the group forgets the topic", () -> lags().isEmpty());
        createTopic();
        send(0, 10, 15);
        accept(member, 10, 15);
        awaitLag(0);
    }

    private void deletedRecords() throws Exception {
        send(0, 0, 10);
        var member = join();
        var held = poll(member);
        send(0, 10, 20);
        send(0, 20, 30);
        admin.deleteRecords(Map.of(first, RecordsToDelete.beforeOffset(20))).all().get();
        acknowledge(member, held, AcknowledgeType.RELEASE);
        accept(member, 20, 30);
        awaitLag(0);
    }

    private void releaseInAFullWindow() throws Exception {
        set("share.partition.max.record.locks", "100");
        send(0, 0, 100);
        send(0, 100, 200);
        var member = join();
        acknowledge(member, poll(member), AcknowledgeType.RELEASE);
        accept(member, 0, 200);
    }

    private void readCommitted() throws Exception {
        set("share.isolation.level", "read_committed");
        try (var producer = Records.transactional(group)) {
            for (int number = 0; number < 3; number++) {
                producer.beginTransaction();
                producer.send(record(0, number));
                producer.commitTransaction();
                producer.beginTransaction();
                producer.send(record(0, -1)).get();
                producer.abortTransaction();
            }
        }
        send(0, 3, 4);
        accept(join(), 0, 4);
        awaitLag(0);
    }

    /** Record 0 is locked before record 1, and yet outlasts it. */
    private void renewalAndExpiry() throws Exception {
        set("share.record.lock.duration.ms", "15000");
        send(0, 0, 1);
        var busy = join("share.acquire.mode", "record_limit");
        var held = poll(busy);
        send(0, 1, 2);
        poll(join());
        var waiting = join();
        var expired = new ArrayList<String>();
        while (expired.isEmpty()) {
            acknowledge(busy, held, AcknowledgeType.RENEW);
            held = poll(busy);
            waiting.poll(Duration.ofSeconds(1)).forEach(it -> expired.add(it.value() + " in delivery " + it.deliveryCount().get()));
        }
        Checks.equal(expired, List.of("1 in delivery 2"));
        acknowledge(busy, held, AcknowledgeType.ACCEPT);
        awaitLag(1);
    }

    private void createTopic() throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, 1, Checks.REPLICAS))).all().get();
    }

    private void set(String name, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), List.of(change))).all().get();
    }

    private ProducerRecord<byte[], byte[]> record(int partition, int number) {
        return new ProducerRecord<>(topic, partition, null, Records.bytes("" + number));
    }

    /** In one batch. */
    private void send(int partition, int from, int to) throws Exception {
        Records.send(IntStream.range(from, to).mapToObj(it -> record(partition, it)).toList(), "linger.ms", "10000");
    }

    private KafkaShareConsumer<String, String> join(String... settings) {
        var config = Records.config(settings);
        config.putAll(Map.of("group.id", group, "share.acknowledgement.mode", "explicit", "allow.auto.create.topics", false));
        var member = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        members.add(member);
        member.subscribe(List.of(topic));
        return member;
    }

    private static List<ConsumerRecord<String, String>> poll(KafkaShareConsumer<String, String> member) throws Exception {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        Checks.eventually("the member gets records", () -> {
            member.poll(POLL).forEach(records::add);
            return !records.isEmpty();
        });
        return records;
    }

    private static void acknowledge(KafkaShareConsumer<String, String> member, List<ConsumerRecord<String, String>> records,
            AcknowledgeType type) {
        records.forEach(it -> member.acknowledge(it, type));
        member.commitSync().values().forEach(error -> Checks.isTrue(error.isEmpty(), error));
    }

    /** The member's next records must be exactly these. */
    private static void accept(KafkaShareConsumer<String, String> member, int from, int to) throws Exception {
        var numbers = new ArrayList<Integer>();
        while (numbers.size() < to - from) {
            var records = poll(member);
            records.forEach(it -> numbers.add(Integer.valueOf(it.value())));
            acknowledge(member, records, AcknowledgeType.ACCEPT);
        }
        Checks.equal(numbers.stream().sorted().toList(), IntStream.range(from, to).boxed().toList());
    }

    private List<Long> lags() throws Exception {
        var offsets = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group);
        return offsets.values().stream().filter(Objects::nonNull).map(it -> it.lag().orElse(-1L)).toList();
    }

    private void awaitLag(long lag) throws Exception {
        Checks.eventually("the lag is " + lag, () -> lags().equals(List.of(lag)));
    }

    @Override
    public void close() {
        members.forEach(KafkaShareConsumer::close);
        admin.close();
    }
}
