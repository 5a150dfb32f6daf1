/** Kafka's tools on a {@link TieredTopic}. */
final class TieredTools {
    private TieredTools() {}

    static void run() throws InterruptedException {
        Checks.checkIfNamed("tiered-get-offsets", TieredTopic.LIMIT, TieredTools::offsets);
        Checks.checkIfNamed("tiered-delete-records", TieredTopic.LIMIT, TieredTools::deleteRecords);
    }

    private static void offsets() throws Exception {
        try (var topic = new TieredTopic()) {
            hasOffset(topic, "earliest", 0);
            hasOffset(topic, "earliest-local", topic.localStart());
            hasOffset(topic, "latest-tiered", topic.localStart() - 1);
            hasOffset(topic, "latest", topic.end());
            hasOffset(topic, 1, 0);
            hasOffset(topic, topic.inStore().timestamp(), topic.inStore().offset());
            hasOffset(topic, topic.last().timestamp(), topic.last().offset());
        }
    }

    private static void deleteRecords() throws Exception {
        try (var topic = new TieredTopic()) {
            long localStart = topic.localStart();
            long inStore = topic.inStore().offset();
            deleteBefore(topic, inStore);
            hasOffset(topic, "earliest-local", localStart);
            Checks.eventually("only objects with later records are left", () -> topic.objectEnds().get(0) > inStore);

            deleteBefore(topic, localStart + 1);
            hasOffset(topic, "earliest-local", localStart + 1);
            Checks.eventually("no object is left", () -> topic.objectEnds().isEmpty());
        }
    }

    private static void deleteBefore(TieredTopic topic, long start) throws Exception {
        var json = Tools.file("{\"version\": 1, \"partitions\": [{\"topic\": \"%s\", \"partition\": 0, \"offset\": %d}]}"
                .formatted(TieredTopic.NAME, start));
        Tools.says(Tool.run("DeleteRecordsCommand", "--bootstrap-server", topic.address, "--offset-json-file", json),
                "low_watermark: " + start + "$");
        hasOffset(topic, "earliest", start);
        hasOffset(topic, 1, start);
        topic.readsFrom(start);
        Checks.equal(Checks.refusal(() -> {
            topic.readsFrom(start - 1);
            return "a deleted record";
        }), "OffsetOutOfRangeException");
    }

    private static void hasOffset(TieredTopic topic, Object time, long offset) throws Exception {
        Tools.says(Tool.run("GetOffsetShell", "--bootstrap-server", topic.address, "--topic", TieredTopic.NAME, "--time", time),
                "^" + TieredTopic.NAME + ":0:" + offset + "$");
    }
}
