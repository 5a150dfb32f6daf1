import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The loads of share_groups.py. Takes the broker's address and process id, the seconds of a load, the number of rounds,
 * and whether fetches are small. Prints a line for each figure of each round: its name, a tab and its value.
 */
final class ShareLoad {
    private static final int RECORD_BYTES = 100;
    private static final Duration POLL = Duration.ofMillis(100);
    private static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();

    /** A topic of one partition, with the settings of its producer and its share consumers. */
    private record Backlog(String topic, int records, Map<String, ?> producer, Map<String, ?> consumer) {}

    private final String address;
    private final ProcessHandle broker;
    private final long nanos;
    private final Admin admin;
    private int groups;

    private ShareLoad(String address, long pid, double seconds) {
        this.address = address;
        broker = ProcessHandle.of(pid).orElseThrow();
        nanos = (long) (seconds * 1e9);
        admin = Admin.create(config(Map.of()));
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        double seconds = Double.parseDouble(arguments[2]);
        var load = new ShareLoad(arguments[0], Long.parseLong(arguments[1]), seconds);
        boolean smallFetches = Boolean.parseBoolean(arguments[4]);
        var singles = new Backlog("singles", (int) (10_000 * seconds),
                Map.of("batch.size", 0, "enable.idempotence", false, "max.in.flight.requests.per.connection", 100),
                Map.of("max.poll.records", 1, "share.acquire.mode", "record_limit",
                        "fetch.max.bytes", smallFetches ? 1024 : ConsumerConfig.DEFAULT_FETCH_MAX_BYTES));
        var batches = new Backlog("batches", (int) (500_000 * seconds), Map.of(),
                Map.of("fetch.max.bytes", smallFetches ? 128 * 1024 : ConsumerConfig.DEFAULT_FETCH_MAX_BYTES));
        load.produce(singles);
        load.produce(batches);
        for (int round = 0; round < Integer.parseInt(arguments[3]); round++) {
            load.latencies(singles);
            load.throughput("1 member, single records", singles, 1);
            load.throughput("64 members, single records", singles, 64);
            load.throughput("4 members, batches", batches, 4);
        }
        load.admin.close();
    }

    private void produce(Backlog backlog) throws Exception {
        admin.createTopics(List.of(new NewTopic(backlog.topic, 1, (short) 1))).all().get();
        var record = new ProducerRecord<byte[], byte[]>(backlog.topic, new byte[RECORD_BYTES]);
        try (var producer = new KafkaProducer<>(config(backlog.producer), new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.send(record).get();
            for (int sent = 1; sent < backlog.records; sent++) {
                producer.send(record);
            }
        }
    }

    /** Acknowledgements and offset commits take turns, so that both meet the same disk. */
    private void latencies(Backlog backlog) throws Exception {
        List<Long> acknowledgements = new ArrayList<>(), commits = new ArrayList<>();
        var settings = Map.of("group.id", "commits", "group.protocol", "consumer", "enable.auto.commit", false);
        var partition = new TopicPartition(backlog.topic, 0);
        try (var member = join(newGroup(), backlog); var consumer = new KafkaConsumer<>(config(settings), BYTES, BYTES)) {
            consumer.assign(List.of(partition));
            poll(member);
            for (long end = System.nanoTime() + nanos; System.nanoTime() < end && commits.size() < backlog.records - 1; poll(member)) {
                acknowledgements.add(time(member::commitSync));
                consumer.seek(partition, commits.size());
                commits.add(time(consumer::commitSync));
            }
        }
        print("p50 of an acknowledgement, ms", median(acknowledgements) / 1e6);
        print("p50 of an offset commit, ms", median(commits) / 1e6);
    }

    /** Counts confirmed acknowledgements, from when all members have records until the time or the backlog ends. */
    private void throughput(String name, Backlog backlog, int members) throws Exception {
        var group = newGroup();
        var accepted = new AtomicLong();
        var joined = new CountDownLatch(members);
        var isOver = new AtomicBoolean();
        var threads = new ArrayList<Thread>();
        while (threads.size() < members) {
            threads.add(new Thread(() -> {
                try (var member = join(group, backlog)) {
                    member.setAcknowledgementCommitCallback((offsets, error) -> {
                        if (error == null) {
                            offsets.values().forEach(it -> accepted.addAndGet(it.size()));
                        }
                    });
                    poll(member);
                    member.commitSync();
                    joined.countDown();
                    joined.await();
                    while (!isOver.get()) {
                        member.poll(POLL);
                    }
                } catch (InterruptedException error) {
                    throw new IllegalStateException(error);
                }
            }));
        }
        threads.forEach(Thread::start);
        joined.await();
        long start = System.nanoTime(), before = accepted.get(), brokerCpu = cpu(broker), ownCpu = cpu(ProcessHandle.current());
        while (System.nanoTime() - start < nanos && accepted.get() < 0.95 * backlog.records) {
            Thread.sleep(10);
        }
        double elapsed = System.nanoTime() - start, records = accepted.get() - before;
        print(name + ": records/s", records / elapsed * 1e9);
        print(name + ": broker's CPU for a record, us", (cpu(broker) - brokerCpu) / records / 1e3);
        print(name + ": client's CPU, %", (cpu(ProcessHandle.current()) - ownCpu) / elapsed * 100);
        isOver.set(true);
        for (var thread : threads) {
            thread.join();
        }
    }

    private String newGroup() throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, "workers-" + groups++);
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(group, List.of(earliest))).all().get();
        return group.name();
    }

    private KafkaShareConsumer<byte[], byte[]> join(String group, Backlog backlog) {
        var config = config(backlog.consumer);
        config.put("group.id", group);
        var member = new KafkaShareConsumer<>(config, BYTES, BYTES);
        member.subscribe(List.of(backlog.topic));
        return member;
    }

    private Map<String, Object> config(Map<String, ?> settings) {
        var config = new HashMap<String, Object>(settings);
        config.put("bootstrap.servers", address);
        // Registering with JMX is most of a client's startup.
        config.put("metric.reporters", "");
        return config;
    }

    private static void poll(KafkaShareConsumer<?, ?> member) {
        while (member.poll(POLL).isEmpty()) {
            continue;
        }
    }

    private static long time(Runnable action) {
        long start = System.nanoTime();
        action.run();
        return System.nanoTime() - start;
    }

    private static long median(List<Long> values) {
        return values.stream().sorted().toList().get(values.size() / 2);
    }

    private static long cpu(ProcessHandle process) {
        return process.info().totalCpuDuration().orElseThrow().toNanos();
    }

    private static void print(String figure, double value) {
        System.out.println(figure + "\t" + value);
    }
}
