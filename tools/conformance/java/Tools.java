import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/** Kafka's own command-line tools against a broker. */
final class Tools {
    private Tools() {}

    public static void main(String[] arguments) throws Exception {
        Checks.begin(arguments, Records.version());
        Checks.check("kafka-topics", Tools::topics);
        Checks.check("kafka-configs-of-topics", Tools::topicConfigs);
        Checks.check("kafka-configs-of-brokers", Tools::brokerConfigs);
        Checks.check("kafka-configs-of-groups", Tools::groupConfigs);
        Checks.check("kafka-configs-of-clients", Tools::clientConfigs);
        Checks.check("kafka-client-metrics", Tools::clientMetrics);
        Checks.check("kafka-console-producer-and-consumer", Tools::console);
        Checks.check("kafka-console-consumer-of-offsets", Tools::consoleOfOffsets);
        Checks.check("kafka-consumer-groups", Tools::consumerGroups);
        Checks.check("kafka-consumer-groups-reset-offsets", Tools::resetOffsets);
        Checks.check("kafka-groups", Tools::groups);
        Checks.check("kafka-get-offsets", Tools::offsets);
        Checks.check("kafka-delete-records", Tools::deleteRecords);
        Checks.check("kafka-log-dirs", Tools::logDirs);
        Checks.check("kafka-broker-api-versions", Tools::apiVersions);
        Checks.check("kafka-cluster", Tools::cluster);
        Checks.check("kafka-features", Tools::features);
        Checks.check("kafka-metadata-quorum", Tools::quorum);
        Checks.check("kafka-leader-election", Tools::election);
        Checks.check("kafka-reassign-partitions", Tools::reassign);
        Checks.check("kafka-transactions-describe-producers", Tools::producers);
        Checks.check("kafka-acls", Tools::acls);
        Checks.check("kafka-producer-and-consumer-perf-test", Tools::perfTests);
        Checks.check("kafka-e2e-latency", Tools::latency);
        Checks.check("kafka-verifiable-producer-and-consumer", Tools::verifiable);
        Checks.check("kafka-streams-application-reset", Tools::streamsReset);
        ShareTools.run();
        TransactionTools.run();
        TieredTools.run();
        if (Checks.BROKERS >= 3) {
            Moves.check();
        }
        Checks.end();
    }

    static String run(String tool, Object... arguments) throws Exception {
        return Tool.run(tool, withServer(arguments));
    }

    static Object[] withServer(Object... arguments) {
        var all = new ArrayList<Object>(List.of("--bootstrap-server", Checks.bootstrap));
        all.addAll(List.of(arguments));
        return all.toArray();
    }

    static void says(String told, String pattern) {
        Checks.isTrue(Pattern.compile(pattern, Pattern.MULTILINE).matcher(told).find(), "no " + pattern + " in " + told);
    }

    static String newTopic(String what, int partitions, Object... more) throws Exception {
        var topic = Checks.unique(what);
        var arguments = new ArrayList<Object>(List.of("--create", "--topic", topic, "--partitions", partitions));
        arguments.addAll(List.of(more));
        says(run("TopicCommand", arguments.toArray()), "^Created topic " + topic);
        // Apache Kafka's controller answers before its brokers know of the topic.
        Checks.eventually("the topic is listed", () -> run("TopicCommand", "--list").contains(topic));
        return topic;
    }

    private static String lines(String... lines) {
        return String.join("\n", lines) + "\n";
    }

    /** Puts values of one line each into a topic, through the console producer. */
    static void produce(String topic, int count) throws Exception {
        var values = IntStream.range(0, count).mapToObj(i -> "value " + i).toArray(String[]::new);
        Tool.runWithInput(lines(values), "ConsoleProducer", withServer("--topic", topic));
    }

    static Path file(String text) throws Exception {
        return Files.writeString(Files.createTempFile("tools", ".json"), text);
    }

