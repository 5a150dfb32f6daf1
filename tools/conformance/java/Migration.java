import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * Partitions that move: Corelog serves what Kafka wrote, goes on with it, and Kafka serves what comes out.
 *
 * <p>Both write a topic with a partition for each codec, and one that is compacted. A group of each protocol reads on
 * wherever the partitions are. Each check begins where the one before ended.
 */
final class Migration {
    private static final String CODECS = "codecs";
    /** Kafka makes it, and only Corelog writes there. */
    private static final String EMPTY_AT_FIRST = "empty-at-first";
    private static final String COMPACTED = "compacted";
    private static final String READ_BY_GROUPS = "read-by-groups";
    private static final List<String> TOPICS = List.of(CODECS, EMPTY_AT_FIRST, COMPACTED, READ_BY_GROUPS);
    private static final Duration LIMIT = Duration.ofMinutes(2);

    private final Path folder = Checks.folder();
    private final Path kafkas = folder.resolve("kafka/data");
    private final Path corelogs = folder.resolve("corelog");
    /** What the last broker served before it was stopped, by topic and partition. */
    private final Map<String, Map<Integer, List<String>>> served = new TreeMap<>();

    private Migration() throws IOException {}

    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        new Migration().run();
    }

    private void run() throws Exception {
        Checks.check("kafka-writes", LIMIT, this::kafkaWrites);
        Checks.check("corelog-goes-on-with-what-kafka-wrote", LIMIT, this::corelogGoesOn);
        Checks.check("kafka-goes-on-with-what-corelog-wrote", LIMIT, this::kafkaGoesOn);
        new TransactionMigration().run();
        Checks.end();
    }

    /** Every start of a broker raises the leader epochs, and so there are records of several. */
    private void kafkaWrites() throws Exception {
        try (var kafka = BrokerProcess.kafka(folder, "log.cleaner.backoff.ms=100", "group.initial.rebalance.delay.ms=0")) {
            createTopics(kafka.address);
            writeWithAllCodecs(kafka.address, CODECS);
            Records.send(Records.samples(READ_BY_GROUPS, 0, 100), "bootstrap.servers", kafka.address);
        }
        try (var kafka = BrokerProcess.kafka(folder)) {
            writeWithAllCodecs(kafka.address, CODECS);
            writeCompacted(kafka.address, 4);
            groupsReadOn(kafka.address, 0, 20);
            remember(kafka.address);
        }
        Checks.isTrue(served.get(CODECS).get(0).stream().noneMatch(record -> record.startsWith("199 of epoch 0")),
                "the leader epoch did not rise");
    }

    private void corelogGoesOn() throws Exception {
        copy(kafkas, corelogs.resolve("import"));
        try (var corelog = BrokerProcess.corelog(folder, "127.0.0.1:0")) {
            compareWithBefore(corelog.address);
            groupsReadOn(corelog.address, 20, 40);
            writeWithAllCodecs(corelog.address, CODECS);
            writeWithAllCodecs(corelog.address, EMPTY_AT_FIRST);
        }
        try (var corelog = BrokerProcess.corelog(folder, "127.0.0.1:0", "log.cleaner.backoff.ms=100")) {
            writeWithAllCodecs(corelog.address, EMPTY_AT_FIRST);
            writeCompacted(corelog.address, 5);
            groupsReadOn(corelog.address, 40, 60);
            remember(corelog.address);
        }
    }

    private void kafkaGoesOn() throws Exception {
        try (var partitions = Files.list(corelogs.resolve("data"))) {
            for (var from : partitions.toList()) {
                replaceSegments(from, kafkas.resolve(from.getFileName()));
            }
        }
        forgetCheckpoints(kafkas);
        try (var kafka = BrokerProcess.kafka(folder)) {
            compareWithBefore(kafka.address);
            groupsReadOn(kafka.address, 60, 80);
            writeWithAllCodecs(kafka.address, CODECS);
        }
    }

    private static void createTopics(String address) throws Exception {
        int codecs = Records.CODECS.size();
        var compacted = Map.of("cleanup.policy", "compact", "segment.bytes", "1048576", "min.cleanable.dirty.ratio", "0.01");
        Records.createTopics(address, new NewTopic(CODECS, codecs, (short) 1), new NewTopic(EMPTY_AT_FIRST, codecs, (short) 1),
                new NewTopic(COMPACTED, 1, (short) 1).configs(compacted), new NewTopic(READ_BY_GROUPS, 1, (short) 1));
    }

    private static void writeWithAllCodecs(String address, String topic) throws Exception {
        for (int i = 0; i < Records.CODECS.size(); i++) {
            Records.send(Records.samples(topic, i, 100), "bootstrap.servers", address,
                    "compression.type", Records.CODECS.get(i), "batch.size", "4000");
        }
    }

    /** Writes three keys again and again, deletes one, and waits until as many records are left as must be. */
    private static void writeCompacted(String address, int left) throws Exception {
        var random = new Random(left);
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        // Two of these fill a segment.
        for (int i = 0; i < 12; i++) {
            var value = new byte[400_000];
            random.nextBytes(value);
            records.add(new ProducerRecord<>(COMPACTED, Records.bytes("key " + i % 3), value));
        }
        records.add(new ProducerRecord<>(COMPACTED, Records.bytes("key 0"), null));
        // It begins a segment, because the one before has no room: only closed ones are compacted.
        records.add(new ProducerRecord<>(COMPACTED, Records.bytes("last of " + left), new byte[1_000_000]));
        Records.send(records, "bootstrap.servers", address);
        Checks.eventually(left + " records are left", () -> contents(address, COMPACTED).get(0).size() == left);
    }

    private static void groupsReadOn(String address, int from, int to) throws Exception {
        for (var protocol : List.of("classic", "consumer")) {
            try (var consumer = Records.consumer("bootstrap.servers", address, "group.id", "of-protocol-" + protocol,
                    "group.protocol", protocol, "max.poll.records", "" + (to - from))) {
                consumer.subscribe(List.of(READ_BY_GROUPS));
                Checks.equal(Records.offsets(Records.poll(consumer, to - from)), Client.range(from, to));
                consumer.commitSync(Map.of(new TopicPartition(READ_BY_GROUPS, 0), new OffsetAndMetadata(to)));
            }
        }
    }

    private void remember(String address) throws Exception {
        for (var topic : TOPICS) {
            served.put(topic, contents(address, topic));
        }
    }

    private void compareWithBefore(String address) throws Exception {
        for (var topic : TOPICS) {
            var before = served.get(topic);
            var now = contents(address, topic);
            Checks.equal(now.keySet(), before.keySet());
            for (var partition : before.keySet()) {
                sameLines(topic + "-" + partition, now.get(partition), before.get(partition));
            }
        }
    }

    /** Names the first difference. */
    static void sameLines(String what, List<?> found, List<?> expected) {
        for (int i = 0; i < Math.min(expected.size(), found.size()); i++) {
            Checks.equal(what + ": " + found.get(i), what + ": " + expected.get(i));
        }
        Checks.equal(what + " has " + found.size(), what + " has " + expected.size());
    }

    /** All that consumers see of the records of a topic, by partition. */
    private static Map<Integer, List<String>> contents(String address, String topic) {
        var contents = new TreeMap<Integer, List<String>>();
        try (var consumer = Records.consumer("bootstrap.servers", address)) {
            var partitions = Records.partitions(consumer, topic);
            partitions.forEach(partition -> contents.put(partition.partition(), new ArrayList<>()));
            consumer.assign(partitions);
            Records.pollUpTo(consumer.endOffsets(partitions), consumer, () -> consumer.poll(Duration.ofMillis(100))
                    .forEach(record -> contents.get(record.partition()).add(text(record))));
        }
        return contents;
    }

    private static String text(ConsumerRecord<byte[], byte[]> record) {
        var text = Records.text(record);
        return record.offset() + " of epoch " + record.leaderEpoch().orElse(-1) + ", " + record.timestampType() + " "
                + (text.length() < 10_000 ? text : text.substring(0, 100) + "... with hash " + text.hashCode());
    }

    static void replaceSegments(Path from, Path to) throws IOException {
        removeAll(to, "\\d{20}\\..*|leader-epoch-checkpoint");
        try (var files = Files.list(from)) {
            for (var file : files.toList()) {
                var name = file.getFileName().toString();
                if (name.matches("\\d{20}\\.(log|index|timeindex)|leader-epoch-checkpoint")) {
                    Files.copy(file, to.resolve(name));
                }
            }
        }
    }

    /** Kafka must look at the segments as after a crash: what it noted of them is of others. */
    static void forgetCheckpoints(Path data) throws IOException {
        removeAll(data, "\\.kafka_cleanshutdown|.*-checkpoint");
    }

    private static void removeAll(Path folder, String names) throws IOException {
        try (Stream<Path> files = Files.list(folder)) {
            for (var file : files.filter(it -> it.getFileName().toString().matches(names)).toList()) {
                Files.delete(file);
            }
        }
    }

    static void copy(Path from, Path to) throws IOException {
        try (var files = Files.walk(from)) {
            for (var file : files.toList()) {
                var copied = to.resolve(from.relativize(file));
                if (Files.isDirectory(file)) {
                    Files.createDirectories(copied);
                } else {
                    Files.copy(file, copied);
                }
            }
        }
    }
}
