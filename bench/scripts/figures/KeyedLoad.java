import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.LongSerializer;

/**
 * Sends records with random keys through Kafka's Java client, with its default settings.
 *
 * <p>Each line of standard input is a load on a new topic, so that one warm JVM can load many brokers:
 *
 * <pre>
 * brokers=127.0.0.1:9092 partitions=100 replicas=1 record-bytes=1000 rate=2000 warm-up=3 seconds=10 max-bytes=1000000000
 * </pre>
 *
 * <p>Words such as {@code topic.durability=written} configure the topic. At a fixed rate a consumer group
 * reads along, and latency counts from when a record was due. A rate of 0 is full speed, without a
 * consumer. A load ends early after {@code max-bytes}.
 *
 * <p>A load prints three lines of JSON: when its measured time begins, when it ends, and the result once
 * the topic is deleted. A record that fails or does not arrive ends the process with status 1.
 */
public final class KeyedLoad {
    private static final long SECOND = 1_000_000_000;
    /** Waking up for every record would take much of the client's core. */
    private static final long SHORTEST_SLEEP_NANOS = 250_000;

    private final Map<String, String> words = new HashMap<>();
    private final Map<String, String> topicConfig = new HashMap<>();
    private final String topic = "keyed-" + System.nanoTime();
    private final int recordBytes;
    private final long rate;

    private final AtomicLong acknowledged = new AtomicLong();
    private final AtomicReference<Exception> failure = new AtomicReference<>();
    private final CountDownLatch isAssigned = new CountDownLatch(1);
    private volatile boolean isStopped;
    private volatile long measuredFrom = Long.MAX_VALUE;
    /** How many records the consumer must get; known once the producer has ended. */
    private volatile long expected = Long.MAX_VALUE;