    private static void topics() throws Exception {
        var topic = newTopic("topics", 2, "--config", "cleanup.policy=compact", "--replication-factor", 1);
        says(run("TopicCommand", "--describe", "--topic", topic),
                "PartitionCount: 2\\s+ReplicationFactor: 1\\s+Configs: \\S*cleanup.policy=compact");
        run("TopicCommand", "--alter", "--topic", topic, "--partitions", 3);
        Checks.eventually("it has 3 partitions", () -> run("TopicCommand", "--describe", "--topic", topic)
                .contains("Partition: 2"));
        says(run("TopicCommand", "--describe", "--topics-with-overrides"), topic);
        for (var filter : List.of("--under-replicated-partitions", "--unavailable-partitions",
                "--under-min-isr-partitions", "--at-min-isr-partitions")) {
            run("TopicCommand", "--describe", filter);
        }
        says(Tool.refused("TopicCommand", withServer("--create", "--topic", topic)), topic + ". (already )?exists");
        run("TopicCommand", "--create", "--topic", topic, "--if-not-exists");
        run("TopicCommand", "--delete", "--topic", topic);
        Checks.eventually("it is gone", () -> !run("TopicCommand", "--list").contains(topic));
    }

    private static String configs(Object... arguments) throws Exception {
        return run("ConfigCommand", arguments);
    }

    private static void topicConfigs() throws Exception {
        var topic = newTopic("configs", 1);
        says(configs("--alter", "--topic", topic, "--add-config", "retention.ms=7200000,cleanup.policy=[compact,delete]"),
                "^Completed updating config");
        Checks.eventually("it is described", () -> configs("--describe", "--topic", topic)
                .contains("retention.ms=7200000"));
        says(configs("--describe", "--topic", topic), "cleanup.policy=compact,delete");
        says(configs("--describe", "--topic", topic, "--all"), "^\\s+segment.bytes=\\d+");
        configs("--alter", "--entity-type", "topics", "--entity-name", topic, "--delete-config", "retention.ms");
        Checks.eventually("it is gone", () -> !configs("--describe", "--topic", topic).contains("retention.ms"));
        says(Tool.refused("ConfigCommand", withServer("--alter", "--topic", topic, "--add-config", "retention.ms=long")),
                "retention.ms");
    }

    static String broker() throws Exception {
        var found = Pattern.compile("\\(id: (\\d+) ").matcher(run("BrokerApiVersionsCommand"));
        Checks.isTrue(found.find(), "no broker");
        return found.group(1);
    }

    private static void brokerConfigs() throws Exception {
        var broker = broker();
        says(configs("--describe", "--broker", broker, "--all"), "^\\s+log.segment.bytes=\\d+");
        says(configs("--alter", "--broker-defaults", "--add-config", "log.retention.ms=604800001"), "^Completed");
        Checks.eventually("it is described", () -> configs("--describe", "--entity-type", "brokers", "--entity-default")
                .contains("log.retention.ms=604800001"));
        says(configs("--alter", "--broker-defaults", "--delete-config", "log.retention.ms"), "^Completed");
        says(configs("--describe", "--broker-logger", broker), "=(INFO|WARN|ERROR|DEBUG|TRACE|OFF)");
    }

    private static void groupConfigs() throws Exception {
        var group = Checks.unique("group");
        configs("--alter", "--group", group, "--add-config", "consumer.session.timeout.ms=50000");
        Checks.eventually("it is described", () -> configs("--describe", "--group", group)
                .contains("consumer.session.timeout.ms=50000"));
        configs("--alter", "--group", group, "--delete-config", "consumer.session.timeout.ms");
    }

    private static void clientConfigs() throws Exception {
        var client = Checks.unique("client");
        configs("--alter", "--client", client, "--add-config", "producer_byte_rate=1000000000");
        Checks.eventually("it is described", () -> configs("--describe", "--client", client)
                .contains("producer_byte_rate=1.0E9"));
        configs("--alter", "--client", client, "--delete-config", "producer_byte_rate");
        configs("--describe", "--entity-type", "users");
        configs("--describe", "--entity-type", "ips");
    }

    private static void clientMetrics() throws Exception {
        var name = Checks.unique("metrics");
        run("ClientMetricsCommand", "--alter", "--name", name, "--metrics", "org.apache.kafka.producer.",
                "--interval", 60000, "--match", "client_id=none");
        Checks.eventually("it is listed", () -> run("ClientMetricsCommand", "--list").contains(name));
        says(run("ClientMetricsCommand", "--describe", "--name", name), "interval.ms=60000");
        run("ClientMetricsCommand", "--delete", "--name", name);
    }

