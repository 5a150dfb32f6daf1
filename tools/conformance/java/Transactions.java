import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/** The checks of transactions that Java's client does in every version. */
final class Transactions {
    static final String[] COMMITTED = {"isolation.level", "read_committed"};
    private static final String[] FENCED = {"ProducerFencedException", "InvalidProducerEpochException"};
    /** Long enough for a busy machine to write one record within it. */
    private static final String SHORT_TIME_OUT_MS = "5000";

    private final Client client;
    private final ConcurrentLinkedQueue<Producer<byte[], byte[]>> producers = new ConcurrentLinkedQueue<>();

    /** A member of a group as it was at one moment. */
    interface Membership {
        void sendOffsets(Producer<byte[], byte[]> producer, Map<TopicPartition, OffsetAndMetadata> offsets);
    }

    Transactions(Client client) {
        this.client = client;
    }

    void run() throws Exception {
        check("commit-and-abort", this::commitAndAbort);
        check("without-records", this::withoutRecords);
        check("fenced", this::fenced);
        check("time-out", this::timeOut);
        check("time-out-above-the-maximum", this::timeOutAboveTheMaximum);
        for (var protocol : client.groupProtocols()) {
            var suffix = protocol.length == 0 ? "" : "-with-protocol-" + protocol[1];
            check("offsets-across-rebalances" + suffix, () -> offsetsAcrossRebalances(protocol));
            check("offsets-pending-and-of-a-former-member" + suffix, () -> pendingOffsets(protocol));
        }
        check("go-on-after-restarts", this::goOnAfterRestarts);
    }

    private void check(String name, Checks.Body body) throws InterruptedException {
        Checks.check("transactions-" + name, () -> {
            try {
                body.run();
            } finally {
                while (!producers.isEmpty()) {
                    producers.poll().close();
                }
            }
        });
    }

    /** One that has its id and its epoch, and is closed at the end of the check. */
    private Producer<byte[], byte[]> producer(String id, String... settings) {
        var producer = Records.producer(Records.and(settings, "transactional.id", id));
        producers.add(producer);
        producer.initTransactions();
        return producer;
    }

    private Producer<byte[], byte[]> producer() {
        return producer(Checks.unique("transactional"));
    }

    static ProducerRecord<byte[], byte[]> record(String topic, int partition, String value) {
        return new ProducerRecord<>(topic, partition, null, Records.bytes(value));
    }

    /** Begins a transaction, and writes the value to the first partitions of the topic. */
    static void beginWith(Producer<byte[], byte[]> producer, String topic, String value, int partitions) throws Exception {
        producer.beginTransaction();
        for (int partition = 0; partition < partitions; partition++) {
            producer.send(record(topic, partition, value)).get();
        }
    }

