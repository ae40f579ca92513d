// The Java client; mechanisms.py says what it reads and prints.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Visit {
    static final String SECURITY = "org.apache.kafka.common.security.";

    static Map<String, Object> settings(Map<String, String> visit) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", visit.get("address"), "security.protocol", visit.get("protocol"),
            "ssl.truststore.type", "PEM", "ssl.truststore.location", visit.get("authority")));
        if (visit.containsKey("identity")) {
            settings.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", visit.get("identity")));
        }
        String mechanism = visit.get("mechanism");
        if (mechanism == null) return settings;
        settings.put("sasl.mechanism", mechanism);
        if (mechanism.equals("OAUTHBEARER")) {
            String url = "file://" + visit.get("token");
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            settings.put("sasl.oauthbearer.token.endpoint.url", url);
            settings.put("sasl.login.callback.handler.class", SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler");
            settings.put("sasl.jaas.config", SECURITY + "oauthbearer.OAuthBearerLoginModule required;");
        } else {
            String module = SECURITY + (mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule");
            settings.put("sasl.jaas.config",
                "%s required username=\"%s\" password=\"%s\";".formatted(module, visit.get("user"), visit.get("password")));
        }
        return settings;
    }

    static int run(Map<String, String> visit) throws Exception {
        String topic = visit.get("topic"), value = visit.get("value");
        int count = Integer.parseInt(visit.get("count")), read = 0, same = 0;
        var settings = settings(visit);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int sent = 0; sent < count; sent++) {
                producer.send(new ProducerRecord<>(topic, value)).get();
                Thread.sleep(Long.parseLong(visit.get("pause_ms")));
            }
        }
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest", "fetch.max.wait.ms", "50"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (read < count) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    read++;
                    if (record.value().equals(value)) same++;
                }
            }
        }
        return same;
    }

    @SuppressWarnings("unchecked")
    public static void main(String[] arguments) throws Exception {
        for (Map<String, String> visit : new ObjectMapper().readValue(new File(arguments[0]), Map[].class)) {
            try {
                System.out.println("read " + run(visit));
            } catch (Exception error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
    }
}
