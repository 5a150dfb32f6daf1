import java.time.Duration;
import java.util.List;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Kafka's tools for share groups, on a topic of one partition and a group that starts at its first record. */
record ShareTools(String topic, String group) {
    private static final Duration LIMIT = Duration.ofSeconds(120);

    static void run() throws InterruptedException {
        Checks.check("kafka-console-share-consumer", LIMIT, () -> withRecords(3).console());
        Checks.check("kafka-share-groups", LIMIT, () -> withRecords(10).administration());
        Checks.check("kafka-share-consumer-perf-test", LIMIT, () -> withRecords(5000).perfTest());
    }

    private static ShareTools withRecords(int count) throws Exception {
        var tools = new ShareTools(Tools.newTopic("jobs", 1), Checks.unique("workers"));
        Tools.run("ConfigCommand", "--alter", "--group", tools.group, "--add-config", "share.auto.offset.reset=earliest");
        Tools.produce(tools.topic, count);
        return tools;
    }

    private void console() throws Exception {
        var released = Tools.run("consumer.ConsoleShareConsumer", "--topic", topic, "--group", group, "--max-messages", 3,
                "--formatter-property", "print.delivery=true", "--release");
        Tools.says(released, "^Delivery:1\\svalue 0$");
        var accepted = Tools.run("consumer.ConsoleShareConsumer", "--topic", topic, "--group", group, "--max-messages", 3,
                "--formatter-property", "print.delivery=true");
        Tools.says(accepted, "^Delivery:2\\svalue 0$");
        awaitOffsets(3, 0);
    }

    private void administration() throws Exception {
        var config = Records.config("group.id", group, "client.id", "the-member");
        try (var member = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            member.subscribe(List.of(topic));
            for (int count = 0; count < 10; member.commitSync()) {
                count += member.poll(Duration.ofMillis(100)).count();
            }
            awaitOffsets(10, 0);
            Tools.says(shareGroups("--list", "--state"), "^" + group + "\\s+Stable");
            Tools.says(Tools.run("GroupsCommand", "--list", "--share"), "^" + group + "\\s+Share\\s+share");
            Tools.says(shareGroups("--describe", "--group", group, "--state"), "Stable\\s+1\\s*$");
            Tools.says(shareGroups("--describe", "--group", group, "--members"), "the-member\\s+1\\s+" + topic + ":0");
            Tools.says(Tool.refused("consumer.group.ShareGroupCommand", Tools.withServer("--delete", "--group", group)),
                    "(?i)not empty");
        }
        Checks.eventually("it is empty", () -> shareGroups("--describe", "--group", group, "--state").contains("Empty"));
        shareGroups("--reset-offsets", "--group", group, "--topic", topic, "--to-earliest", "--execute");
        awaitOffsets(0, 10);
        Tools.says(shareGroups("--delete-offsets", "--group", group, "--topic", topic), topic + "\\s+Successful");
        Checks.eventually("it has no offsets", () -> !shareGroups("--describe", "--group", group).contains(topic));
        Tools.says(shareGroups("--delete", "--group", group), "was successful");
        Checks.isTrue(!shareGroups("--list").contains(group), "the deleted group is listed");
    }

    private void perfTest() throws Exception {
        Tools.says(Tools.run("ShareConsumerPerformance", "--topic", topic, "--group", group, "--num-records", 5000,
                "--threads", 2, "--timeout", 60_000), ", 5000, ");
        awaitOffsets(5000, 0);
    }

    private void awaitOffsets(int start, int lag) throws Exception {
        // Kafka may show an older start offset.
        var row = Pattern.compile(topic + " +0 +" + (Checks.AGAINST_CORELOG ? start : "\\d+") + " +" + lag + "\\b");
        Checks.eventually("the start offset is " + start + ", and the lag " + lag,
                () -> row.matcher(shareGroups("--describe", "--group", group)).find());
    }

    private static String shareGroups(Object... arguments) throws Exception {
        return Tool.runUndisturbed("consumer.group.ShareGroupCommand", Tools.withServer(arguments));
    }
}