    /** It must fail with an error, or with one that an error has caused, whose class or text has one of the names. */
    static void refused(Checks.Body body, String... names) {
        try {
            body.run();
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                var told = cause.toString();
                if (List.of(names).stream().anyMatch(told::contains)) {
                    return;
                }
            }
            throw new AssertionError("refused with " + error + ", not with one of " + List.of(names), error);
        }
        throw new AssertionError("not refused with one of " + List.of(names));
    }

    private static void sendPlain(String topic, int partition, String value) throws Exception {
        Records.send(List.of(record(topic, partition, value)));
    }

    private static void reads(String topic, int partition, List<String> values, String... settings) throws Exception {
        Checks.equal(Records.values(Records.read(topic, partition, values.size(), settings)), values);
    }

    private static void readsOn(Consumer<byte[], byte[]> consumer, String... values) throws Exception {
        Checks.equal(Records.values(Records.poll(consumer, values.length)), List.of(values));
    }

    /** Committed readers skip what was aborted, and wait before what is open; the others get all at once. */
    private void commitAndAbort() throws Exception {
        var topic = client.newTopic("transactions", 2);
        var producer = producer();
        for (var value : List.of("kept", "dropped", "kept too")) {
            beginWith(producer, topic, value, 2);
            if (value.equals("dropped")) {
                producer.abortTransaction();
            } else {
                producer.commitTransaction();
            }
        }
        beginWith(producer, topic, "open", 2);
        for (int partition = 0; partition < 2; partition++) {
            sendPlain(topic, partition, "behind");
            reads(topic, partition, List.of("kept", "dropped", "kept too", "open", "behind"));
        }
        var here = new TopicPartition(topic, 0);
        try (var reader = Records.consumer(COMMITTED); var other = Records.consumer()) {
            reader.assign(List.of(here));
            readsOn(reader, "kept", "kept too");
            // Three records and three markers stand before the open transaction.
            Checks.equal(reader.endOffsets(List.of(here)).get(here), 6L);
            Checks.equal(other.endOffsets(List.of(here)).get(here), 8L);
            producer.abortTransaction();
            beginWith(producer, topic, "last", 2);
            producer.commitTransaction();
            readsOn(reader, "behind", "last");
        }
        reads(topic, 1, List.of("kept", "kept too", "behind", "last"), COMMITTED);
    }

    private void withoutRecords() throws Exception {
        var topic = client.newTopic("empty", 1);
        var producer = producer();
        for (var value : List.of("first", "second")) {
            producer.beginTransaction();
            producer.commitTransaction();
            producer.beginTransaction();
            producer.abortTransaction();
            beginWith(producer, topic, value, 1);
            producer.commitTransaction();
        }
        Checks.equal(Records.offsets(Records.read(topic, 0, 2, COMMITTED)), List.of(0L, 2L));
    }

    /** A second producer of an id aborts what the first left open, which can then neither commit nor write. */
    private void fenced() throws Exception {
        for (boolean writes : List.of(false, true)) {
            var topic = client.newTopic("fenced", 1);
            var id = Checks.unique("transactional");
            var zombie = producer(id);
            beginWith(zombie, topic, "of the zombie", 1);
            var successor = producer(id);
            beginWith(successor, topic, "of the successor", 1);
            refused(writes ? () -> zombie.send(record(topic, 0, "too late")).get() : zombie::commitTransaction, FENCED);
            successor.commitTransaction();
            sendPlain(topic, 0, "last");
            reads(topic, 0, List.of("of the successor", "last"), COMMITTED);
            reads(topic, 0, List.of("of the zombie", "of the successor", "last"));
        }
    }

    /** The broker aborts a transaction whose producer is silent: readers go on, and the commit is refused. */
    private void timeOut() throws Exception {
        var topic = client.newTopic("time-out", 1);
        var id = Checks.unique("transactional");
        var slow = producer(id, "transaction.timeout.ms", SHORT_TIME_OUT_MS);
        beginWith(slow, topic, "too slow", 1);
        sendPlain(topic, 0, "behind");
        reads(topic, 0, List.of("behind"), COMMITTED);
        // The last is what Kafka 4.4 says in protocol 2.
        refused(slow::commitTransaction, Records.and(FENCED, "InvalidTxnStateException"));
        var again = producer(id);
        beginWith(again, topic, "in time", 1);
        again.commitTransaction();
        reads(topic, 0, List.of("behind", "in time"), COMMITTED);
    }

    private void timeOutAboveTheMaximum() {
        // Brokers allow 15 minutes. The client has no class for the error, but the text of its code.
        var excessive = "" + Duration.ofMinutes(16).toMillis();
        refused(() -> producer(Checks.unique("transactional"), "transaction.timeout.ms", excessive),
                "The transaction timeout is larger than the maximum");
    }

    /** Members copy a topic while they come and go. Each piece is aborted once, with its offsets, and then committed. */
    private void offsetsAcrossRebalances(String[] protocol) throws Exception {
        var source = client.newTopic("source", 4);
        var copy = client.newTopic("copy", 1);
        var group = Checks.unique("copiers");
        var sent = new ArrayList<>(Member.twoShareAndOneLeaves(source, 4, () -> {
            var consumer = member(group, protocol);
            var producer = producer();
            return new Member(consumer, source, records -> {
                for (Runnable end : List.<Runnable>of(producer::abortTransaction, producer::commitTransaction)) {
                    producer.beginTransaction();
                    var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
                    for (var record : records) {
                        producer.send(new ProducerRecord<>(copy, record.value()));
                        offsets.put(new TopicPartition(source, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                    }
                    producer.flush();
                    client.membership(consumer, group).sendOffsets(producer, offsets);
                    end.run();
                }
            });
        }));
        sendPlain(copy, 0, "~ last");
        sent.add("~ last");
        Checks.equal(Records.values(Records.read(copy, 0, sent.size(), COMMITTED)).stream().sorted().toList(), sent);
    }

    private static Consumer<byte[], byte[]> member(String group, String... settings) {
        return Records.consumer(Records.and(Records.and(settings, COMMITTED), "group.id", group));
    }

    private long committed(String group, TopicPartition partition) throws Exception {
        var found = client.admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().get(partition);
        return found == null ? -1 : found.offset();
    }

    /** Aborted offsets do not count; the next member waits for pending ones; one that has left can commit none. */
    private void pendingOffsets(String[] protocol) throws Exception {
        var topic = client.newTopic("pending", 1);
        var here = new TopicPartition(topic, 0);
        var group = Checks.unique("pending");
        var producer = producer();
        Records.send(List.of(record(topic, 0, "0"), record(topic, 0, "1")));
        Membership former;
        try (var first = member(group, protocol)) {
            first.subscribe(List.of(topic));
            readsOn(first, "0", "1");
            former = client.membership(first, group);
            beginWithOffset(producer, former, here, 1);
            producer.commitTransaction();
            beginWithOffset(producer, former, here, 0);
            producer.abortTransaction();
            beginWithOffset(producer, former, here, 2);
            Checks.eventually("the offset is the committed one", () -> committed(group, here) == 1);
        }
        if (!client.guardsOffsets()) {
            producer.commitTransaction();
            Checks.eventually("the pending offset counts", () -> committed(group, here) == 2);
            Checks.remark("the client neither waits for pending offsets nor names its member");
            return;
        }
        try (var second = member(group, protocol)) {
            second.subscribe(List.of(topic));
            Checks.eventually("the next member has the partition", () -> {
                Checks.equal(second.poll(Duration.ofMillis(100)).count(), 0);
                return second.assignment().equals(Set.of(here));
            });
            Checks.equal(second.poll(Duration.ofMillis(500)).count(), 0);
            producer.commitTransaction();
            sendPlain(topic, 0, "2");
            readsOn(second, "2");
            refused(() -> beginWithOffset(producer, former, here, 0), "CommitFailedException");
            producer.abortTransaction();
            // That is no reason to give the producer up.
            Checks.equal(committed(group, here), 2L);
            beginWithOffset(producer, client.membership(second, group), here, 3);
            producer.commitTransaction();
            Checks.eventually("the offset of the present member counts", () -> committed(group, here) == 3);
        }
    }

    private static void beginWithOffset(Producer<byte[], byte[]> producer, Membership of, TopicPartition partition, long offset) {
        producer.beginTransaction();
        of.sendOffsets(producer, Map.of(partition, new OffsetAndMetadata(offset)));
    }

    /** The broker is stopped or killed in the middle of each transaction, and behind its end; the producer goes on. */
    private void goOnAfterRestarts() throws Exception {
        var folder = Checks.folder();
        var small = new String[] {"transaction.state.log.num.partitions=2"};
        var broker = BrokerProcess.corelog(folder, "127.0.0.1:0", small);
        var own = new String[] {"bootstrap.servers", broker.address};
        try {
            var producer = producer("restarts", own);
            for (var what : List.of("stopped", "aborted", "killed")) {
                beginWith(producer, "restarts", what + " before", 1);
                if (what.equals("stopped")) {
                    broker.close();
                } else {
                    broker.kill();
                }
                broker = BrokerProcess.corelog(folder, own[1], small);
                producer.send(record("restarts", 0, what + " after")).get();
                if (what.equals("aborted")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
                broker.kill();
                broker = BrokerProcess.corelog(folder, own[1], small);
            }
            reads("restarts", 0, List.of("stopped before", "stopped after", "killed before", "killed after"),
                    Records.and(own, COMMITTED));
        } finally {
            broker.kill();
        }
    }
}
