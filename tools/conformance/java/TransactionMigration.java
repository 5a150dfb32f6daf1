import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * A partition with committed, aborted and open transactions moves from Kafka to Corelog, and back.
 *
 * <p>Corelog aborts what is open in a folder that it takes over, because no coordinator of its own knows it. So it is
 * compared with what Kafka serves from the same folder once the producers of those transactions have been fenced. Each
 * check begins where the one before ended.
 */
final class TransactionMigration {
    private static final TopicPartition HERE = new TopicPartition("transactions", 0);
    private static final List<String> IDS = List.of("one", "two", "three");
    private static final Duration LIMIT = Duration.ofMinutes(4);
    private static final String[] SMALL = {"transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"};

    private final Path folder = Checks.folder();
    private final Path kafkas = folder.resolve("kafka/data");
    private final Path corelogs = folder.resolve("corelog");
    private final Random random = new Random(28);
    /** What readers must get, as the writers know it. */
    private final List<Long> committed = new ArrayList<>();
    private final List<Long> written = new ArrayList<>();
    private final Map<String, Long> groupOffsets = new TreeMap<>();
    /** What the last broker served before it was stopped. */
    private Map<String, Object> served;
    /** How many of the checks have come to their end. */
    private volatile int passed;

    TransactionMigration() throws IOException {}

    void run() throws Exception {
        Checks.check("transactions-that-kafka-writes", LIMIT, () -> inTurn(0, this::kafkaWrites));
        Checks.check("transactions-of-kafka-read-the-same-in-corelog", LIMIT, () -> inTurn(1, this::corelogGoesOn));
        Checks.check("transactions-of-corelog-read-the-same-in-kafka", LIMIT, () -> inTurn(2, this::kafkaGoesOn));
    }

    private void inTurn(int turn, Checks.Body body) throws Exception {
        if (passed != turn) {
            throw new Checks.Skip("needs the check before it");
        }
        body.run();
        passed++;
    }

    private void kafkaWrites() throws Exception {
        List<Writer> writers;
        try (var kafka = BrokerProcess.kafka(folder, SMALL)) {
            var topic = new NewTopic(HERE.topic(), 1, (short) 1).configs(Map.of("segment.bytes", "1048576"));
            Records.createTopics(kafka.address, topic);
            writers = write(kafka);
            // Two stay open, with one behind them that is committed and one that is aborted.
            writers.get(0).send();
            writers.get(1).send();
            for (boolean commit : List.of(true, false)) {
                writers.get(2).send();
                writers.get(2).end(commit);
            }
            writers.get(0).sendOffset();
        }
        writers.forEach(Writer::abandon);
        Migration.copy(kafkas, corelogs.resolve("import"));
        try (var kafka = BrokerProcess.kafka(folder);
                var admin = Admin.create(Records.config("bootstrap.servers", kafka.address))) {
            Checks.isTrue(end(kafka, "read_committed") < end(kafka, "read_uncommitted"), "no transaction is open");
            admin.fenceProducers(IDS).all().get();
            served = serves(kafka);
        }
    }

    private void corelogGoesOn() throws Exception {
        try (var corelog = BrokerProcess.corelog(folder, "127.0.0.1:0", SMALL)) {
            compareWithBefore(corelog);
        }
        // Now from what it has noted of the folder, and with producers that may get the ids of Kafka's.
        try (var corelog = BrokerProcess.corelog(folder, "127.0.0.1:0", SMALL)) {
            compareWithBefore(corelog);
            for (var writer : write(corelog)) {
                writer.send();
                writer.end(false);
                writer.abandon();
            }
            served = serves(corelog);
        }
    }

    private void kafkaGoesOn() throws Exception {
        for (var partition : List.of(HERE.toString(), "__consumer_offsets-0")) {
            Migration.replaceSegments(corelogs.resolve("data").resolve(partition), kafkas.resolve(partition));
        }
        Migration.forgetCheckpoints(kafkas);
        try (var kafka = BrokerProcess.kafka(folder)) {
            compareWithBefore(kafka);
        }
        // Kafka has built its lists of aborted transactions from the segments alone.
        var ours = abortedLists(corelogs.resolve("data"));
        Checks.isTrue(ours.size() > 20, "only " + ours.size() + " aborted transactions");
        Migration.sameLines("aborted transactions", ours, abortedLists(kafkas));
    }

    private static List<String> abortedLists(Path data) throws Exception {
        var lines = new ArrayList<String>();
        var file = "";
        for (var line : TransactionTools.dump(data.resolve(HERE.toString()), ".txnindex").split("\n")) {
            if (line.startsWith("Dumping")) {
                file = line.substring(line.lastIndexOf('/') + 1);
            } else {
                lines.add(file + ": " + line);
            }
        }
        return lines;
    }