    public static void main(String[] arguments) {
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = input.readLine()) != null; ) {
                System.out.println(new KeyedLoad(line).run());
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.err.println(error);
            System.exit(1);
        }
    }

    private KeyedLoad(String line) {
        for (String word : line.trim().split(" +")) {
            String[] pair = word.split("=", 2);
            if (pair[0].startsWith("topic.")) {
                topicConfig.put(pair[0].substring("topic.".length()), pair[1]);
            } else {
                words.put(pair[0], pair[1]);
            }
        }
        recordBytes = (int) number("record-bytes");
        rate = (long) number("rate");
    }

    private double number(String name) {
        return Double.parseDouble(words.get(name));
    }

    private Map<String, Object> clientConfig() {
        return new HashMap<>(Map.of("bootstrap.servers", words.get("brokers")));
    }

    private String run() throws Exception {
        try (var admin = Admin.create(clientConfig())) {
            var created = new NewTopic(topic, (int) number("partitions"), (short) number("replicas"));
            admin.createTopics(List.of(created.configs(topicConfig))).all().get();
            String result = measure();
            admin.deleteTopics(List.of(topic)).all().get();
            return result;
        }
    }

    private String measure() throws Exception {
        Future<long[]> latencies = rate > 0 ? inThread(this::consume) : null;
        if (rate > 0 && !isAssigned.await(60, TimeUnit.SECONDS)) {
            throw new IllegalStateException("the consumer got no partitions within a minute");
        }
        String result;
        try (var producer = new KafkaProducer<>(clientConfig(), new LongSerializer(), new ByteArraySerializer())) {
            // The clock starts when every partition has a leader that takes records.
            int partitions = (int) number("partitions");
            for (int partition = 0; partition < partitions; partition++) {
                producer.send(new ProducerRecord<>(topic, partition, 0L, value(Long.MIN_VALUE)), this::count);
            }
            producer.flush();

            long start = System.nanoTime();
            measuredFrom = start + (long) (number("warm-up") * SECOND);
            Future<Long> sent = inThread(() -> produce(producer, start));
            result = watch(sent);
            isStopped = true;
            expected = partitions + sent.get();
        }
        if (failure.get() != null) {
            throw failure.get();
        }
        return "{" + result + (rate > 0 ? percentiles(latencies) : "") + "}";
    }

    /** Counts the acknowledgements of the measured time, while the load goes on without a break. */
    private String watch(Future<Long> sent) throws Exception {
        sleepUntil(measuredFrom, sent);
        if (sent.isDone()) {
            throw new IllegalStateException("the warm-up reached max-bytes with " + sent.get() + " records");
        }
        long began = System.nanoTime();
        long before = acknowledged.get();
        System.out.println("{\"event\": \"began\"}");
        sleepUntil(began + (long) (number("seconds") * SECOND), sent);
        double seconds = (double) (System.nanoTime() - began) / SECOND;
        long records = acknowledged.get() - before;
        System.out.println("{\"event\": \"ended\"}");
        return "\"seconds\": " + seconds + ", \"records\": " + records;
    }

    private long produce(KafkaProducer<Long, byte[]> producer, long start) {
        var keys = new Random(1);
        Callback count = this::count;
        // send() copies the value.
        byte[] value = value(0);
        long most = (long) number("max-bytes") / recordBytes;
        long sent = 0;
        for (; !isStopped && sent < most; sent++) {
            if (rate > 0) {
                long due = start + sent * SECOND / rate;
                for (long early; (early = due - System.nanoTime()) > 0; ) {
                    LockSupport.parkNanos(Math.max(early, SHORTEST_SLEEP_NANOS));
                }
                ByteBuffer.wrap(value).putLong(due);
            }
            producer.send(new ProducerRecord<>(topic, keys.nextLong(), value), count);
        }
        return sent;
    }

    private void count(Object metadata, Exception error) {
        if (error == null) {
            acknowledged.incrementAndGet();
        } else {
            failure.compareAndSet(null, error);
        }
    }

    /** Random bytes behind the time at which the record is due. */
    private byte[] value(long due) {
        byte[] value = new byte[recordBytes];
        new Random(2).nextBytes(value);
        ByteBuffer.wrap(value).putLong(due);
        return value;
    }

    /** Returns the latencies of the records that were due after the warm-up, in nanoseconds. */
    private long[] consume() {
        var config = clientConfig();
        config.put("group.id", topic);
        config.put("auto.offset.reset", "earliest");
        long[] latencies = new long[(int) (rate * (number("seconds") + 1)) + 1];
        int measured = 0;
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(20));
            }
            isAssigned.countDown();
            for (long arrived = 0; arrived < expected; ) {
                var records = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime();
                arrived += records.count();
                for (var record : records) {
                    long due = ByteBuffer.wrap(record.value()).getLong();
                    if (due >= measuredFrom && measured < latencies.length) {
                        latencies[measured++] = now - due;
                    }
                }
            }
        }
        return Arrays.copyOf(latencies, measured);
    }

    private static String percentiles(Future<long[]> consumed) throws Exception {
        long[] latencies = consumed.get(60, TimeUnit.SECONDS);
        if (latencies.length == 0) {
            throw new IllegalStateException("the producer never got past the records of the warm-up");
        }
        Arrays.sort(latencies);
        return ", \"p50_ms\": " + milliseconds(latencies, 0.5)
                + ", \"p99_ms\": " + milliseconds(latencies, 0.99)
                + ", \"p999_ms\": " + milliseconds(latencies, 0.999);
    }

    private static double milliseconds(long[] sorted, double quantile) {
        return sorted[(int) (sorted.length * quantile)] / 1e6;
    }

    private static void sleepUntil(long deadline, Future<?> unlessDone) {
        for (long left; (left = deadline - System.nanoTime()) > 0 && !unlessDone.isDone(); ) {
            LockSupport.parkNanos(Math.min(left, SECOND / 20));
        }
    }

    private static <T> Future<T> inThread(Callable<T> work) {
        var task = new FutureTask<>(work);
        new Thread(task).start();
        return task;
    }
}
