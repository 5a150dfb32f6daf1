import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * A tiered partition on a broker of its own, with only its active segment on the disk. Its transactions overlap in pairs, of
 * which one aborts. The last pair begins in the store, and ends on the disk.
 */
final class TieredTopic implements AutoCloseable {
    static final Duration LIMIT = Duration.ofSeconds(120);
    static final String NAME = "tiered";
    private static final int PAIRS = 3;
    /** More than two segments. */
    private static final int RECORDS_OF_PAIR = 40;

    record Sent(long offset, long timestamp, String value, boolean commits) {}

    private final Path folder = Checks.folder();
    private final BrokerProcess broker;
    final String address;
    final List<Sent> sent = new ArrayList<>();

    TieredTopic() throws Exception {
        broker = BrokerProcess.corelog(folder, "127.0.0.1:0", "log.retention.check.interval.ms=100",
                "remote.copy.max.lag.ms=-1", "transaction.state.log.num.partitions=1");
        address = broker.address;
        var settings = Map.of("remote.storage.enable", "true", "segment.bytes", "16384", "local.retention.bytes", "1");
        Records.createTopics(address, new NewTopic(NAME, 1, (short) 1).configs(settings));
        fill();
        Checks.eventually("one segment is left on the disk", () -> localSegments().size() == 1);
        Checks.isTrue(sent.get(sent.size() - RECORDS_OF_PAIR + 1).offset() < localStart(), "the last pair begins on the disk");
        Checks.isTrue(sent.get(sent.size() - 2).offset() >= localStart(), "the last pair has no records on the disk");
    }

    private void fill() throws Exception {
        try (var committing = Records.transactional("committing", "bootstrap.servers", address);
                var aborting = Records.transactional("aborting", "bootstrap.servers", address)) {
            long timestamp = 0;
            for (int pair = 0; pair < PAIRS; pair++) {
                committing.beginTransaction();
                aborting.beginTransaction();
                for (int i = 0; i < RECORDS_OF_PAIR; i++) {
                    boolean commits = i % 2 == 0;
                    // Later than all records and markers so far, so that a search by time has one answer.
                    timestamp = Math.max(timestamp, System.currentTimeMillis()) + 1;
                    var value = "%-1000d".formatted(sent.size());
                    var record = new ProducerRecord<byte[], byte[]>(NAME, 0, timestamp, null, Records.bytes(value));
                    sent.add(new Sent((commits ? committing : aborting).send(record).get().offset(), timestamp, value, commits));
                }
                committing.commitTransaction();
                aborting.abortTransaction();
            }
        }
    }

    /** Java's consumer, from the start, from both sides of the local start, and from within an aborted transaction. */
    static void checkReads() throws Exception {
        try (var topic = new TieredTopic()) {
            for (long from : List.of(0L, topic.inStore().offset(), topic.localStart() - 1, topic.localStart())) {
                topic.readsFrom(from);
            }
        }
    }

    /** At both isolation levels. */
    void readsFrom(long from) throws Exception {
        for (var isolation : List.of("read_committed", "read_uncommitted")) {
            var expected = sent.stream()
                    .filter(it -> it.offset() >= from && (it.commits() || isolation.equals("read_uncommitted"))).toList();
            try (var consumer = Records.consumer("bootstrap.servers", address, "isolation.level", isolation,
                    "auto.offset.reset", "none", "fetch.max.wait.ms", "100")) {
                var partition = new TopicPartition(NAME, 0);
                consumer.assign(List.of(partition));
                consumer.seek(partition, from);
                var read = Records.poll(consumer, expected.size());
                Checks.eventually("the consumer is at the end", () -> {
                    consumer.poll(Duration.ofMillis(20)).forEach(read::add);
                    return consumer.position(partition) == end();
                });
                Checks.equal(Records.offsets(read), expected.stream().map(Sent::offset).toList());
                Checks.equal(Records.values(read), expected.stream().map(Sent::value).toList());
            }
        }
    }

    /** A record in the middle of the second aborted transaction. */
    Sent inStore() {
        return sent.get(RECORDS_OF_PAIR + RECORDS_OF_PAIR / 2 + 1);
    }

    Sent last() {
        return sent.get(sent.size() - 1);
    }

    /** Each transaction has a marker. */
    long end() {
        return sent.size() + 2L * PAIRS;
    }

    /** By the name of the segment's file. */
    long localStart() {
        return Long.parseLong(localSegments().get(0).replace(".log", ""));
    }

    private List<String> localSegments() {
        return Arrays.stream(folder.resolve("corelog/data/" + NAME + "-0").toFile().list()).filter(it -> it.endsWith(".log")).toList();
    }

    /** The end offsets of the objects in the broker's default store. */
    List<Long> objectEnds() throws IOException {
        try (var partitions = Files.find(folder.resolve("corelog/remote"), 3, (path, attributes) -> path.endsWith("0"))) {
            return partitions.flatMap(it -> Arrays.stream(it.toFile().list())).filter(it -> it.matches("\\d+(-\\d+){3}"))
                    .map(it -> Long.parseLong(it.split("-")[1])).sorted().toList();
        }
    }

    @Override
    public void close() throws IOException, InterruptedException {
        broker.close();
    }
}
