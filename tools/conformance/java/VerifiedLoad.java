import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * A steady load with keys on three brokers of four shards, which are killed in turn. Records are numbered, and a record's
 * number determines its key and its value.
 */
final class VerifiedLoad {
    private static final String TOPIC = "verified";
    private static final int BROKERS = 3;
    private static final int SHARDS = 4;
    private static final int PARTITIONS = 4 * BROKERS * SHARDS;
    private static final int KEYS = 1_000;
    private static final int KILLS = 2 * BROKERS;
    private static final int RECORDS_PER_MILLISECOND = 5;
    /** So many records are read between a kill and the restart, and again before the next kill. */
    private static final int RECORDS_PER_PHASE = 15_000;

    private record Position(int partition, long offset) {}

    private final String address;
    private final Map<Integer, Position> acknowledged = new ConcurrentHashMap<>();
    /** Keeps the producer from leaving the group behind on a slow machine. */
    private final Semaphore unread = new Semaphore(RECORDS_PER_PHASE);
    private final AtomicReference<Throwable> failure = new AtomicReference<>();
    private volatile boolean producing = true;
    private volatile boolean consuming = true;
    private volatile int sent;

    private VerifiedLoad(String address) {
        this.address = address;
    }

    static void check() throws Exception {
        try (var cluster = new ClusterProcess(Checks.folder(), BROKERS, SHARDS);
                var admin = AdminClient.create(Records.config("bootstrap.servers", cluster.address))) {
            admin.createTopics(List.of(new NewTopic(TOPIC, PARTITIONS, (short) BROKERS))).all().get();
            new VerifiedLoad(cluster.address).run(cluster, admin);
        }
    }

    private void run(ClusterProcess cluster, AdminClient admin) throws Exception {
        var tailing = new Group("tailing");
        var members = List.of(start(tailing::consume), start(tailing::consume));
        var producer = start(this::produce);
        for (int kill = 0; kill < KILLS; kill++) {
            tailing.awaitFirst(sent + RECORDS_PER_PHASE);
            cluster.kill(1 + kill % BROKERS);
            tailing.awaitFirst(sent + RECORDS_PER_PHASE);
            cluster.startAgain();
            await("all replicas are in sync", () -> admin.describeTopics(List.of(TOPIC)).allTopicNames().get()
                    .get(TOPIC).partitions().stream().allMatch(partition -> partition.isr().size() == BROKERS));
        }
        producing = false;
        await("the producer has closed", () -> !producer.isAlive());
        Checks.equal(acknowledged.size(), sent);
        checkOrderOfKeys();
        tailing.compareWithAcknowledged();

        var late = new Group("late");
        var lateMember = start(late::consume);
        late.compareWithAcknowledged();
        consuming = false;
        await("the members have left", () -> !lateMember.isAlive() && members.stream().noneMatch(Thread::isAlive));
        Checks.remark(sent + " records, " + KILLS + " kills");
    }

    private void produce() throws InterruptedException {
        try (var producer = Records.producer("bootstrap.servers", address)) {
            long began = System.nanoTime();
            while (producing) {
                unread.acquire();
                int number = sent++;
                producer.send(new ProducerRecord<>(TOPIC, key(number), value(number)), (metadata, error) -> {
                    if (error == null) {
                        acknowledged.put(number, new Position(metadata.partition(), metadata.offset()));
                    } else {
                        failure.compareAndSet(null, error);
                    }
                });
                if (number > RECORDS_PER_MILLISECOND * Duration.ofNanos(System.nanoTime() - began).toMillis()) {
                    Thread.sleep(5);
                }
            }
        }
    }

    private void checkOrderOfKeys() {
        for (int number = KEYS; number < sent; number++) {
            Position earlier = acknowledged.get(number - KEYS);
            Position later = acknowledged.get(number);
            Checks.isTrue(earlier.partition == later.partition && earlier.offset < later.offset,
                    "record " + number + " is at " + later + ", and its key's previous one at " + earlier);
        }
    }

    private static byte[] key(int number) {
        return Records.bytes("key " + number % KEYS);
    }

    private static byte[] value(int number) {
        var random = new Random(number);
        var value = new byte[Integer.BYTES + random.nextInt(800)];
        random.nextBytes(value);
        return ByteBuffer.wrap(value).putInt(number).array();
    }

    private Thread start(Checks.Body body) {
        var thread = new Thread(() -> {
            try {
                body.run();
            } catch (Exception | AssertionError error) {
                failure.compareAndSet(null, error);
            }
        });
        thread.setDaemon(true);
        thread.start();
        return thread;
    }

    /** Fails as soon as a client has failed. */
    private void await(String what, Callable<Boolean> condition) throws Exception {
        long began = System.nanoTime();
        Checks.eventually(what, () -> failure.get() != null || condition.call());
        System.err.println("after " + Duration.ofNanos(System.nanoTime() - began).toMillis() + " ms, " + what);
        if (failure.get() != null) {
            throw new AssertionError(failure.get());
        }
    }

    /** What the members of one consumer group have read. */
    private final class Group {
        private final String id;
        private final Map<Integer, Position> read = new ConcurrentHashMap<>();
        private int firstUnread;

        Group(String id) {
            this.id = id;
        }

        /** Runs one member. */
        void consume() {
            var nextOffsets = new HashMap<Integer, Long>();
            try (var consumer = Records.consumer("bootstrap.servers", address, "group.id", id, "enable.auto.commit", "true")) {
                consumer.subscribe(List.of(TOPIC), new ConsumerRebalanceListener() {
                    @Override
                    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

                    @Override
                    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                        partitions.forEach(partition -> nextOffsets.remove(partition.partition()));
                    }
                });
                while (consuming) {
                    for (var record : consumer.poll(Duration.ofMillis(100))) {
                        Long expected = nextOffsets.put(record.partition(), record.offset() + 1);
                        if (expected != null) {
                            Checks.equal(record.offset(), expected);
                        }
                        accept(record);
                    }
                }
            }
        }

        private void accept(ConsumerRecord<byte[], byte[]> record) {
            int number = ByteBuffer.wrap(record.value()).getInt();
            Checks.isTrue(Arrays.equals(record.key(), key(number)) && Arrays.equals(record.value(), value(number)),
                    "record " + number + " has changed");
            var position = new Position(record.partition(), record.offset());
            var before = read.putIfAbsent(number, position);
            if (before == null) {
                unread.release();
            } else {
                Checks.equal(position, before);
            }
        }

        void awaitFirst(int count) throws Exception {
            await("group " + id + " has read the first " + count + " records", () -> {
                while (read.containsKey(firstUnread)) {
                    firstUnread++;
                }
                return firstUnread >= count;
            });
        }

        void compareWithAcknowledged() throws Exception {
            awaitFirst(sent);
            read.forEach((number, position) -> Checks.equal(position, acknowledged.get(number)));
        }
    }
}
