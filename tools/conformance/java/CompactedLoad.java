import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * A {@link Load} of bench/scripts/self_care.py: transactions with default settings add, overwrite and delete a compacted topic's keys.
 *
 * <p>Each round is a transaction on all partitions, and some are aborted. Progress counts the rounds sent and the rounds read. At
 * the end it compares what a reader saw meanwhile, and what a new one sees, with the committed records.
 */
final class CompactedLoad extends Load {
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

    private final Map<Position, Update> committed = new HashMap<>();
    /** The records that compaction must keep. */
    private final Map<Key, Position> newest = new HashMap<>();
    private volatile long sent;
    private volatile long read;
    private volatile boolean sending = true;

    private CompactedLoad(String address) {
        super(address);
    }

    public static void main(String[] arguments) throws Exception {
        new CompactedLoad(arguments[0]).run();
    }

    private void run() throws Exception {
        var topic = new NewTopic(TOPIC, PARTITIONS.size(), (short) 3).configs(Map.of("cleanup.policy", "compact"));
        Records.createTopics(Checks.bootstrap, topic);
        var sender = start("sender", this::send);
        var reader = start("reader", () -> compare(readUntilEnded(sender)));
        reportUntilInputEnds(() -> new Progress(sent, read));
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

    private void send() throws InterruptedException, ExecutionException {
        try (var producer = transactional(TOPIC)) {
            for (; sending; sent++) {
                if (!commitsRound(producer)) {
                    abort(producer);
                }
            }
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

    /** Reads the topic from its start to where it ends once the sender has ended. */
    private Map<Position, Update> readUntilEnded(Thread sender) {
        var records = new HashMap<Position, Update>();
        var rounds = new HashMap<Integer, Long>();
        try (var consumer = consumer()) {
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
            pollToEnd(consumer, PARTITIONS, poll);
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
}
