import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionListing;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.TopicPartition;

/** What Java's Admin tells of transactions and does to them, from version 3 on. */
final class TransactionAdministration {
    private final Client client;
    private final Admin admin;

    TransactionAdministration(Client client) {
        this.client = client;
        this.admin = client.admin;
    }

    /** The protocol is the one that this version's producer must speak. */
    void run(int protocol) throws Exception {
        Checks.check("transactions-speak-protocol-" + protocol, () -> speaks(protocol));
        Checks.check("transactions-admin-lists-and-describes", this::listsAndDescribes);
        Checks.check("transactions-admin-fences", this::fences);
    }

    private static Producer<byte[], byte[]> producer(String id) {
        return Records.transactional(id, "transaction.timeout.ms", "50000");
    }

    private TransactionDescription described(String id) throws Exception {
        return admin.describeTransactions(List.of(id)).description(id).get();
    }

    private List<String> listed(ListTransactionsOptions filter) throws Exception {
        return admin.listTransactions(filter).all().get().stream().map(TransactionListing::transactionalId).toList();
    }

    /** In protocol 1 a producer keeps its epoch. In protocol 2 (KIP-890) each end raises it. */
    private void speaks(int protocol) throws Exception {
        var topic = client.newTopic("protocol", 1);
        var id = Checks.unique("transactional");
        try (var producer = producer(id)) {
            for (int ended = 0; ended < 3; ended++) {
                Transactions.beginWith(producer, topic, "value", 1);
                Checks.equal(described(id).producerEpoch(), protocol == 1 ? 0 : ended);
                producer.commitTransaction();
            }
        }
    }

    private void listsAndDescribes() throws Exception {
        var topic = client.newTopic("described", 2);
        var here = new TopicPartition(topic, 0);
        var id = Checks.unique("transactional");
        Checks.equal(Checks.refusal(() -> described(id)), "TransactionalIdNotFoundException");
        Records.send(List.of(Transactions.record(topic, 0, "before")), "enable.idempotence", "false");
        try (var producer = producer(id)) {
            Checks.equal(described(id).state(), TransactionState.EMPTY);
            long before = System.currentTimeMillis();
            Transactions.beginWith(producer, topic, "open", 2);
            var open = described(id);
            Checks.equal(open.state(), TransactionState.ONGOING);
            Checks.equal(open.topicPartitions(), Set.of(here, new TopicPartition(topic, 1)));
            Checks.equal(open.transactionTimeoutMs(), 50_000L);
            long start = open.transactionStartTimeMs().orElseThrow();
            Checks.isTrue(before - 1000 <= start && start <= System.currentTimeMillis() + 1000, "begun at " + start);

            var byProducer = new ListTransactionsOptions().filterProducerIds(List.of(open.producerId()));
            Checks.equal(listed(byProducer), List.of(id));
            Checks.equal(listed(byProducer.filterStates(List.of(TransactionState.ONGOING))), List.of(id));
            Checks.equal(listed(byProducer.filterOnDuration(3_600_000)), List.of());
            Checks.equal(openInPartition(here), Map.of(open.producerId(), OptionalLong.of(1)));

            producer.commitTransaction();
            Checks.eventually("it is complete", () -> described(id).state() == TransactionState.COMPLETE_COMMIT);
            Checks.equal(described(id).topicPartitions(), Set.of());
            Checks.equal(listed(byProducer.filterOnDuration(-1)), List.of());
            Checks.equal(openInPartition(here), Map.of(open.producerId(), OptionalLong.empty()));
        }
    }

    /** Where the open transaction of each producer begins. */
    private Map<Long, OptionalLong> openInPartition(TopicPartition partition) throws Exception {
        var producers = admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers();
        Checks.equal(producers.size(), 1);
        return Map.of(producers.get(0).producerId(), producers.get(0).currentTransactionStartOffset());
    }

    private void fences() throws Exception {
        var topic = client.newTopic("fenced", 1);
        var id = Checks.unique("transactional");
        try (var producer = producer(id)) {
            Transactions.beginWith(producer, topic, "open", 1);
            Records.send(List.of(Transactions.record(topic, 0, "behind")));
            admin.fenceProducers(List.of(id)).all().get();
            Checks.equal(Records.values(Records.read(topic, 0, 1, Transactions.COMMITTED)), List.of("behind"));
            Transactions.refused(producer::commitTransaction, "ProducerFencedException");
        }
    }
}