    private static void console() throws Exception {
        var topic = newTopic("console", 1);
        var records = lines("h:1\tkey\tvalue", "h:2\tother\tsecond value", "NULL\tkey\tNULL");
        Tool.runWithInput(records, "ConsoleProducer", withServer("--topic", topic, "--reader-property", "parse.key=true",
                "--reader-property", "parse.headers=true", "--reader-property", "null.marker=NULL",
                "--compression-codec", "zstd"));
        var told = run("consumer.ConsoleConsumer", "--topic", topic, "--from-beginning", "--max-messages", 3,
                "--formatter-property", "print.key=true", "--formatter-property", "print.headers=true",
                "--formatter-property", "print.offset=true", "--formatter-property", "print.partition=true");
        says(told, "^Partition:0\tOffset:0\th:1\tkey\tvalue$");
        says(told, "^Partition:0\tOffset:1\th:2\tother\tsecond value$");
        says(told, "^Partition:0\tOffset:2\tNO_HEADERS\tkey\tnull$");
        says(run("consumer.ConsoleConsumer", "--topic", topic, "--partition", 0, "--offset", 1, "--max-messages", 1),
                "^second value$");
    }

    /** What the broker keeps of groups is read with Kafka's own formatter. */
    private static void consoleOfOffsets() throws Exception {
        var topic = newTopic("offsets", 1);
        produce(topic, 5);
        var group = Checks.unique("offsets");
        run("consumer.ConsoleConsumer", "--topic", topic, "--group", group, "--from-beginning", "--max-messages", 5);
        var count = Pattern.compile("PartitionCount: (\\d+)").matcher(
                run("TopicCommand", "--describe", "--topic", "__consumer_offsets"));
        Checks.isTrue(count.find(), "no __consumer_offsets");
        int partition = Math.abs(group.hashCode()) % Integer.parseInt(count.group(1));
        Checks.eventually("the commit is there", () -> run("consumer.ConsoleConsumer", "--topic", "__consumer_offsets",
                "--partition", partition, "--offset", "earliest", "--timeout-ms", 10_000, "--formatter",
                "org.apache.kafka.tools.consumer.OffsetsMessageFormatter").contains(group));
    }

    private static void consumerGroups() throws Exception {
        var topic = newTopic("groups", 2);
        produce(topic, 10);
        for (var protocol : List.of("classic", "consumer")) {
            var group = Checks.unique("groups");
            run("consumer.ConsoleConsumer", "--topic", topic, "--group", group, "--from-beginning", "--max-messages", 10,
                    "--command-property", "group.protocol=" + protocol);
            says(run("consumer.group.ConsumerGroupCommand", "--list"), "^" + group + "$");
            says(run("consumer.group.ConsumerGroupCommand", "--list", "--state", "--type"), group + "\\s+");
            Checks.eventually("all is committed", () -> Pattern.compile(group + "\\s+" + topic + "\\s+\\d\\s+(\\d+)\\s+\\1\\s+0")
                    .matcher(run("consumer.group.ConsumerGroupCommand", "--describe", "--group", group)).find());
            says(run("consumer.group.ConsumerGroupCommand", "--describe", "--group", group, "--state"), "Empty\\s+0");
            run("consumer.group.ConsumerGroupCommand", "--describe", "--group", group, "--members", "--verbose");
            says(run("consumer.group.ConsumerGroupCommand", "--delete-offsets", "--group", group, "--topic", topic),
                    topic + "\\s+0\\s+Successful");
            says(run("consumer.group.ConsumerGroupCommand", "--delete", "--group", group), "was successful");
        }
        run("consumer.group.ConsumerGroupCommand", "--describe", "--all-groups");
    }

    private static void resetOffsets() throws Exception {
        var topic = newTopic("reset", 1);
        produce(topic, 10);
        var group = Checks.unique("reset");
        for (var reset : List.of(List.of("4", "--to-offset", "4"), List.of("2", "--shift-by", "-2"),
                List.of("10", "--to-latest"), List.of("0", "--to-earliest"), List.of("0", "--by-duration", "PT1H"),
                List.of("10", "--to-datetime", "2100-01-01T00:00:00.000"), List.of("10", "--to-current"))) {
            var arguments = new ArrayList<Object>(List.of("--reset-offsets", "--execute", "--group", group, "--topic", topic));
            arguments.addAll(reset.subList(1, reset.size()));
            says(run("consumer.group.ConsumerGroupCommand", arguments.toArray()),
                    group + "\\s+" + topic + "\\s+0\\s+" + reset.get(0) + "\\s*$");
        }
    }

