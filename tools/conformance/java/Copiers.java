import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * A {@link Load} of bench/scripts/half_dead.py and self_care.py: twelve exactly-once copiers with default settings, in four groups.
 *
 * <p>Each round adds its number to every input partition. A reader of the output demands each number once and in order. Progress
 * counts the rounds sent and the rounds copied. At the end it finishes the copy, and reads all topics again.
 */
final class Copiers extends Load {
    private static final int GROUPS = 4;
    /** Of each topic. Each group has as many members. */
    private static final int PARTITIONS = 3;
    private static final Duration ROUND = Duration.ofMillis(500);
    /** Makes a record larger than an Ethernet packet. */
    private static final String PADDING = " ".repeat(2_000);

    /** By copier, the rounds up to its last commit. A rebalance would hide a stuck copier from the reader. */
    private final AtomicLongArray committed = new AtomicLongArray(GROUPS * PARTITIONS);
    private volatile long sent;
    private volatile long copied;
    private volatile boolean sending = true;
    private volatile boolean copying = true;

    private Copiers(String address) {
        super(address);
    }

    public static void main(String[] arguments) throws Exception {
        new Copiers(arguments[0]).run();
    }

    private void run() throws Exception {
        for (var kind : List.of("input", "output")) {
            var topics = IntStream.range(0, GROUPS).mapToObj(it -> new NewTopic(kind + it, PARTITIONS, (short) 3));
            Records.createTopics(Checks.bootstrap, topics.toArray(NewTopic[]::new));
        }
        var sender = start("sender", this::send);
        var threads = new ArrayList<>(List.of(start("reader", this::follow)));
        IntStream.range(0, GROUPS * PARTITIONS).forEach(it -> threads.add(start("copier" + it, () -> copy(it))));
        reportUntilInputEnds(() -> {
            long byAll = IntStream.range(0, committed.length()).mapToLong(committed::get).reduce(copied, Math::min);
            return new Progress(sent, byAll);
        });
        sending = false;
        sender.join();
        while (copied < sent) {
            Thread.sleep(ROUND.toMillis());
        }
        copying = false;
        for (var thread : threads) {
            thread.join();
        }
        readAgain("input");
        readAgain("output");
        System.out.println(sent * GROUPS * PARTITIONS + " records were copied exactly once, with " + aborts + " aborts");
    }

    private void send() throws InterruptedException {
        try (var producer = producer()) {
            for (; sending; sent++) {
                for (var it : partitions("input")) {
                    producer.send(new ProducerRecord<>(it.topic(), it.partition(), null, sent + PADDING), (written, error) -> {
                        if (error != null) {
                            fail(error);
                        }
                    });
                }
                Thread.sleep(ROUND.toMillis());
            }
        }
    }

    private void copy(int number) {
        int group = number % GROUPS;
        try (var consumer = consumer("group.id", "copiers" + group);
                var producer = transactional("copier" + number)) {
            consumer.subscribe(List.of("input" + group));
            while (copying) {
                var records = consumer.poll(ROUND);
                if (records.isEmpty()) {
                    continue;
                }
                try {
                    producer.beginTransaction();
                    records.forEach(it -> producer.send(new ProducerRecord<>("output" + group, it.partition(), null, it.value())));
                    retryTimeouts(() -> producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata()));
                    // So that a fault finds most transactions open.
                    LockSupport.parkNanos(ROUND.toNanos());
                    retryTimeouts(producer::commitTransaction);
                    records.forEach(it -> committed.set(number, Long.parseLong(it.value().strip()) + 1));
                } catch (KafkaException error) {
                    error.printStackTrace();
                    abort(producer);
                    records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
                }
            }
        }
    }

    private void follow() {
        try (var consumer = consumer()) {
            consumer.assign(partitions("output"));
            for (var counts = new HashMap<TopicPartition, Long>(); copying; ) {
                copied = verifyNext(consumer, counts);
            }
        }
    }

    private void readAgain(String kind) {
        var counts = new HashMap<TopicPartition, Long>();
        try (var consumer = consumer()) {
            consumer.assign(partitions(kind));
            pollToEnd(consumer, partitions(kind), () -> verifyNext(consumer, counts));
        }
        for (var partition : partitions(kind)) {
            if (counts.getOrDefault(partition, 0L) != sent) {
                throw new AssertionError(partition + " has " + counts.get(partition) + " of " + sent + " records");
            }
        }
    }

    /** Polls once, and returns how many rounds are complete. */
    private static long verifyNext(KafkaConsumer<String, String> consumer, Map<TopicPartition, Long> counts) {
        for (var record : consumer.poll(ROUND)) {
            var partition = new TopicPartition(record.topic(), record.partition());
            long expected = counts.merge(partition, 1L, Long::sum) - 1;
            if (!record.value().equals(expected + PADDING)) {
                throw new AssertionError(partition + " has " + record.value().strip() + " in the place of " + expected);
            }
        }
        return consumer.assignment().stream().mapToLong(it -> counts.getOrDefault(it, 0L)).min().orElseThrow();
    }

    private static List<TopicPartition> partitions(String kind) {
        return IntStream.range(0, GROUPS * PARTITIONS).mapToObj(it -> new TopicPartition(kind + it % GROUPS, it / GROUPS)).toList();
    }
}
