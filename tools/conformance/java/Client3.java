import org.apache.kafka.clients.consumer.Consumer;

/** Java's client 3: the last that speaks the first protocol of transactions to a broker that has both. */
final class Client3 extends Client2 {
    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        new Client3().run();
    }

    @Override
    void more() throws Exception {
        new TransactionAdministration(this).run(1);
    }

    @Override
    boolean guardsOffsets() {
        return true;
    }

    @Override
    Transactions.Membership membership(Consumer<?, ?> consumer, String group) {
        var member = consumer.groupMetadata();
        return (producer, offsets) -> producer.sendOffsetsToTransaction(offsets, member);
    }
}