    private static void groups() throws Exception {
        var topic = newTopic("listed", 1);
        produce(topic, 1);
        var group = Checks.unique("listed");
        run("consumer.ConsoleConsumer", "--topic", topic, "--group", group, "--from-beginning", "--max-messages", 1);
        says(run("GroupsCommand", "--list"), "^" + group + "\\s+Classic\\s+consumer");
        says(run("GroupsCommand", "--list", "--consumer"), "^" + group);
    }

    private static void offsets() throws Exception {
        var topic = newTopic("ends", 2);
        produce(topic, 10);
        var told = run("GetOffsetShell", "--topic", topic);
        var ends = Arrays.stream(told.split("\n")).filter(line -> line.startsWith(topic))
                .mapToInt(line -> Integer.parseInt(line.substring(line.lastIndexOf(':') + 1).trim())).sum();
        Checks.equal(ends, 10);
        var one = newTopic("times", 1);
        produce(one, 5);
        for (var time : List.of("earliest:0", "latest:5", "max-timestamp:\\d", "earliest-local:0", "-1:5", "1:0")) {
            var asked = time.split(":");
            says(run("GetOffsetShell", "--topic-partitions", one + ":0", "--time", asked[0]), "^" + one + ":0:" + asked[1]);
        }
    }

    private static void deleteRecords() throws Exception {
        var topic = newTopic("deleted", 1);
        produce(topic, 10);
        var json = file("{\"version\": 1, \"partitions\": [{\"topic\": \"" + topic + "\", \"partition\": 0, \"offset\": 4}]}");
        says(run("DeleteRecordsCommand", "--offset-json-file", json), "low_watermark: 4");
        says(run("GetOffsetShell", "--topic", topic, "--time", "earliest"), "^" + topic + ":0:4$");
    }

    private static void logDirs() throws Exception {
        var topic = newTopic("dirs", 2);
        var told = run("LogDirsCommand", "--describe", "--topic-list", topic);
        says(told, "\"partition\":\"" + topic + "-0\"");
        says(told, "\"partition\":\"" + topic + "-1\"");
        says(told, "\"error\":null");
    }

    private static void apiVersions() throws Exception {
        var told = run("BrokerApiVersionsCommand");
        for (var api : List.of("Produce\\(0\\): .*\\[usable: \\d+\\]", "ConsumerGroupHeartbeat\\(68\\): 0 to 1")) {
            says(told, api);
        }
        var missing = Arrays.stream(told.split("\n")).filter(line -> line.contains("UNSUPPORTED"))
                .map(line -> line.trim().replaceAll("\\(.*", "")).sorted().distinct().collect(Collectors.joining(" "));
        Checks.remark(missing.isEmpty() ? "" : "not served: " + missing);
    }

    private static void cluster() throws Exception {
        says(Tool.run("ClusterTool", "cluster-id", "--bootstrap-server", Checks.bootstrap), "^Cluster ID: \\S+");
        says(Tool.run("ClusterTool", "list-endpoints", "--bootstrap-server", Checks.bootstrap), "127.0.0.1");
    }

    private static void features() throws Exception {
        var told = run("FeatureCommand", "describe");
        says(told, "^Feature: metadata.version\\s+SupportedMinVersion: \\S+\\s+SupportedMaxVersion: \\S+\\s+"
                + "FinalizedVersionLevel: \\S+");
        says(told, "^Feature: group.version\\s");
        if (Checks.AGAINST_CORELOG) {
            says(told, "^Feature: corelog.version\\s.*FinalizedVersionLevel: 8");
            says(run("FeatureCommand", "upgrade", "--feature", "corelog.version=8"), "was upgraded to 8");
        }
    }

    private static void quorum() throws Exception {
        says(run("MetadataQuorumCommand", "describe", "--status"), "^LeaderId:\\s+\\d+");
        says(run("MetadataQuorumCommand", "describe", "--replication"), "Leader\\s*$");
    }

