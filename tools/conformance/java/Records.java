import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Sends and reads records of the checks, with what every version of the Java client has. */
final class Records {
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

    private Records() {}

    /** The version of the client that this runs with. */
    static String version() throws IOException {
        try (var file = KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties")) {
            var properties = new Properties();
            properties.load(file);
            return properties.getProperty("version");
        }
    }

    /** Settings from names and values by turns, for clients of the broker that is checked. The properties `client.*` add to them. */
    static Map<String, Object> config(String... settings) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", Checks.bootstrap));
        for (var name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith("client.")) {
                config.put(name.substring("client.".length()), System.getProperty(name));
            }
        }
        for (int i = 0; i < settings.length; i += 2) {
            config.put(settings[i], settings[i + 1]);
        }
        return config;
    }

    static String[] and(String[] some, String... more) {
        return Stream.concat(Stream.of(some), Stream.of(more)).toArray(String[]::new);
    }

    static void createTopics(String address, NewTopic... topics) throws Exception {
        try (var admin = AdminClient.create(config("bootstrap.servers", address))) {
            admin.createTopics(List.of(topics)).all().get();
        }
    }

    /** Version 2 takes acks=1 unless it is told, and then has its answer before the followers have the records. */
    static KafkaProducer<byte[], byte[]> producer(String... settings) {
        var config = Checks.BROKERS > 1 ? config("acks", "all") : config();
        config.putAll(config(settings));
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    }

    /** A producer that has its id and its epoch. */
    static KafkaProducer<byte[], byte[]> transactional(String id, String... settings) {
        var producer = producer(and(settings, "transactional.id", id));
        producer.initTransactions();
        return producer;
    }

    /** A consumer that begins with the first record and commits only what it is told to. */
    static KafkaConsumer<byte[], byte[]> consumer(String... settings) {
        var config = config("auto.offset.reset", "earliest", "enable.auto.commit", "false");
        config.putAll(config(settings));
        return new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static byte[] bytes(String text) {
        return text == null ? null : text.getBytes(UTF_8);
    }

    /** Records that compress, with everything in them that a record can have. */
    static List<ProducerRecord<byte[], byte[]>> samples(String topic, int partition, int count) {
        // Old enough to be no wall clock of the broker's, young enough for no retention to delete it.
        long start = System.currentTimeMillis() - Duration.ofHours(1).toMillis();
        var all = new byte[256];
        for (int i = 0; i < all.length; i++) {
            all[i] = (byte) i;
        }
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        for (int i = 0; i < count; i++) {
            byte[] key = bytes("key " + i);
            byte[] value = bytes(("value " + i + " ").repeat(20));
            var headers = List.<Header>of(new RecordHeader("number", bytes("" + i)));
            switch (i) {
                case 0 -> {
                    key = bytes("tombstone");
                    value = null;
                }
                case 1 -> key = null;
                case 2 -> {
                    key = new byte[0];
                    value = new byte[0];
                    headers = List.of(new RecordHeader("empty", new byte[0]), new RecordHeader("none", (byte[]) null));
                }
                case 3 -> {
                    value = all;
                    headers = List.of(new RecordHeader("again", bytes("1")), new RecordHeader("again", bytes("2")));
                }
                default -> { }
            }
            records.add(new ProducerRecord<>(topic, partition, start + i, key, value, headers));
        }
        return records;
    }

    /** Sends the records and waits until all are acknowledged. */
    static List<RecordMetadata> send(List<ProducerRecord<byte[], byte[]>> records, String... settings) throws Exception {
        try (var producer = producer(settings)) {
            var sent = records.stream().map(producer::send).toList();
            producer.flush();
            var told = new ArrayList<RecordMetadata>();
            for (var one : sent) {
                told.add(one.get());
            }
            return told;
        }
    }

    /** Reads as many records, and fails if the same polls bring more. */
    static List<ConsumerRecord<byte[], byte[]>> poll(Consumer<byte[], byte[]> consumer, int count) throws Exception {
        var found = new ArrayList<ConsumerRecord<byte[], byte[]>>();
        try {
            Checks.eventually(count + " records", () -> {
                consumer.poll(Duration.ofMillis(200)).forEach(found::add);
                return found.size() >= count;
            });
        } catch (AssertionError error) {
            throw new AssertionError(error.getMessage() + ", but " + found.size());
        }
        Checks.equal(found.size(), count);
        return found;
    }

    /** The records of one partition, read from its beginning without a group. */
    static List<ConsumerRecord<byte[], byte[]>> read(String topic, int partition, int count, String... settings)
            throws Exception {
        try (var consumer = consumer(settings)) {
            var here = List.of(new TopicPartition(topic, partition));
            consumer.assign(here);
            consumer.seekToBeginning(here);
            return poll(consumer, count);
        }
    }

    static List<TopicPartition> partitions(Consumer<?, ?> consumer, String topic) {
        return IntStream.range(0, consumer.partitionsFor(topic).size()).mapToObj(it -> new TopicPartition(topic, it)).toList();
    }

    /** Has the consumer poll until it has reached these offsets. */
    static void pollUpTo(Map<TopicPartition, Long> ends, Consumer<?, ?> consumer, Runnable poll) {
        ends.forEach((partition, end) -> {
            while (consumer.position(partition) < end) {
                poll.run();
            }
        });
    }

    /** A record as text, the same for one that was sent and one that was read. */
    static String text(ProducerRecord<byte[], byte[]> record) {
        return text(record.key(), record.value(), record.headers(), record.timestamp());
    }

    static String text(ConsumerRecord<byte[], byte[]> record) {
        return text(record.key(), record.value(), record.headers(), record.timestamp());
    }

    private static String text(byte[] key, byte[] value, Iterable<Header> headers, long timestamp) {
        var text = new StringBuilder(timestamp + " " + text(key) + " = " + text(value));
        headers.forEach(header -> text.append(", ").append(header.key()).append(": ").append(text(header.value())));
        return text.toString();
    }

    static String text(byte[] bytes) {
        return bytes == null ? "null" : "'" + new String(bytes, ISO_8859_1) + "'";
    }

    static List<String> values(List<ConsumerRecord<byte[], byte[]>> records) {
        return records.stream().map(record -> new String(record.value(), UTF_8)).toList();
    }

    static List<Long> offsets(List<ConsumerRecord<byte[], byte[]>> records) {
        return records.stream().map(ConsumerRecord::offset).toList();
    }
}
