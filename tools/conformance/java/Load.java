import java.io.IOException;
import java.time.Instant;
import java.util.Collection;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * What the transactional loads of bench/scripts share. Their first argument is the cluster's address.
 *
 * <p>For each line of standard input a load prints how much it has sent, how much it has read, and its aborts. At the end of that
 * input it verifies its topics. An error that leaves any thread ends the program with 1.
 */
abstract class Load {
    final AtomicLong aborts = new AtomicLong();

    record Progress(long sent, long read) {}

    Load(String address) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Checks.bootstrap = address;
    }

    static synchronized void fail(Throwable error) {
        error.printStackTrace();
        System.out.println("fatal in " + Thread.currentThread().getName() + ": " + error + ", caused by " + error.getCause());
        Runtime.getRuntime().halt(1);
    }

    static Thread start(String name, Checks.Body work) {
        var thread = new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                fail(error);
            }
        }, name);
        thread.start();
        return thread;
    }

    final void reportUntilInputEnds(Supplier<Progress> progress) throws IOException {
        for (int next; (next = System.in.read()) >= 0; ) {
            if (next == '\n') {
                var now = progress.get();
                System.out.println(now.sent + " " + now.read + " " + aborts);
            }
        }
    }

    /** It logs the acknowledgements that take over a second. */
    static KafkaProducer<String, String> producer(String... settings) {
        return new KafkaProducer<>(Records.config(settings), new StringSerializer(), new StringSerializer()) {
            @Override
            public Future<RecordMetadata> send(ProducerRecord<String, String> record, Callback callback) {
                var began = Instant.now();
                return super.send(record, (written, error) -> {
                    var ended = Instant.now();
                    if (ended.isAfter(began.plusSeconds(1))) {
                        System.err.println("slow: " + record.topic() + "-" + record.partition() + " " + began + " " + ended);
                    }
                    if (callback != null) {
                        callback.onCompletion(written, error);
                    }
                });
            }
        };
    }

    static KafkaProducer<String, String> transactional(String id) {
        var producer = producer("transactional.id", id);
        retryTimeouts(producer::initTransactions);
        return producer;
    }

    /** After a fatal error, this throws. */
    final void abort(KafkaProducer<?, ?> producer) {
        retryTimeouts(producer::abortTransaction);
        aborts.incrementAndGet();
    }

    /** After a timeout, a producer allows only the same call. */
    static void retryTimeouts(Runnable call) {
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException error) {
                error.printStackTrace();
            }
        }
    }

    /** Unless the settings differ, it reads committed records from the first on, and commits only what it is told to. */
    static KafkaConsumer<String, String> consumer(String... settings) {
        var config = Records.config("isolation.level", "read_committed", "enable.auto.commit", "false", "auto.offset.reset", "earliest");
        config.putAll(Records.config(settings));
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** Polls up to the high watermarks. A transaction that stays open keeps the consumer from them. */
    static void pollToEnd(KafkaConsumer<?, ?> consumer, Collection<TopicPartition> partitions, Runnable poll) {
        try (var uncommitted = consumer("isolation.level", "read_uncommitted")) {
            Records.pollUpTo(uncommitted.endOffsets(partitions), consumer, poll);
        }
    }
}
