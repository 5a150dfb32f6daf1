import static java.lang.System.getenv;

import java.nio.file.Files;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The login program of Java's client: see security/clients.py. */
public final class Login {
    private static final String SECURITY = "org.apache.kafka.common.security.";
    private static final String TOPIC = getenv("TOPIC");

    private Login() {}

    public static void main(String[] arguments) throws Exception {
        var settings = settings();
        int sent = produce(settings);
        settings.putAll(Map.of("group.id", TOPIC, "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            for (int read = 0; read < sent; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (Integer.parseInt(record.value()) != read++) {
                        throw new AssertionError("out of order: " + record);
                    }
                }
            }
        }
    }

    private static int produce(Map<String, Object> settings) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            // Without a right, this fails once; each send would wait for metadata of its own.
            producer.partitionsFor(TOPIC);
            // A JVM on a busy machine can spend the whole duration on connecting, so count instead.
            int renewals = getenv("DURATION").equals("0") ? 0 : 4;
            int sent = 0;
            do {
                var results = new ArrayList<Future<?>>();
                while (results.size() < 100) {
                    results.add(producer.send(new ProducerRecord<>(TOPIC, 0, null, Integer.toString(sent++))));
                }
                for (var result : results) {
                    result.get();
                }
            } while (reauthentications(producer) < renewals);
            return sent;
        }
    }

    private static double reauthentications(KafkaProducer<?, ?> producer) {
        return producer.metrics().values().stream()
                .filter(metric -> metric.metricName().name().equals("successful-reauthentication-total"))
                .mapToDouble(metric -> (double) metric.metricValue())
                .sum();
    }

    private static Map<String, Object> settings() throws Exception {
        var mechanism = getenv("MECHANISM");
        var settings = new HashMap<String, Object>(Map.of(
                "bootstrap.servers", getenv("BOOTSTRAP"), "ssl.truststore.type", "PEM", "ssl.truststore.location", getenv("CA")));
        if (mechanism.equals("SSL")) {
            settings.putAll(Map.of(
                    "security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.keystore.location", getenv("CERTIFICATE")));
            return settings;
        }
        settings.putAll(Map.of("security.protocol", "SASL_SSL", "sasl.mechanism", mechanism));
        if (mechanism.equals("OAUTHBEARER")) {
            var url = "file:" + Files.writeString(Files.createTempFile("token", ""), getenv("SECRET"));
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            settings.put("sasl.oauthbearer.token.endpoint.url", url);
            settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
        } else {
            var module = SECURITY + (mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule");
            settings.put("sasl.jaas.config",
                    "%s required username=\"%s\" password=\"%s\";".formatted(module, getenv("LOGIN"), getenv("SECRET")));
        }
        return settings;
    }
}