    /** Transactions that overlap each other and the ends of segments, with plain records between them. */
    private List<Writer> write(BrokerProcess broker) throws Exception {
        var writers = IDS.stream().map(id -> new Writer(broker, id)).toList();
        try (var plain = Records.producer("bootstrap.servers", broker.address)) {
            for (int step = 0; step < 240; step++) {
                var writer = writers.get(random.nextInt(writers.size()));
                switch (random.nextInt(8)) {
                    case 0 -> committed.add(send(plain));
                    case 1 -> writer.sendOffset();
                    case 2 -> writer.end(true);
                    case 3 -> writer.end(false);
                    default -> writer.send();
                }
            }
        }
        return writers;
    }

    /** Gives the offset of the record. Some forty fill a segment. */
    private long send(Producer<byte[], byte[]> producer) throws Exception {
        var value = new byte[random.nextInt(50_000)];
        random.nextBytes(value);
        long offset = producer.send(new ProducerRecord<>(HERE.topic(), 0, null, value)).get().offset();
        written.add(offset);
        return offset;
    }

    /** A transactional producer, which commits offsets for a group of its own name. */
    private final class Writer {
        private final String id;
        private final Producer<byte[], byte[]> producer;
        private final ConsumerGroupMetadata group;
        private final List<Long> records = new ArrayList<>();
        private Long offset;
        private boolean open;

        Writer(BrokerProcess broker, String id) {
            this.id = id;
            // No time-out may end what is to stay open.
            producer = Records.transactional(id, "bootstrap.servers", broker.address,
                    "transaction.timeout.ms", "600000", "linger.ms", "0");
            try (var consumer = Records.consumer("bootstrap.servers", broker.address, "group.id", id)) {
                group = consumer.groupMetadata();
            }
        }

        private void begin() {
            if (!open) {
                producer.beginTransaction();
                open = true;
            }
        }

        void send() throws Exception {
            begin();
            records.add(TransactionMigration.this.send(producer));
        }

        void sendOffset() {
            begin();
            offset = (long) written.size();
            producer.sendOffsetsToTransaction(Map.of(HERE, new OffsetAndMetadata(offset)), group);
        }

        void end(boolean commit) {
            if (open && commit) {
                producer.commitTransaction();
                committed.addAll(records);
                if (offset != null) {
                    groupOffsets.put(id, offset);
                }
            } else if (open) {
                producer.abortTransaction();
            }
            records.clear();
            offset = null;
            open = false;
        }

        void abandon() {
            producer.close(Duration.ZERO);
        }
    }

    private static long end(BrokerProcess broker, String isolation) {
        try (var consumer = Records.consumer("bootstrap.servers", broker.address, "isolation.level", isolation)) {
            return consumer.endOffsets(List.of(HERE)).get(HERE);
        }
    }

    /** All that consumers see at both levels, which must be what the writers know. */
    private Map<String, Object> serves(BrokerProcess broker) throws Exception {
        Checks.eventually("all transactions have ended", () -> end(broker, "read_committed") == end(broker, "read_uncommitted"));
        long end = end(broker, "read_committed");
        var seen = new TreeMap<String, Object>(Map.of("the end", end));
        for (var level : Map.of("read_committed", committed, "read_uncommitted", written).entrySet()) {
            // Each fetch has a list of aborted transactions of its own: many small ones, and few large ones.
            for (var bytes : List.of("30000", "3000000")) {
                try (var consumer = Records.consumer("bootstrap.servers", broker.address, "isolation.level", level.getKey(),
                        "max.partition.fetch.bytes", bytes, "fetch.max.wait.ms", "10")) {
                    consumer.assign(List.of(HERE));
                    for (long start : List.of(0L, end / 3, 2 * end / 3)) {
                        consumer.seek(HERE, start);
                        var offsets = new ArrayList<Long>();
                        var texts = new ArrayList<String>();
                        while (consumer.position(HERE) < end) {
                            for (var record : consumer.poll(Duration.ofMillis(20))) {
                                offsets.add(record.offset());
                                texts.add(record.offset() + " of epoch " + record.leaderEpoch() + ": " + Records.text(record).hashCode());
                            }
                        }
                        var what = level.getKey() + " from " + start + " by " + bytes + " bytes";
                        Migration.sameLines(what, offsets, level.getValue().stream().filter(it -> it >= start).sorted().toList());
                        seen.put(what, texts);
                    }
                }
            }
        }
        for (var group : groupOffsets.entrySet()) {
            // A consumer waits for offsets that are pending.
            try (var consumer = Records.consumer("bootstrap.servers", broker.address, "group.id", group.getKey())) {
                Checks.equal(consumer.committed(Set.of(HERE)).get(HERE).offset(), group.getValue());
            }
        }
        return seen;
    }

    private void compareWithBefore(BrokerProcess broker) throws Exception {
        var now = serves(broker);
        Checks.equal(now.get("the end"), served.get("the end"));
        served.forEach((what, before) -> Checks.isTrue(before.equals(now.get(what)), what + " differs"));
    }
}
