import java.time.Duration;
import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.Stores;

/** The topologies of library.rs in Kafka Streams, controlled as contender.rs describes. */
public class Speed implements StateRestoreListener {
    static final long WINDOW_MS = 5000, JOIN_WINDOW_MS = 100;

    static Topology topology(String work, String output) {
        var builder = new StreamsBuilder();
        KStream<Long, byte[]> input = builder.stream("left");
        var counts = Produced.with(Serdes.Long(), Serdes.Long());
        switch (work) {
            case "FilterMap" -> input.filter((key, value) -> value[0] == 'a').mapValues(Speed::upperCase).to(output);
            case "Count", "LargeCount" -> input.groupByKey().count().toStream().to(output, counts);
            case "Tumbling" -> input.groupByKey()
                .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofMillis(WINDOW_MS)))
                .count()
                .toStream((key, count) -> key.window().start() / WINDOW_MS << 32 | key.key())
                .to(output, counts);
            case "Join" -> input
                .join(builder.<Long, byte[]>stream("right"), Speed::joined,
                    JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofMillis(JOIN_WINDOW_MS)))
                .to(output);
            case "RestoreMemory" -> input.toTable(Materialized.as(Stores.inMemoryKeyValueStore("store")));
            case "RestoreFile" -> input.toTable(Materialized.as("store"));
            default -> throw new IllegalArgumentException(work);
        }
        return builder.build();
    }

    static byte[] upperCase(byte[] value) {
        for (int index = 0; index < value.length; index++) {
            if (value[index] >= 'a' && value[index] <= 'z') {
                value[index] -= 'a' - 'A';
            }
        }
        return value;
    }

    static byte[] joined(byte[] left, byte[] right) {
        var value = right.clone();
        System.arraycopy(left, 0, value, 0, left.length / 2);
        return value;
    }

    public static void main(String[] arguments) {
        var lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            var pass = lines.nextLine().split("\t");
            var settings = new Properties();
            settings.put("bootstrap.servers", pass[1]);
            settings.put("application.id", pass[2]);
            settings.put("statestore.cache.max.bytes", pass[3]);
            settings.put("state.dir", pass[4]);
            settings.put("processing.guarantee", "exactly_once_v2");
            settings.put("commit.interval.ms", 100);
            settings.put("group.protocol", "classic");
            settings.put("default.key.serde", Serdes.LongSerde.class);
            settings.put("default.value.serde", Serdes.ByteArraySerde.class);
            // With the default of 16 KiB, the broker's fsyncs would set the pace.
            settings.put("producer.batch.size", 512 << 10);
            // The next pass need not wait for this one's session to expire.
            settings.put("main.consumer.group.instance.id", "speed");
            try (var streams = new KafkaStreams(topology(pass[0], pass[2]), settings)) {
                streams.setGlobalStateRestoreListener(new Speed());
                streams.setStateListener((state, before) -> {
                    if (state == KafkaStreams.State.ERROR) {
                        System.exit(1);
                    }
                });
                streams.start();
                lines.nextLine();
            }
            System.out.println("stopped");
        }
    }

    @Override
    public void onRestoreStart(TopicPartition partition, String store, long start, long end) {
        System.out.println("restoring");
    }

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long end, long records) {}

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long records) {
        System.out.println("restored");
    }
}
