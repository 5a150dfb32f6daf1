import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Runs Java's consumers for {@code mirror/readers.py}.
 *
 * <p>Reads {@code start ID BOOTSTRAP TOPIC GROUP MODE COMMIT_BELOW} and {@code stop ID}. Prints {@code ID PARTITION
 * OFFSET VALUE} for each record, and {@code ID} once a consumer has closed.
 */
final class MirrorReaders {
    private static final Set<String> running = ConcurrentHashMap.newKeySet();

    private MirrorReaders() {}

    public static void main(String[] arguments) {
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            var words = lines.nextLine().split(" ");
            if (words[0].equals("stop")) {
                running.remove(words[1]);
            } else {
                running.add(words[1]);
                new Thread(() -> read(words[1], words[2], words[3], words[4], words[5], Long.parseLong(words[6])))
                        .start();
            }
        }
    }

    private static void read(String id, String bootstrap, String topic, String group, String mode, long commitBelow) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrap,
                "group.id", group,
                "group.protocol", mode.equals("assigned") ? "classic" : mode,
                "enable.auto.commit", false,
                "auto.offset.reset", "earliest",
                "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (mode.equals("assigned")) {
                consumer.assign(List.of(new TopicPartition(topic, 0)));
            } else {
                consumer.subscribe(List.of(topic));
            }
            while (running.contains(id)) {
                var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
                var lines = new StringBuilder();
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    lines.append(id + " " + record.partition() + " " + record.offset() + " " + record.value() + "\n");
                    if (record.offset() < commitBelow) {
                        offsets.put(
                                new TopicPartition(topic, record.partition()),
                                new OffsetAndMetadata(record.offset() + 1, record.leaderEpoch(), ""));
                    }
                }
                if (!offsets.isEmpty()) {
                    consumer.commitSync(offsets);
                }
                System.out.print(lines);
            }
        }
        System.out.println(id);
    }
}
