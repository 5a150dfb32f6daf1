import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A load of bench/scripts/half_dead.py and self_care.py: twelve exactly-once copiers with default settings, in four groups.
 *
 * <p>Each round adds its number to every input partition. A reader of the output demands each number once and in order. Any
 * error that an abort does not cure ends the program with 1. For each line of standard input it prints the rounds sent, the
 * rounds copied, and the aborts. At the end of that input it finishes the copy, and reads all topics again.
 */
final class Copiers {
    private static final int GROUPS = 4;
    /** Of each topic. Each group has as many members. */
    private static final int PARTITIONS = 3;
    private static final Duration ROUND = Duration.ofMillis(500);
    /** Makes a record larger than an Ethernet packet. */
    private static final String PADDING = " ".repeat(2_000);

    private final String address;
    private final AtomicLong aborts = new AtomicLong();
    /** By copier, the rounds up to its last commit. A rebalance would hide a stuck copier from the reader. */
    private final AtomicLongArray committed = new AtomicLongArray(GROUPS * PARTITIONS);
    private volatile long sent;
    private volatile long copied;
    private volatile boolean sending = true;
    private volatile boolean copying = true;

    private Copiers(String address) {
        this.address = address;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        new Copiers(arguments[0]).run();
    }

    private static synchronized void fail(Throwable error) {
        error.printStackTrace();
        System.out.println("fatal in " + Thread.currentThread().getName() + ": " + error + ", caused by " + error.getCause());
        Runtime.getRuntime().halt(1);
    }

    private void run() throws Exception {
        try (var admin = Admin.create(config(Map.of()))) {
            for (var kind : List.of("input", "output")) {
                var topics = IntStream.range(0, GROUPS).mapToObj(it -> new NewTopic(kind + it, PARTITIONS, (short) 3));
                admin.createTopics(topics.toList()).all().get();
            }
        }
        var sender = start("sender", this::send);
        var threads = new ArrayList<>(List.of(start("reader", this::follow)));
        IntStream.range(0, GROUPS * PARTITIONS).forEach(it -> threads.add(start("copier" + it, () -> copy(it))));
        for (int read; (read = System.in.read()) >= 0; ) {
            if (read == '\n') {
                long byAll = IntStream.range(0, committed.length()).mapToLong(committed::get).reduce(copied, Math::min);
                System.out.println(sent + " " + byAll + " " + aborts);
            }
        }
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

    private void send() {
        try (var producer = producer(Map.of())) {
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
        } catch (InterruptedException error) {
            fail(error);
        }
    }

    private void copy(int number) {
        int group = number % GROUPS;
        try (var consumer = consumer(Map.of("group.id", "copiers" + group));
                var producer = producer(Map.of("transactional.id", "copier" + number))) {
            retryTimeouts(producer::initTransactions);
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
                    // After a fatal error, this throws.
                    retryTimeouts(producer::abortTransaction);
                    aborts.incrementAndGet();
                    records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
                }
            }
        }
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

    private void follow() {
        try (var consumer = consumer(Map.of())) {
            consumer.assign(partitions("output"));
            for (var counts = new HashMap<TopicPartition, Long>(); copying; ) {
                copied = verifyNext(consumer, counts);
            }
        }
    }

    private void readAgain(String kind) {
        try (var consumer = consumer(Map.of());
                var uncommitted = consumer(Map.of("isolation.level", "read_uncommitted"))) {
            consumer.assign(partitions(kind));
            var counts = new HashMap<TopicPartition, Long>();
            // A transaction that stays open keeps the consumer from these.
            uncommitted.endOffsets(partitions(kind)).forEach((partition, end) -> {
                while (consumer.position(partition) < end) {
                    verifyNext(consumer, counts);
                }
                if (counts.getOrDefault(partition, 0L) != sent) {
                    throw new AssertionError(partition + " has " + counts.get(partition) + " of " + sent + " records");
                }
            });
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

    private KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(config(settings), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(Map<String, Object> settings) {
        var config = config(Map.of("isolation.level", "read_committed", "enable.auto.commit", false, "auto.offset.reset", "earliest"));
        config.putAll(settings);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private Map<String, Object> config(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", address);
        return config;
    }

    private static Thread start(String name, Runnable work) {
        var thread = new Thread(work, name);
        thread.start();
        return thread;
    }
}
