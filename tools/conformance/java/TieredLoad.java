import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * The {@link Load} of bench/scripts/tiered.py: overlapping transactions with default settings, of which every fourth aborts. Its
 * arguments are the address, a mode, the topic, and a file for the list of committed records.
 *
 * <p>In mode {@code fill}, a reader reads the topic from its start again and again. Progress counts the KiB committed to each
 * partition, and the KiB that the reader has passed. At the end it compares the topic with what was acknowledged, has a group
 * commit in the middle of each partition, and writes the file.
 *
 * <p>In mode {@code restored}, it demands the file's records and the group's offsets, and then goes on writing.
 */
final class TieredLoad extends Load {
    private static final int WRITERS = 3;
    /** Of a transaction, in each partition. */
    private static final int RECORDS = 16;
    private static final int VALUE_BYTES = 1024;
    private static final int ABORT_EVERY = 4;
    private static final Duration ROUND = Duration.ofMillis(250);
    private static final Duration BETWEEN_READS = Duration.ofSeconds(1);
    private static final String GROUP = "halfway";

    private record Entry(int partition, long offset, String label) implements Comparable<Entry> {
        private static final Comparator<Entry> ORDER =
                Comparator.comparingInt(Entry::partition).thenComparingLong(Entry::offset).thenComparing(Entry::label);

        static Entry parse(String line) {
            var fields = line.split(" ");
            return new Entry(Integer.parseInt(fields[0]), Long.parseLong(fields[1]), fields[2]);
        }

        @Override
        public int compareTo(Entry other) {
            return ORDER.compare(this, other);
        }

        @Override
        public String toString() {
            return partition + " " + offset + " " + label;
        }
    }

    private final String topic;
    private final List<TopicPartition> partitions;
    private final NavigableSet<Entry> committed = new ConcurrentSkipListSet<>();
    private final AtomicLong sent = new AtomicLong();
    private volatile long passed;
    private volatile boolean running = true;

    private TieredLoad(String address, String topic) {
        super(address);
        this.topic = topic;
        try (var consumer = consumer()) {
            partitions = Records.partitions(consumer, topic);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var load = new TieredLoad(arguments[0], arguments[2]);
        switch (arguments[1]) {
            case "fill" -> load.fill(Path.of(arguments[3]));
            case "restored" -> load.checkRestored(Path.of(arguments[3]));
            default -> throw new IllegalArgumentException("there is no mode " + arguments[1]);
        }
    }

    private void fill(Path file) throws IOException, InterruptedException {
        var threads = new ArrayList<>(List.of(start("reader", this::readRepeatedly)));
        IntStream.range(0, WRITERS).forEach(it -> threads.add(start("writer" + it, () -> write(it))));
        reportUntilInputEnds(() -> new Progress(sent.get(), passed));
        running = false;
        for (var thread : threads) {
            thread.join();
        }
        compare("the topic", readFromStart(), committed);
        int aborted = countAborted();
        try (var consumer = strictConsumer("group.id", GROUP)) {
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            middles().forEach((partition, offset) -> offsets.put(partition, new OffsetAndMetadata(offset)));
            consumer.commitSync(offsets);
        }
        Files.write(file, committed.stream().map(Entry::toString).toList());
        System.out.println(committed.size() + " committed records were read once, and none of " + aborted + " aborted ones");
    }

    private void checkRestored(Path file) throws IOException {
        Files.readAllLines(file).forEach(it -> committed.add(Entry.parse(it)));
        compare("the restored topic", readFromStart(), committed);
        var report = committed.size() + " committed records are restored, and " + countAborted() + " aborted ones stay hidden";

        var middles = middles();
        var rest = committed.stream().filter(it -> it.offset() >= middles.get(partitions.get(it.partition()))).toList();
        try (var consumer = strictConsumer("group.id", GROUP)) {
            var read = new ArrayList<Entry>();
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().size() < partitions.size()) {
                poll(consumer, read);
            }
            compare("the group", readToEnd(consumer, read), rest);
        }

        // An id of the old cluster, whose aborted transactions must not hide the new records.
        try (var producer = transactional("writer0")) {
            if (!transact(producer, "restored", true)) {
                throw new AssertionError("the restored topic takes no transaction");
            }
        }
        compare("the continued topic", readFromStart(), committed);
        System.out.println(report + "; the group goes on with the last " + rest.size());
    }

    private void write(int writer) {
        try (var producer = transactional("writer" + writer)) {
            for (int round = 0; running; round++) {
                transact(producer, writer + "-" + round, (round + writer) % ABORT_EVERY != 0);
            }
        }
    }

