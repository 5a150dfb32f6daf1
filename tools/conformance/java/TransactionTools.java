import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.TopicPartition;

/** Kafka's own tools on transactions: at a broker that runs, and in the files of one that has stopped. */
final class TransactionTools {
    private TransactionTools() {}

    static void run() throws Exception {
        Checks.check("transactions-in-kafka-transactions", TransactionTools::shown);
        Checks.check("transactions-aborted-by-kafka-transactions", () -> ended(false));
        Checks.check("transactions-terminated-by-kafka-transactions", () -> ended(true));
        Checks.check("transactions-hanging-found-by-kafka-transactions", TransactionTools::hanging);
        Checks.check("transactions-of-the-message-copier", TransactionTools::copier);
        Checks.check("transactions-in-kafka-dump-log", Duration.ofMinutes(2), TransactionTools::dumped);
    }

    private static String transactions(Object... arguments) throws Exception {
        return Tools.run("TransactionsCommand", arguments);
    }

    private static void shown() throws Exception {
        var topic = Tools.newTopic("shown", 2);
        var id = Checks.unique("transactional");
        try (var producer = Records.transactional(id)) {
            Transactions.beginWith(producer, topic, "committed", 1);
            producer.commitTransaction();
            Transactions.beginWith(producer, topic, "open", 2);
            var listed = transactions("list");
            Tools.says(listed, "^" + id + "\\s+\\d+\\s+\\d+\\s+Ongoing");
            var producerId = Checks.all(listed, "^" + id + "\\s+\\d+\\s+(\\d+)").get(0);
            Checks.equal(Checks.all(transactions("list", "--transactional-id-pattern", id + ".*"), "^(\\S+)\\s+\\d"), List.of(id));
            // Coordinator, id, producer id, epoch, state, time-out, start, duration, partitions.
            Tools.says(transactions("describe", "--transactional-id", id), "^\\d+\\s+" + id + "\\s+" + producerId
                    + "\\s+1\\s+Ongoing\\s+60000\\s+\\d{13}\\s+-?\\d+\\s+" + topic + "-\\d," + topic + "-\\d");
            // Producer id, epoch, epoch of the coordinator, sequence, time, first offset of the transaction.
            Tools.says(transactions("describe-producers", "--topic", topic, "--partition", 0),
                    "^" + producerId + "\\s+1\\s+\\d+\\s+0\\s+\\d{13}\\s+2\\s*$");
            // Any that is open is old enough then, and the tool asks its coordinator.
            for (var where : List.of(List.of("--topic", topic), List.of("--broker-id", Tools.broker()))) {
                var hanging = transactions("find-hanging", "--max-transaction-timeout", 0, where.get(0), where.get(1));
                Tools.says(hanging, "^Topic\\s+Partition\\s+ProducerId");
                Checks.isTrue(!hanging.contains(topic), hanging);
            }
            producer.abortTransaction();
            Checks.eventually("it is complete", () -> transactions("describe", "--transactional-id", id).contains("CompleteAbort"));
        }
    }

