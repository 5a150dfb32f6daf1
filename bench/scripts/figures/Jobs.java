import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Everyday jobs of Kafka's Java client, each on a new topic.
 *
 * <p>Each line of standard input is a job: HOST:PORT, the broker's pid, the seconds of warm-up, the measured
 * seconds, and the job's name. A job prints a line of JSON once its topic is deleted. A record that fails
 * ends the process with status 1.
 */
public final class Jobs {
    private static final Duration POLL = Duration.ofMillis(200);
    private static final String[] BULK = {"batch.size=262144", "linger.ms=10"};
    private static final int BACKLOG_RECORDS = 2 << 20;
    private static final int FANOUT_CONSUMERS = 10;
    private static final int FANOUT_RATE = 5000;

    private final Random random = new Random(1);
    private final byte[] kibibyte = new byte[1024];
    private final String topic = "job-" + UUID.randomUUID();
    private final Admin admin;
    private final String brokers;
    private final ProcessHandle broker;
    private final double warmUpSeconds;
    private final double measuredSeconds;
    private final String job;
    private String result;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", words[0]))) {
                new Jobs(admin, words).run();
            }
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.err.println(error);
        Runtime.getRuntime().halt(1);
    }

    private Jobs(Admin admin, String[] words) {
        this.admin = admin;
        brokers = words[0];
        broker = ProcessHandle.of(Long.parseLong(words[1])).orElseThrow();
        warmUpSeconds = Double.parseDouble(words[2]);
        measuredSeconds = Double.parseDouble(words[3]);
        job = words[4];
        random.nextBytes(kibibyte);
    }

    private void run() throws Exception {
        switch (job) {
            case "bulk" -> {
                createTopic(16);
                atFullSpeed(false, List.of(kibibyte), BULK);
            }
            case "wide" -> {
                createTopic(3000);
                atFullSpeed(true, List.of(kibibyte), "buffer.memory=268435456");
            }
            case "compacted" -> {
                createTopic(4, "cleanup.policy=compact", "segment.bytes=33554432");
                atFullSpeed(true, List.of(Arrays.copyOf(kibibyte, 200)));
            }
            case "lz4", "zstd" -> {
                createTopic(16);
                atFullSpeed(true, Stream.generate(this::order).limit(20_000).toList(), "compression.type=" + job);
            }
            case "backlog" -> backlog();
            case "seeks" -> seeks();
            case "fanout" -> fanout();
            case "blocking" -> blocking();
            case "transactions" -> transactions();
            case "commits" -> commits();
            default -> throw new IllegalArgumentException("there is no job " + job);
        }
        admin.deleteTopics(List.of(topic)).all().get();
        System.out.println(result);
    }

    private void atFullSpeed(boolean isKeyed, List<byte[]> values, String... settings) throws Exception {
        try (var producer = producer(settings)) {
            measure(producer::flush, () -> {
                send(producer, isKeyed ? key() : null, values.get(random.nextInt(values.size())));
                return 1;
            });
        }
    }

    /** No record is read twice, because Corelog would cache it. */
    private void backlog() throws Exception {
        var partitions = createBacklog();
        try (var consumer = consumer()) {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Callable<Integer> poll = () -> consumer.poll(POLL).count();
            round(warmUpSeconds, BACKLOG_RECORDS / 4, () -> {}, poll);
            result = round(measuredSeconds, BACKLOG_RECORDS * 2 / 3, () -> {}, poll);
        }
    }

    private void seeks() throws Exception {
        var partitions = createBacklog();
        try (var consumer = consumer()) {
            var ends = consumer.endOffsets(partitions);
            measure(() -> {
                var partition = partitions.get(random.nextInt(partitions.size()));
                consumer.assign(List.of(partition));
                // A fetch at the log end would wait, and hold up the next seek.
                consumer.seek(partition, random.nextLong(ends.get(partition) * 9 / 10));
                return consumer.poll(Duration.ofSeconds(30)).isEmpty() ? 0 : 1;
            });
        }
    }

    private void fanout() throws Exception {
        var partitions = createTopic(16);
        var undelivered = new AtomicLong();
        var isOver = new AtomicBoolean();
        var threads = new ArrayList<Thread>();
        while (threads.size() < FANOUT_CONSUMERS) {
            threads.add(new Thread(() -> {
                try (var consumer = consumer("auto.offset.reset=earliest")) {
                    consumer.assign(partitions);
                    while (!isOver.get()) {
                        undelivered.addAndGet(-consumer.poll(POLL).count());
                    }
                }
            }));
        }
        threads.forEach(Thread::start);
        try (var producer = producer()) {
            var due = new AtomicLong(System.nanoTime());
            // A round ends when its records are delivered, so that the next inherits no backlog.
            Runnable awaitDeliveries = () -> {
                producer.flush();
                long began = System.nanoTime();
                while (undelivered.get() > 0) {
                    if (Duration.ofNanos(System.nanoTime() - began).toMinutes() > 0) {
                        throw new IllegalStateException(undelivered + " deliveries are missing after a minute");
                    }
                    LockSupport.parkNanos(1_000_000);
                }
                due.set(System.nanoTime());
            };
            measure(awaitDeliveries, () -> {
                int deliveries = 0;
                for (long now = System.nanoTime(); due.get() < now; due.addAndGet(1_000_000_000 / FANOUT_RATE)) {
                    send(producer, key(), kibibyte);
                    deliveries += FANOUT_CONSUMERS;
                }
                undelivered.addAndGet(deliveries);
                Thread.sleep(2);
                return deliveries;
            });
        }
        isOver.set(true);
        for (var thread : threads) {
            thread.join();
        }
    }

    private void blocking() throws Exception {
        createTopic(4);
        try (var producer = producer("linger.ms=0")) {
            measure(() -> {
                producer.send(new ProducerRecord<>(topic, key(), kibibyte)).get();
                return 1;
            });
        }
    }

    private void transactions() throws Exception {
        createTopic(4);
        try (var producer = producer("transactional.id=" + topic)) {
            producer.initTransactions();
            measure(() -> {
                producer.beginTransaction();
                IntStream.range(0, 10).forEach(it -> send(producer, key(), kibibyte));
                producer.commitTransaction();
                return 1;
            });
        }
    }

    private void commits() throws Exception {
        var partitions = createTopic(1);
        try (var consumer = consumer("group.id=" + topic, "enable.auto.commit=false")) {
            consumer.assign(partitions);
            measure(() -> {
                consumer.commitSync(Map.of(partitions.get(0), new OffsetAndMetadata(random.nextInt(1000))));
                return 1;
            });
        }
    }

    private void measure(Callable<Integer> step) throws Exception {
        measure(() -> {}, step);
    }

    /** A step returns how many operations it has done. */
    private void measure(Runnable finish, Callable<Integer> step) throws Exception {
        round(warmUpSeconds, Long.MAX_VALUE, finish, step);
        result = round(measuredSeconds, Long.MAX_VALUE, finish, step);
    }

    private String round(double seconds, long most, Runnable finish, Callable<Integer> step) throws Exception {
        long cpuBefore = brokerCpuNanos();
        long start = System.nanoTime();
        long count = 0;
        while (count == 0 || (count < most && System.nanoTime() - start < seconds * 1e9)) {
            count += step.call();
        }
        finish.run();
        double perSecond = count * 1e9 / (System.nanoTime() - start);
        double cpuMicros = (brokerCpuNanos() - cpuBefore) / 1e3 / count;
        String json = "{\"job\": \"%s\", \"per_s\": %f, \"broker_cpu_us_each\": %f}";
        return String.format(Locale.ROOT, json, job, perSecond, cpuMicros);
    }

    private long brokerCpuNanos() {
        return broker.info().totalCpuDuration().orElseThrow().toNanos();
    }

    /** Returns when every partition has a leader. */
    private List<TopicPartition> createTopic(int count, String... settings) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, count, (short) 1).configs(parse(settings)))).all().get();
        var partitions = IntStream.range(0, count).mapToObj(it -> new TopicPartition(topic, it)).toList();
        try (var consumer = consumer()) {
            consumer.endOffsets(partitions, Duration.ofMinutes(2));
        }
        return partitions;
    }

    private List<TopicPartition> createBacklog() throws Exception {
        var partitions = createTopic(16);
        try (var producer = producer(BULK)) {
            IntStream.range(0, BACKLOG_RECORDS).forEach(it -> send(producer, null, kibibyte));
        }
        return partitions;
    }

    private void send(KafkaProducer<byte[], byte[]> producer, byte[] key, byte[] value) {
        producer.send(new ProducerRecord<>(topic, key, value), (metadata, error) -> {
            if (error != null) {
                fail(error);
            }
        });
    }

    private byte[] key() {
        return Integer.toString(random.nextInt(200_000)).getBytes(StandardCharsets.UTF_8);
    }

    private byte[] order() {
        String json = """
            {"order":"%s","customer":%d,"status":"shipped","currency":"EUR","amount":%d,\
            "items":[{"sku":%d,"quantity":1}],"channel":"web"}""";
        var id = new UUID(random.nextLong(), random.nextLong());
        return json.formatted(id, random.nextInt(99_999), random.nextInt(999), random.nextInt(9999))
            .getBytes(StandardCharsets.UTF_8);
    }

    private KafkaProducer<byte[], byte[]> producer(String... settings) {
        return new KafkaProducer<>(clientConfig(settings), new ByteArraySerializer(), new ByteArraySerializer());
    }

    private KafkaConsumer<byte[], byte[]> consumer(String... settings) {
        return new KafkaConsumer<>(clientConfig(settings), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private Map<String, Object> clientConfig(String... settings) {
        var config = new HashMap<String, Object>(parse(settings));
        config.put("bootstrap.servers", brokers);
        return config;
    }

    private static Map<String, String> parse(String... settings) {
        var parsed = new HashMap<String, String>();
        Stream.of(settings).map(it -> it.split("=", 2)).forEach(it -> parsed.put(it[0], it[1]));
        return parsed;
    }
}