    /** Returns whether the transaction has committed. */
    private boolean transact(KafkaProducer<String, String> producer, String name, boolean commits) {
        var acknowledgements = new HashMap<String, Future<RecordMetadata>>();
        try {
            producer.beginTransaction();
            for (int i = 0; i < RECORDS * partitions.size(); i++) {
                var label = name + "-" + i;
                acknowledgements.put(label, producer.send(new ProducerRecord<>(topic, i % partitions.size(), null, value(label))));
            }
            // An abort would drop the records that are not sent yet.
            producer.flush();
            // So that transactions overlap, and a kill finds them open.
            LockSupport.parkNanos(ROUND.toNanos());
            if (commits) {
                retryTimeouts(producer::commitTransaction);
                acknowledgements.forEach((label, it) -> committed.add(entry(it, label)));
                sent.addAndGet(RECORDS);
                return true;
            }
        } catch (KafkaException error) {
            error.printStackTrace();
        }
        abort(producer);
        return false;
    }

    private static Entry entry(Future<RecordMetadata> acknowledgement, String label) {
        try {
            return new Entry(acknowledgement.get().partition(), acknowledgement.get().offset(), label);
        } catch (ExecutionException | InterruptedException error) {
            throw new AssertionError(label + " is committed, but not acknowledged", error);
        }
    }

    private void readRepeatedly() {
        while (running) {
            long before = sent.get();
            var expected = List.copyOf(committed);
            var read = readFromStart();
            var distinct = new ConcurrentSkipListSet<>(read);
            if (distinct.size() != read.size() || !distinct.containsAll(expected)) {
                throw new AssertionError("a read from the start has repeated or skipped records");
            }
            // A reader may see a commit before its writer does. An aborted record never gets there.
            var deadline = System.nanoTime() + Duration.ofMinutes(1).toNanos();
            while (!committed.containsAll(read)) {
                if (System.nanoTime() > deadline) {
                    distinct.removeAll(committed);
                    throw new AssertionError("read, but not committed: " + distinct.pollFirst());
                }
                LockSupport.parkNanos(ROUND.toNanos());
            }
            passed = before;
            LockSupport.parkNanos(BETWEEN_READS.toNanos());
        }
    }

    /** Without aborted records in the log, hiding them would prove nothing. */
    private int countAborted() {
        int aborted = readFromStart("read_uncommitted").size() - committed.size();
        if (aborted <= 0) {
            throw new AssertionError("read_uncommitted shows no aborted record");
        }
        return aborted;
    }

    /** The offset of each partition's middle record. */
    private Map<TopicPartition, Long> middles() {
        var middles = new HashMap<TopicPartition, Long>();
        for (var partition : partitions) {
            var entries = committed.stream().filter(it -> it.partition() == partition.partition()).toList();
            middles.put(partition, entries.get(entries.size() / 2).offset());
        }
        return middles;
    }

    private List<Entry> readFromStart() {
        return readFromStart("read_committed");
    }

    private List<Entry> readFromStart(String isolation) {
        try (var consumer = strictConsumer("isolation.level", isolation)) {
            consumer.assign(partitions);
            partitions.forEach(it -> consumer.seek(it, 0));
            return readToEnd(consumer, new ArrayList<>());
        }
    }

    /** Reads up to the high watermarks, and so waits for the open transactions. Keeps the order within each partition. */
    private List<Entry> readToEnd(KafkaConsumer<String, String> consumer, List<Entry> read) {
        pollToEnd(consumer, partitions, () -> poll(consumer, read));
        read.sort(Comparator.comparingInt(Entry::partition));
        return read;
    }

    private static void poll(KafkaConsumer<String, String> consumer, List<Entry> read) {
        for (var record : consumer.poll(ROUND)) {
            var entry = new Entry(record.partition(), record.offset(), record.value().substring(0, record.value().indexOf(' ')));
            if (!record.value().equals(value(entry.label()))) {
                throw new AssertionError(entry + " has other bytes than were sent");
            }
            read.add(entry);
        }
    }

    private static void compare(String reader, List<Entry> read, Collection<Entry> expected) {
        var found = read.iterator();
        for (var entry : expected) {
            var next = found.hasNext() ? found.next() : null;
            if (!entry.equals(next)) {
                throw new AssertionError(reader + " gives " + next + " in the place of " + entry);
            }
        }
        if (found.hasNext()) {
            throw new AssertionError(reader + " gives " + found.next() + " after the last committed record");
        }
    }

    private static String value(String label) {
        return (label + " ").repeat(VALUE_BYTES / label.length()).concat(" ".repeat(label.length())).substring(0, VALUE_BYTES);
    }

    /** A consumer that fails rather than skips, if an offset is missing or out of range. */
    private static KafkaConsumer<String, String> strictConsumer(String... settings) {
        return consumer(Records.and(settings, "auto.offset.reset", "none"));
    }
}