    /** By its transactional id, or by its place in one partition. */
    private static void ended(boolean byId) throws Exception {
        var topic = Tools.newTopic("ended", 2);
        var id = Checks.unique("transactional");
        var producer = Records.transactional(id);
        try {
            Transactions.beginWith(producer, topic, "open", 2);
            Records.send(List.of(Transactions.record(topic, 0, "behind"), Transactions.record(topic, 1, "behind")));
            if (byId) {
                transactions("forceTerminateTransaction", "--transactionalId", id);
            } else {
                transactions("abort", "--topic", topic, "--partition", 0, "--start-offset", 0);
            }
            // Asked for one partition, Kafka aborts only there, and lets the producer commit the rest.
            boolean whole = byId || Checks.AGAINST_CORELOG;
            for (int partition = 0; partition < (whole ? 2 : 1); partition++) {
                Checks.equal(Records.values(Records.read(topic, partition, 1, Transactions.COMMITTED)), List.of("behind"));
            }
            if (whole) {
                Transactions.refused(producer::commitTransaction, "ProducerFencedException");
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    /** The coordinator's records are lost while a transaction is open. The tool finds it, and its abort frees the readers. */
    private static void hanging() throws Exception {
        var folder = Checks.folder();
        Producer<byte[], byte[]> producer;
        try (var broker = BrokerProcess.corelog(folder, "127.0.0.1:0", "transaction.state.log.num.partitions=1")) {
            Records.send(List.of(Transactions.record("hanging", 0, "before")), "bootstrap.servers", broker.address);
            producer = Records.transactional("hanging", "bootstrap.servers", broker.address);
            Transactions.beginWith(producer, "hanging", "open", 1);
            Records.send(List.of(Transactions.record("hanging", 0, "behind")), "bootstrap.servers", broker.address);
        }
        producer.close(Duration.ZERO);
        var data = folder.resolve("corelog");
        Files.write(data.resolve("data/__transaction_state-0/00000000000000000000.log"), new byte[0]);
        var repair = new ProcessBuilder(System.getenv("CORELOG"), "log", "repair", "--partition", "__transaction_state-0",
                "--accept", "--apply", data.toString()).redirectErrorStream(true).start();
        var told = new String(repair.getInputStream().readAllBytes());
        Checks.isTrue(repair.waitFor() == 0, told);

        try (var broker = BrokerProcess.corelog(folder, "127.0.0.1:0")) {
            Object[] find = {"--bootstrap-server", broker.address, "find-hanging", "--max-transaction-timeout", 0, "--topic", "hanging"};
            // Topic, partition, producer id, epoch, epoch of the coordinator, first offset.
            Tools.says(Tool.run("TransactionsCommand", find), "^hanging\\s+0\\s+\\d+\\s+0\\s+-1\\s+1\\s");
            Tool.run("TransactionsCommand", "--bootstrap-server", broker.address, "abort", "--topic", "hanging",
                    "--partition", 0, "--start-offset", 1);
            var read = Records.read("hanging", 0, 2, Records.and(Transactions.COMMITTED, "bootstrap.servers", broker.address));
            Checks.equal(Records.values(read), List.of("before", "behind"));
            Checks.equal(Checks.all(Tool.run("TransactionsCommand", find), "^(hanging)"), List.of());
        }
    }

    /** The program of Kafka's own system tests, which aborts at random. */
    private static void copier() throws Exception {
        var from = Tools.newTopic("from", 1);
        var to = Tools.newTopic("to", 1);
        var values = Client.range(0, 500).stream().map(String::valueOf).toList();
        Records.send(values.stream().map(value -> Transactions.record(from, 0, value)).toList());
        Tool.run("TransactionalMessageCopier", "--broker-list", Checks.bootstrap, "--input-topic", from,
                "--input-partition", 0, "--output-topic", to, "--consumer-group", Checks.unique("copier"),
                "--transactional-id", Checks.unique("copier"), "--transaction-size", 20, "--enable-random-aborts");
        Checks.equal(Records.values(Records.read(to, 0, values.size(), Transactions.COMMITTED)), values);
    }

    private static void dumped() throws Exception {
        var folder = Checks.folder();
        var settings = new String[] {"transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"};
        var data = folder.resolve(Checks.AGAINST_CORELOG ? "corelog/data" : "kafka/data");
        var broker = Checks.AGAINST_CORELOG
                ? BrokerProcess.corelog(folder, "127.0.0.1:0", settings) : BrokerProcess.kafka(folder, settings);
        try (broker) {
            commitAbortAndCommit("bootstrap.servers", broker.address);
        }
        // Only a clean stop brings all from the journal into the segments. The folder does not outlive this program.
        System.err.println(broker.lastWords());
        Checks.isTrue(!Checks.AGAINST_CORELOG || broker.exitCode() == 0, "the broker ended with " + broker.exitCode());

        var segment = dump(data.resolve("dumped-0"), ".log", "--print-data-log");
        Checks.equal(Checks.all(segment, "^baseOffset.* (isTransactional: \\w+ isControl: \\w+) .*isvalid: true").size(), 6);
        Checks.equal(Checks.all(segment, "(?:payload|endTxnMarker): (\\w+)"), List.of("kept", "COMMIT", "dropped", "ABORT", "last", "COMMIT"));
        // A marker has the epoch of the next transaction.
        Checks.equal(Checks.all(segment, "^baseOffset.* producerEpoch: (\\d+) .*isTransactional: true"), List.of("0", "1", "1", "2", "2", "3"));
        var producerId = Checks.all(segment, " producerId: (\\d+)").get(0);

        Checks.equal(Checks.all(dump(data.resolve("dumped-0"), ".txnindex"), "^(version: .*)"),
                List.of("version: 0 producerId: " + producerId + " firstOffset: 2 lastOffset: 3 lastStableOffset: 4"));

        var state = dump(data.resolve("__transaction_state-0"), ".log", "--transaction-log-decoder");
        Tools.says(state, "key: \\{\"type\":\"?0\"?,\"data\":\\{\"transactionalId\":\"dumped\"}}");
        Tools.says(state, "\"producerId\":" + producerId + ",.*\"transactionTimeoutMs\":60000,.*\"topic\":\"dumped\",\"partitionIds\":\\[0]");
        // Each transaction takes in the partition, and then the group's. Corelog may leave the record of Complete out.
        var commit = " Ongoing Ongoing PrepareCommit( CompleteCommit)?";
        Tools.says(String.join(" ", Checks.all(state, "\"transactionStatus\":\"(\\w+)")),
                "^Empty" + commit + commit.replace("Commit", "Abort") + commit + "$");

        var offsets = dump(data.resolve("__consumer_offsets-0"), ".log", "--offsets-decoder");
        Checks.equal(Checks.all(offsets, "(?:\"offset\":|endTxnMarker: )(\\w+)"), List.of("4", "COMMIT", "7", "ABORT", "4", "COMMIT"));
    }

    private static void commitAbortAndCommit(String... broker) throws Exception {
        try (var producer = Records.transactional("dumped", broker);
                var consumer = Records.consumer(Records.and(broker, "group.id", "dumped"));
                var admin = Admin.create(Records.config(broker))) {
            for (var value : List.of("kept", "dropped", "last")) {
                Transactions.beginWith(producer, "dumped", value, 1);
                var offset = new OffsetAndMetadata(value.length());
                producer.sendOffsetsToTransaction(Map.of(new TopicPartition("dumped", 0), offset), consumer.groupMetadata());
                if (value.equals("dropped")) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                }
                Checks.eventually("it is complete", () -> admin.describeTransactions(List.of("dumped")).all().get()
                        .get("dumped").state().toString().startsWith("Complete"));
            }
        }
    }

    /** What kafka-dump-log says of the files of a partition that have this ending. */
    static String dump(Path partition, String ending, Object... options) throws Exception {
        try (var files = Files.list(partition)) {
            var names = files.map(Path::toString).filter(name -> name.endsWith(ending)).sorted().toList();
            Checks.isTrue(!names.isEmpty(), partition.getFileName() + " has no " + ending);
            var arguments = new ArrayList<Object>(List.of("--files", String.join(",", names)));
            arguments.addAll(List.of(options));
            var told = Tool.runUndisturbed("DumpLogSegments", arguments.toArray());
            Checks.isTrue(!Pattern.compile("(?i)invalid|isvalid: false|error|unknown|mismatch|non-consecutive").matcher(told).find(), told);
            return told;
        }
    }
}
