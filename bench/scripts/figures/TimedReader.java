import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads partition 0 of a topic through Kafka's Java client, with its default settings.
 *
 * <p>Each line of standard input is {@code BROKERS TOPIC END_OFFSET SECONDS}. The consumer reads from
 * offset 0 until the end or for that time, and prints the number of records and the seconds.
 * A record that is out of order ends the process.
 */
public final class TimedReader {
    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            var partition = new TopicPartition(words[1], 0);
            System.out.println(read(words[0], partition, Long.parseLong(words[2]), Double.parseDouble(words[3])));
        }
    }

    private static String read(String brokers, TopicPartition partition, long end, double seconds) {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers);
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.endOffsets(List.of(partition));
            consumer.seek(partition, 0);
            long began = System.nanoTime();
            long count = 0;
            while (count < end && System.nanoTime() - began < seconds * 1e9) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    if (record.offset() != count++) {
                        throw new IllegalStateException("offset " + record.offset() + " is out of order");
                    }
                }
            }
            return count + " " + (System.nanoTime() - began) / 1e9;
        }
    }
}
