import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * A member of a group that reads one topic in a thread of its own until it leaves.
 *
 * <p>Its consumer or its work must commit, or what it has read is read again by whoever gets its partitions.
 */
final class Member {
    private final Consumer<byte[], byte[]> consumer;
    private final Work work;
    private final Thread thread;
    private volatile boolean leaving;
    private volatile Throwable error;
    volatile Set<Integer> partitions = Set.of();
    /** How many times it had other partitions than before. */
    volatile int changes;
    final List<String> read = new CopyOnWriteArrayList<>();

    interface Join {
        Member join();
    }

    /** What a member does with the records of one poll, before they count as read. */
    interface Work {
        void on(ConsumerRecords<byte[], byte[]> records);
    }

    Member(Consumer<byte[], byte[]> consumer, String topic) {
        this(consumer, topic, records -> { });
    }

    Member(Consumer<byte[], byte[]> consumer, String topic, Work work) {
        this.consumer = consumer;
        this.work = work;
        consumer.subscribe(List.of(topic));
        thread = new Thread(this::readUntilLeaving, "member");
        thread.setDaemon(true);
        thread.start();
    }

    private void readUntilLeaving() {
        try (consumer) {
            while (!leaving) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (!records.isEmpty()) {
                    work.on(records);
                }
                records.forEach(record -> read.add(new String(record.value())));
                var now = consumer.assignment().stream().map(TopicPartition::partition)
                        .collect(Collectors.toCollection(TreeSet::new));
                if (!now.equals(partitions)) {
                    partitions = now;
                    changes++;
                }
            }
        } catch (Throwable thrown) {
            error = thrown;
        }
    }

    void leave() throws Exception {
        leaving = true;
        thread.join();
        fail();
    }

    private void fail() throws Exception {
        if (error != null) {
            throw new Exception("a member failed: " + error, error);
        }
    }

    /** Waits until all partitions are held, none twice, and by all members. */
    static void awaitAllShared(int partitions, Member... members) throws Exception {
        var all = IntStream.range(0, partitions).boxed().toList();
        Checks.eventually(members.length + " members share the partitions", () -> {
            for (var member : members) {
                member.fail();
            }
            var held = Stream.of(members).flatMap(member -> member.partitions.stream()).sorted().toList();
            return held.equals(all) && Stream.of(members).noneMatch(member -> member.partitions.isEmpty());
        });
    }

    /**
     * Two members share the partitions, one leaves, the other takes all; nothing is lost or read twice. Gives the values
     * that were sent, sorted.
     */
    static List<String> twoShareAndOneLeaves(String topic, int partitions, Join group) throws Exception {
        var first = group.join();
        awaitAllShared(partitions, first);
        var second = group.join();
        awaitAllShared(partitions, first, second);
        var shared = toAllPartitions(topic, partitions, "shared");
        Checks.eventually("the two have read all", () -> first.read.size() + second.read.size() >= shared.size());
        Checks.isTrue(!first.read.isEmpty() && !second.read.isEmpty(), "one of the two members read nothing");
        second.leave();
        awaitAllShared(partitions, first);
        var alone = toAllPartitions(topic, partitions, "alone");
        Checks.eventually("the one that is left has read all",
                () -> first.read.size() + second.read.size() >= shared.size() + alone.size());
        first.leave();
        var sent = Stream.concat(shared.stream(), alone.stream()).sorted().toList();
        Checks.equal(Stream.concat(first.read.stream(), second.read.stream()).sorted().toList(), sent);
        return sent;
    }

    private static List<String> toAllPartitions(String topic, int partitions, String what) throws Exception {
        var values = new ArrayList<String>();
        var records = new ArrayList<ProducerRecord<byte[], byte[]>>();
        for (int i = 0; i < 40; i++) {
            values.add(what + " " + i);
            records.add(new ProducerRecord<>(topic, i % partitions, null, Records.bytes(what + " " + i)));
        }
        Records.send(records);
        return values;
    }
}
