import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;

/** Kafka Streams: applications with stores, repartitioned topics, windows and joins, which stop and go on. */
final class Streams {
    private static final String[] EXACTLY_ONCE = {"processing.guarantee", "exactly_once_v2"};

    private final Client4 client = new Client4();

    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        new Streams().run();
    }

    private void run() throws Exception {
        Checks.check("word-count-goes-on-after-restarts", this::restarts);
        Checks.check("two-instances-share-and-one-leaves", () -> twoInstances("classic"));
        Checks.check("two-instances-share-with-protocol-streams", () -> twoInstances("streams"));
        Checks.check("windows", this::windows);
        Checks.check("joins", this::joins);
        Checks.check("transactions-exactly-once", Duration.ofMinutes(2), this::exactlyOnce);
        Checks.check("transactions-exactly-once-through-kills", Duration.ofMinutes(3), this::exactlyOnceThroughKills);
        Checks.end();
    }

    /** One instance of an application, which runs until it is closed. */
    private static final class Application implements AutoCloseable {
        private final KafkaStreams streams;
        private volatile Throwable error;

        /** The folder holds its stores; in a new one they are read from the broker. */
        Application(String id, Path folder, Consumer<StreamsBuilder> topology, String... settings) {
            var builder = new StreamsBuilder();
            topology.accept(builder);
            var config = new Properties();
            config.putAll(Records.config("application.id", id, "state.dir", folder.toString(),
                    "default.key.serde", Serdes.StringSerde.class.getName(),
                    "default.value.serde", Serdes.StringSerde.class.getName(), "commit.interval.ms", "100"));
            config.putAll(Records.config(settings));
            streams = new KafkaStreams(builder.build(), config);
            streams.setUncaughtExceptionHandler(thrown -> {
                error = thrown;
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
        }

        int activeTasks() {
            return streams.metadataForLocalThreads().stream().mapToInt(thread -> thread.activeTasks().size()).sum();
        }

        void fail() throws Exception {
            if (error != null) {
                throw new Exception("the application failed: " + error, error);
            }
        }

        @Override
        public void close() {
            // Whoever stays in the group without answering holds up the next instance.
            streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP)
                    .withTimeout(Duration.ofSeconds(30)));
        }
    }

    /** Waits until the last value of each key is as expected, ends the applications, and sees that it stays so. */
    private static void endWith(Map<String, String> expected, String topic, Application... applications) throws Exception {
        var found = new TreeMap<String, String>();
        try (var consumer = Records.consumer(Transactions.COMMITTED)) {
            var partitions = Records.partitions(consumer, topic);
            consumer.assign(partitions);
            try {
                Checks.eventually("the topic is as expected", () -> {
                    for (var application : applications) {
                        application.fail();
                    }
                    poll(consumer, found);
                    return found.equals(expected);
                });
            } catch (AssertionError late) {
                throw new AssertionError(late.getMessage() + ": found " + found + ", expected " + expected);
            }
            for (var application : applications) {
                application.close();
            }
            Records.pollUpTo(consumer.endOffsets(partitions), consumer, () -> poll(consumer, found));
        }
        Checks.equal(found, expected);
    }

    private static void poll(KafkaConsumer<byte[], byte[]> consumer, Map<String, String> found) {
        consumer.poll(Duration.ofMillis(100))
                .forEach(record -> found.put(new String(record.key()), new String(record.value())));
    }

    private static void send(String topic, String... lines) throws Exception {
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        for (var line : lines) {
            records.add(new ProducerRecord<>(topic, records.size() % 2, null, Records.bytes(line)));
        }
        Records.send(records);
    }

    /** Words are sent through a topic of the application's own to where they are counted. */
    private static Consumer<StreamsBuilder> wordCount(String lines, String counts) {
        return builder -> builder.<String, String>stream(lines)
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.as("words"))
                .count(Materialized.as("store"))
                .toStream().mapValues(String::valueOf).to(counts);
    }

    /** The second start finds the store on the disk, the third one only what the broker keeps of it. */
    private void restarts() throws Exception {
        var lines = client.newTopic("lines", 2);
        var counts = client.newTopic("counts", 2, "cleanup.policy", "compact");
        var id = Checks.unique("words");
        var folder = Checks.folder();
        for (int round = 1; round <= 3; round++) {
            send(lines, "to be or not to be", "to see or not");
            var expected = Map.of("to", "" + 3 * round, "be", "" + 2 * round, "or", "" + 2 * round,
                    "not", "" + 2 * round, "see", "" + round);
            try (var application = new Application(id, round < 3 ? folder : Checks.folder(), wordCount(lines, counts))) {
                endWith(expected, counts, application);
            }
        }
        var own = client.admin.listTopics().names().get().stream().filter(topic -> topic.startsWith(id))
                .map(topic -> topic.substring(id.length())).collect(Collectors.toSet());
        Checks.equal(own, Set.of("-words-repartition", "-store-changelog"));
        var changelog = new ConfigResource(ConfigResource.Type.TOPIC, id + "-store-changelog");
        Checks.equal(client.config(changelog, "cleanup.policy"), "compact");
    }

    private void twoInstances(String protocol) throws Exception {
        var lines = client.newTopic("lines", 2);
        var counts = client.newTopic("counts", 2);
        var id = Checks.unique("shared");
        var settings = new String[] {"group.protocol", protocol};
        try (var first = new Application(id, Checks.folder(), wordCount(lines, counts), settings);
                var second = new Application(id, Checks.folder(), wordCount(lines, counts), settings)) {
            // Two for the lines, two for the words.
            Checks.eventually("both have tasks, and all are held", () -> {
                first.fail();
                second.fail();
                return first.activeTasks() > 0 && second.activeTasks() > 0 && first.activeTasks() + second.activeTasks() == 4;
            });
            send(lines, "one two three four", "five six seven eight");
            endWith(Map.of("one", "1", "two", "1", "three", "1", "four", "1", "five", "1", "six", "1", "seven", "1",
                    "eight", "1"), counts, second);
            send(lines, "one two three four", "five six seven eight");
            endWith(Map.of("one", "2", "two", "2", "three", "2", "four", "2", "five", "2", "six", "2", "seven", "2",
                    "eight", "2"), counts, first);
        } catch (Exception error) {
            throw unlessRefused(error, UnsupportedVersionException.class);
        }
    }

    /** What the broker does not have is no fault as long as the application is told so and gives up. */
    private static Exception unlessRefused(Exception error, Class<? extends Exception> refusal) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (refusal.isInstance(cause)) {
                throw new Checks.Skip("refused for good: " + cause.getClass().getSimpleName() + ": " + cause.getMessage());
            }
        }
        return error;
    }

    /** Windows of 10 s, each told once, when the time of the records has passed it. */
    private void windows() throws Exception {
        var events = client.newTopic("events", 1);
        var results = client.newTopic("results", 1);
        long hour = Duration.ofHours(1).toMillis();
        long start = (System.currentTimeMillis() / hour - 1) * hour;
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        for (var event : List.of("0 a", "3 a", "12 a", "11 b", "9 a", "14 a", "60 end")) {
            var parts = event.split(" ");
            records.add(new ProducerRecord<>(events, 0, start + 1000 * Long.parseLong(parts[0]), Records.bytes(parts[1]),
                    Records.bytes(event)));
        }
        Records.send(records);
        Consumer<StreamsBuilder> topology = builder -> builder.<String, String>stream(events)
                // What comes after the window needs to know how to write its key.
                .groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
                .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofSeconds(10), Duration.ofSeconds(5)))
                .count()
                .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
                .toStream((window, count) -> window.key() + " from " + (window.window().start() - start) / 1000)
                .mapValues(String::valueOf).to(results);
        try (var application = new Application(Checks.unique("windows"), Checks.folder(), topology)) {
            endWith(Map.of("a from 0", "3", "a from 10", "2", "b from 10", "1"), results, application);
        }
        Checks.equal(Records.read(results, 0, 3).size(), 3);
    }

    /** Each of these joins has one result, in whatever order its sides are read. */
    private void joins() throws Exception {
        var orders = client.newTopic("orders", 2);
        var payments = client.newTopic("payments", 2);
        var customers = client.newTopic("customers", 2, "cleanup.policy", "compact");
        var results = client.newTopic("joined", 2);
        sendKeyed(customers, "ann", "Ann", "bob", "Bob");
        sendKeyed(orders, "1", "ann", "2", "bob", "3", "ann");
        sendKeyed(payments, "2", "20 EUR", "1", "10 EUR");
        Consumer<StreamsBuilder> topology = builder -> {
            var ordered = builder.<String, String>stream(orders);
            // Both sides are kept for as long as the window, and meet there.
            ordered.join(builder.<String, String>stream(payments), (customer, payment) -> customer + " paid " + payment,
                    JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1)))
                    .selectKey((order, value) -> "payment " + order).to(results);
            // Each order asks for its customer through two topics of the application's own.
            ordered.toTable().join(builder.<String, String>table(customers), customer -> customer,
                    (customer, name) -> "by " + name)
                    .toStream().selectKey((order, value) -> "order " + order).to(results);
        };
        try (var application = new Application(Checks.unique("joins"), Checks.folder(), topology)) {
            endWith(Map.of("payment 1", "ann paid 10 EUR", "payment 2", "bob paid 20 EUR", "order 1", "by Ann",
                    "order 2", "by Bob", "order 3", "by Ann"), results, application);
        }
    }

    private static void sendKeyed(String topic, String... keysAndValues) throws Exception {
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        for (int i = 0; i < keysAndValues.length; i += 2) {
            records.add(new ProducerRecord<>(topic, Records.bytes(keysAndValues[i]), Records.bytes(keysAndValues[i + 1])));
        }
        Records.send(records);
    }

    /** Two instances count, one leaves, and a third begins with nothing but what the broker keeps. */
    private void exactlyOnce() throws Exception {
        var lines = client.newTopic("lines", 2);
        var counts = client.newTopic("counts", 2);
        var id = Checks.unique("once");
        try (var first = new Application(id, Checks.folder(), wordCount(lines, counts), EXACTLY_ONCE);
                var second = new Application(id, Checks.folder(), wordCount(lines, counts), EXACTLY_ONCE)) {
            send(lines, "once and", "only once");
            endWith(Map.of("once", "2", "and", "1", "only", "1"), counts, second);
            send(lines, "once and", "only once");
            endWith(Map.of("once", "4", "and", "2", "only", "2"), counts, first);
        }
        try (var third = new Application(id, Checks.folder(), wordCount(lines, counts), EXACTLY_ONCE)) {
            send(lines, "once and", "only once");
            endWith(Map.of("once", "6", "and", "3", "only", "3"), counts, third);
        }
    }

    /** The broker is killed three times while words are counted. Each count is told once, and none is left out. */
    private void exactlyOnceThroughKills() throws Exception {
        var folder = Checks.folder();
        var small = new String[] {"num.partitions=2", "transaction.state.log.num.partitions=2", "offsets.topic.num.partitions=2"};
        var broker = BrokerProcess.corelog(folder, "127.0.0.1:0", small);
        var own = new String[] {"bootstrap.servers", broker.address};
        var told = new TreeMap<String, List<Long>>(Map.of("to", new ArrayList<>(), "be", new ArrayList<>()));
        try (var producer = Records.producer(own); var consumer = Records.consumer(Records.and(own, Transactions.COMMITTED))) {
            producer.partitionsFor("lines");
            consumer.assign(producer.partitionsFor("counts").stream().map(it -> new TopicPartition("counts", it.partition())).toList());
            // Without a cache every count is told.
            var settings = Records.and(Records.and(own, EXACTLY_ONCE), "statestore.cache.max.bytes", "0");
            try (var application = new Application("kills", Checks.folder(), wordCount("lines", "counts"), settings)) {
                var sent = new int[1];
                for (int kills = 0; kills <= 3; kills++) {
                    int before = sent[0];
                    boolean last = kills == 3;
                    Checks.eventually("what was sent before is counted", () -> {
                        application.fail();
                        if (!last) {
                            producer.send(Transactions.record("lines", sent[0]++ % 2, "to be")).get();
                        }
                        consumer.poll(Duration.ofMillis(10)).forEach(record ->
                                told.get(new String(record.key())).add(Long.valueOf(new String(record.value()))));
                        return told.values().stream().allMatch(counts -> counts.size() >= (last ? before : before + 1));
                    });
                    if (!last) {
                        broker.kill();
                        broker = BrokerProcess.corelog(folder, own[1], small);
                    }
                }
                told.values().forEach(counts -> Checks.equal(counts, Client.range(1, sent[0] + 1)));
            }
        } finally {
            broker.kill();
        }
    }
}
