import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A load of bench/scripts/self_care.py: transactions with default settings add, overwrite and delete the keys of a compacted topic.
 *
 * <p>Each round is a transaction on all partitions, and some are aborted. For each line of standard input it prints the rounds
 * sent, the rounds read, and the aborts. At the end of that input it compares what a reader saw meanwhile, and what a new one
 * sees, with the committed records. A difference, or an error that an abort does not cure, ends the program with 1.
 */
final class CompactedLoad {
    private static final String TOPIC = "compacted";
    private static final List<TopicPartition> PARTITIONS = IntStream.range(0, 4).mapToObj(it -> new TopicPartition(TOPIC, it)).toList();
    private static final Duration ROUND = Duration.ofMillis(500);
    private static final int ROUNDS_PER_ABORT = 5;
    private static final int ROUNDS_PER_TOMBSTONE = 3;
    private static final int OVERWRITTEN_KEYS = 16;
    private static final int OVERWRITES_PER_ROUND = 4;
    /** Begins the key that a round adds. */
    private static final String ADDED = "added in ";

    private record Position(int partition, long offset) {}

    /** A tombstone's value is null. */
    private record Update(String key, String value) {}

    private record Key(int partition, String name) {}

    private final String address;
    private final Map<Position, Update> committed = new HashMap<>();
    /** The records that compaction must keep. */
    private final Map<Key, Position> newest = new HashMap<>();
    private volatile long sent;
    private volatile long read;
    private volatile long aborts;
    private volatile boolean sending = true;

    private CompactedLoad(String address) {
        this.address = address;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        new CompactedLoad(arguments[0]).run();
    }

    private static synchronized void fail(Throwable error) {
        error.printStackTrace();
        System.out.println("fatal in " + Thread.currentThread().getName() + ": " + error + ", caused by " + error.getCause());
        Runtime.getRuntime().halt(1);
    }

    private void run() throws Exception {
        try (var admin = Admin.create(config(Map.of()))) {
            var topic = new NewTopic(TOPIC, PARTITIONS.size(), (short) 3).configs(Map.of("cleanup.policy", "compact"));
            admin.createTopics(List.of(topic)).all().get();
        }
        var sender = new Thread(this::send, "sender");
        sender.start();
        var reader = new Thread(() -> compare(readUntilEnded(sender)), "reader");
        reader.start();
        for (int next; (next = System.in.read()) >= 0; ) {
            if (next == '\n') {
                System.out.println(sent + " " + read + " " + aborts);
            }
        }
        sending = false;
        reader.join();
        var kept = readUntilEnded(sender);
        compare(kept);
        if (kept.size() == committed.size()) {
            throw new AssertionError("nothing was compacted");
        }
        System.out.println("compaction kept " + kept.size() + " of " + committed.size() + " committed records, with the newest of all "
                + newest.size() + " keys, and nothing of " + aborts + " aborted transactions");
    }

    private void send() {
        var config = config(Map.of("transactional.id", TOPIC));
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            retryTimeouts(producer::initTransactions);
            for (; sending; sent++) {
                if (!commitsRound(producer)) {
                    // After a fatal error, this throws.
                    retryTimeouts(producer::abortTransaction);
                    aborts++;
                }
            }
        } catch (InterruptedException | ExecutionException error) {
            fail(error);
        }
    }

    private boolean commitsRound(KafkaProducer<String, String> producer) throws InterruptedException, ExecutionException {
        record Sent(Update update, Future<RecordMetadata> acknowledgement) {}
        var records = new ArrayList<Sent>();
        try {
            producer.beginTransaction();
            for (var partition : PARTITIONS) {
                for (var it : updates(sent)) {
                    records.add(new Sent(it, producer.send(new ProducerRecord<>(TOPIC, partition.partition(), it.key, it.value))));
                }
            }
            // So that a fault finds most transactions open, and an abort has records to hide.
            Thread.sleep(ROUND.toMillis());
            if (sent % ROUNDS_PER_ABORT == 0) {
                return false;
            }
            retryTimeouts(producer::commitTransaction);
        } catch (KafkaException error) {
            error.printStackTrace();
            return false;
        }
        for (var it : records) {
            var written = it.acknowledgement.get();
            var position = new Position(written.partition(), written.offset());
            if (committed.put(position, it.update) != null) {
                throw new AssertionError("two records were committed at " + position);
            }
            newest.put(new Key(position.partition, it.update.key), position);
        }
        return true;
    }

    private static List<Update> updates(long round) {
        var value = ("round " + round + ", ").repeat(50);
        var updates = new ArrayList<>(List.of(new Update(ADDED + round, value)));
        for (int it = 0; it < OVERWRITES_PER_ROUND; it++) {
            updates.add(new Update("overwritten " + (round * OVERWRITES_PER_ROUND + it) % OVERWRITTEN_KEYS, value));
        }
        if (round % ROUNDS_PER_TOMBSTONE == 0) {
            updates.add(new Update(ADDED + round / ROUNDS_PER_TOMBSTONE, null));
        }
        return updates;
    }

    /** After a timeout, a producer allows only the same call. */
    private static void retryTimeouts(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException error) {
                error.printStackTrace();
            }
        }
    }

    /** Reads the topic from its start to where it ends once the sender has ended. */
    private Map<Position, Update> readUntilEnded(Thread sender) {
        var records = new HashMap<Position, Update>();
        var rounds = new HashMap<Integer, Long>();
        try (var consumer = consumer("read_committed");
                var uncommitted = consumer("read_uncommitted")) {
            consumer.assign(PARTITIONS);
            Runnable poll = () -> consumer.poll(ROUND).forEach(it -> {
                if (records.put(new Position(it.partition(), it.offset()), new Update(it.key(), it.value())) != null) {
                    throw new AssertionError("read twice: " + it);
                }
                if (it.key().startsWith(ADDED)) {
                    rounds.merge(it.partition(), Long.parseLong(it.key().substring(ADDED.length())) + 1, Math::max);
                }
            });
            while (sender.isAlive()) {
                poll.run();
                read = PARTITIONS.stream().mapToLong(it -> rounds.getOrDefault(it.partition(), 0L)).min().orElseThrow();
            }
            // A transaction that stays open keeps the consumer from these.
            uncommitted.endOffsets(PARTITIONS).forEach((partition, end) -> {
                while (consumer.position(partition) < end) {
                    poll.run();
                }
            });
        }
        return records;
    }

    private void compare(Map<Position, Update> records) {
        records.forEach((position, update) -> {
            if (!update.equals(committed.get(position))) {
                throw new AssertionError(position + " has " + update + " in the place of " + committed.get(position));
            }
        });
        newest.forEach((key, position) -> {
            if (!records.containsKey(position)) {
                throw new AssertionError("the newest record of " + key + " is missing at " + position);
            }
        });
    }

    private KafkaConsumer<String, String> consumer(String isolationLevel) {
        var config = config(Map.of("isolation.level", isolationLevel, "auto.offset.reset", "earliest"));
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private Map<String, Object> config(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", address);
        return config;
    }
}
