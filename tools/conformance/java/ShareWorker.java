import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Java's share consumer as a worker of rig/share_ledger.py. It takes the acknowledgement mode and the acquire mode. */
record ShareWorker(KafkaShareConsumer<String, String> consumer) {
    private static final long WORK_MS = 10;

    private record Position(TopicPartition partition, long offset) {}

    public static void main(String[] arguments) throws InterruptedException {
        Checks.bootstrap = arguments[0];
        var config = Records.config("group.id", arguments[1],
                "share.acknowledgement.mode", arguments[3], "share.acquire.mode", arguments[4]);
        var worker = new ShareWorker(new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer()));
        worker.consumer.subscribe(List.of(arguments[2].split(",")));
        if (arguments[3].equals("explicit")) {
            worker.acknowledgeExplicitly();
        } else {
            worker.acknowledgeByPolling();
        }
    }

    private void acknowledgeExplicitly() throws InterruptedException {
        while (true) {
            var records = poll();
            report("processed", records.stream().filter(it -> decision(it) != AcknowledgeType.RELEASE).map(it -> it.value()));
            records.forEach(it -> consumer.acknowledge(it, decision(it)));
            var confirmed = new HashSet<TopicPartition>();
            consumer.commitSync().forEach((partition, error) -> {
                if (error.isEmpty()) {
                    confirmed.add(partition.topicPartition());
                }
            });
            records.removeIf(it -> !confirmed.contains(partition(it)));
            report("accepted", records.stream().filter(it -> decision(it) == AcknowledgeType.ACCEPT).map(it -> it.value()));
            report("rejected", records.stream().filter(it -> decision(it) == AcknowledgeType.REJECT).map(it -> it.value()));
        }
    }

    /** The next fetch carries the acknowledgements. */
    private void acknowledgeByPolling() throws InterruptedException {
        var numbers = new HashMap<Position, String>();
        consumer.setAcknowledgementCommitCallback((acknowledged, error) -> {
            if (error == null) {
                acknowledged.forEach((partition, offsets) -> report("accepted",
                        offsets.stream().map(it -> numbers.get(new Position(partition.topicPartition(), it)))));
            }
        });
        while (true) {
            var records = poll();
            records.forEach(it -> numbers.put(new Position(partition(it), it.offset()), it.value()));
            report("processed", records.stream().map(it -> it.value()));
        }
    }

    private List<ConsumerRecord<String, String>> poll() throws InterruptedException {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        while (records.isEmpty()) {
            consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
        }
        Thread.sleep(WORK_MS);
        return records;
    }

    private static AcknowledgeType decision(ConsumerRecord<String, String> record) {
        int ending = Integer.parseInt(record.value()) % 1000;
        if (ending == 7 && record.deliveryCount().orElseThrow() == 1) {
            return AcknowledgeType.RELEASE;
        }
        return ending == 13 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
    }

    private static TopicPartition partition(ConsumerRecord<?, ?> record) {
        return new TopicPartition(record.topic(), record.partition());
    }

    private static void report(String word, Stream<String> numbers) {
        System.out.println(word + " " + numbers.collect(Collectors.joining(" ")));
    }
}