    private static void election() throws Exception {
        var topic = newTopic("election", 1);
        run("LeaderElectionCommand", "--election-type", "preferred", "--all-topic-partitions");
        says(run("LeaderElectionCommand", "--election-type", "preferred", "--topic", topic, "--partition", 0),
                "Valid replica already elected for partitions.*" + topic + "-0");
    }

    private static void reassign() throws Exception {
        // They are made where the plan will have them, so that one broker is enough. `Moves` has several.
        var topic = Checks.unique("reassign");
        var broker = broker();
        run("TopicCommand", "--create", "--topic", topic, "--replica-assignment", broker + "," + broker);
        Checks.eventually("the topic is listed", () -> run("TopicCommand", "--list").contains(topic));
        var topics = file("{\"version\": 1, \"topics\": [{\"topic\": \"" + topic + "\"}]}");
        var told = run("reassign.ReassignPartitionsCommand", "--generate", "--broker-list", broker,
                "--topics-to-move-json-file", topics);
        var plan = told.substring(told.lastIndexOf("{\"version\""));
        var json = file(plan);
        says(run("reassign.ReassignPartitionsCommand", "--execute", "--reassignment-json-file", json),
                "Successfully started partition reassignments for " + topic + "-0," + topic + "-1");
        says(run("reassign.ReassignPartitionsCommand", "--verify", "--reassignment-json-file", json),
                "Reassignment of partition " + topic + "-1 is completed");
        says(run("reassign.ReassignPartitionsCommand", "--list"), "No partition reassignments found");
    }

    private static void producers() throws Exception {
        var topic = newTopic("producers", 1);
        run("ProducerPerformance", "--topic", topic, "--num-records", 10, "--throughput", -1, "--record-size", 10);
        says(run("TransactionsCommand", "describe-producers", "--topic", topic, "--partition", 0), "^\\d+\\s+0\\s+");
    }

    private static void acls() throws Exception {
        says(Tool.refused("AclCommand", withServer("--list")), "SecurityDisabledException");
    }

    private static void perfTests() throws Exception {
        var topic = newTopic("perf", 2);
        says(run("ProducerPerformance", "--topic", topic, "--num-records", 20000, "--throughput", -1, "--record-size", 100,
                "--command-property", "acks=all"), "^20000 records sent");
        for (var protocol : List.of("classic", "consumer")) {
            var told = run("ConsumerPerformance", "--topic", topic, "--num-records", 20000, "--timeout", 30000,
                    "--group", Checks.unique("perf"), "--command-property", "group.protocol=" + protocol);
            says(told, ", 20000, ");
        }
    }

    private static void latency() throws Exception {
        says(run("EndToEndLatency", "--topic", newTopic("latency", 1), "--num-records", 100, "--producer-acks", "all",
                "--record-size", 100), "^Avg latency: ");
    }

    private static void verifiable() throws Exception {
        var topic = newTopic("verifiable", 2);
        run("VerifiableProducer", "--topic", topic, "--max-messages", 200, "--repeating-keys", 7);
        for (var protocol : List.of("classic", "consumer")) {
            var told = run("VerifiableConsumer", "--topic", topic, "--max-messages", 200, "--group-protocol", protocol,
                    "--group-id", Checks.unique("verifiable"));
            says(told, "\"offsets_committed\"");
            var read = Pattern.compile("\"name\":\"records_consumed\",\"count\":(\\d+)").matcher(told).results()
                    .mapToInt(found -> Integer.parseInt(found.group(1))).sum();
            Checks.equal(read, 200);
        }
    }

    private static void streamsReset() throws Exception {
        var topic = newTopic("streams", 1);
        produce(topic, 3);
        var application = Checks.unique("application");
        run("consumer.ConsoleConsumer", "--topic", topic, "--group", application, "--from-beginning", "--max-messages", 3);
        says(run("StreamsResetter", "--application-id", application, "--input-topics", topic), "Topic: " + topic);
        says(run("consumer.group.ConsumerGroupCommand", "--describe", "--group", application),
                application + "\\s+" + topic + "\\s+0\\s+0\\s+3\\s+3");
    }
}
