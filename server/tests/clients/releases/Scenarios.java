import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The scenarios of README.md. One compiled class runs with every release, so it links only to methods that all have. */
public class Scenarios {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    private final Properties connection = new Properties();
    /** The name of the topic, the group and the transactional ID. */
    private final String name;

    Scenarios(String brokers, String name) {
        connection.put("bootstrap.servers", brokers);
        this.name = name;
    }

    public static void main(String[] args) throws Exception {
        var release = new Properties();
        release.load(KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties"));
        System.out.println("version java " + release.getProperty("version"));
        for (String scenario : List.of(args).subList(3, args.length)) {
            try {
                var run = new Scenarios(args[scenario.equals("scram") ? 1 : 0], args[2] + "-" + scenario);
                switch (scenario) {
                    case "idempotence" -> run.roundTrip();
                    case "group" -> run.group();
                    case "transaction" -> run.transaction();
                    case "topics" -> run.topics();
                    case "scram" -> run.scram();
                    case "leader-change" -> run.leaderChange();
                    default -> throw new IllegalArgumentException("unknown scenario");
                }
                System.out.println("ok " + scenario);
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println("FAILED " + scenario + " " + error);
            }
        }
    }

    void roundTrip() throws Exception {
        try (var producer = producer(Map.of()); var consumer = consumer()) {
            write(producer, 0, 20);
            expect(consumer, 0, 20);
        }
    }

    void group() throws Exception {
        try (var producer = producer(Map.of())) {
            for (int first : List.of(0, 10)) {
                write(producer, first, first + 10);
                try (var consumer = consumer()) {
                    expect(consumer, first, first + 10);
                    consumer.commitSync();
                }
            }
        }
    }

    void transaction() throws Exception {
        try (var producer = producer(Map.of("transactional.id", name)); var consumer = consumer()) {
            producer.initTransactions();
            producer.beginTransaction();
            write(producer, 100, 110);
            producer.abortTransaction();
            producer.beginTransaction();
            write(producer, 0, 10);
            producer.commitTransaction();
            expect(consumer, 0, 10);
            producer.beginTransaction();
            write(producer, 10, 20);
            sendOffset(producer, consumer, 20);
            producer.commitTransaction();
            expect(consumer, 10, 20);
        }
    }

    /** Release 2.5 added the overload that takes group metadata, and 4.0 removed the one that takes a group ID. */
    void sendOffset(KafkaProducer<?, ?> producer, KafkaConsumer<?, ?> consumer, long offset) throws Exception {
        Object group;
        try {
            group = KafkaConsumer.class.getMethod("groupMetadata").invoke(consumer);
        } catch (NoSuchMethodException olderRelease) {
            group = name;
        }
        var offsets = Map.of(new TopicPartition(name, 0), new OffsetAndMetadata(offset));
        KafkaProducer.class.getMethod("sendOffsetsToTransaction", Map.class, group.getClass()).invoke(producer, offsets, group);
    }

    void topics() throws Exception {
        try (var admin = AdminClient.create(connection); var consumer = consumer()) {
            admin.createTopics(List.of(new NewTopic(name, 1, (short) 3).configs(Map.of("retention.ms", "3600000")))).all().get();
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
            await("retention.ms", () ->
                admin.describeConfigs(List.of(topic)).all().get().get(topic).get("retention.ms").value().equals("3600000"));
            admin.createPartitions(Map.of(name, NewPartitions.increaseTo(2))).all().get();
            await("two partitions", () -> consumer.listTopics().getOrDefault(name, List.of()).size() == 2);
            admin.deleteTopics(List.of(name)).all().get();
            await("the deletion", () -> !admin.listTopics().names().get().contains(name));
        }
    }

    void scram() throws Exception {
        connection.put("security.protocol", "SASL_PLAINTEXT");
        connection.put("sasl.mechanism", "SCRAM-SHA-256");
        connection.put("sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"alice\" password=\"alice-secret\";");
        roundTrip();
    }

    void leaderChange() throws Exception {
        try (var producer = producer(Map.of()); var consumer = consumer()) {
            write(producer, 0, 10);
            expect(consumer, 0, 10);
            consumer.commitSync();
            System.out.println("restart");
            new BufferedReader(new InputStreamReader(System.in)).readLine();
            write(producer, 10, 20);
            expect(consumer, 10, 20);
        }
    }

    KafkaProducer<String, String> producer(Map<String, String> overrides) {
        var settings = (Properties) connection.clone();
        settings.put("enable.idempotence", "true");
        settings.putAll(overrides);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    KafkaConsumer<String, String> consumer() {
        var settings = (Properties) connection.clone();
        settings.put("group.id", name);
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", "false");
        settings.put("isolation.level", "read_committed");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return consumer;
    }

    void write(KafkaProducer<String, String> producer, int first, int end) throws Exception {
        var sends = new ArrayList<Future<?>>();
        for (int number = first; number < end; number++) {
            sends.add(producer.send(new ProducerRecord<>(name, Integer.toString(number))));
        }
        for (var send : sends) {
            send.get();
        }
    }

    static void expect(KafkaConsumer<String, String> consumer, int first, int end) throws Exception {
        var wanted = IntStream.range(first, end).boxed().toList();
        var numbers = new ArrayList<Integer>();
        await("records " + wanted, () -> {
            consumer.poll(Duration.ofMillis(200)).forEach(record -> numbers.add(Integer.valueOf(record.value())));
            return numbers.size() >= wanted.size();
        });
        if (!numbers.equals(wanted)) {
            throw new IllegalStateException("read " + numbers + " instead of " + wanted);
        }
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        for (long start = System.nanoTime(); System.nanoTime() - start < TIMEOUT.toNanos(); Thread.sleep(50)) {
            try {
                if (condition.call()) {
                    return;
                }
            } catch (ExecutionException error) {
                // A broker's metadata can lag behind the controller's.
                if (!(error.getCause() instanceof UnknownTopicOrPartitionException)) {
                    throw error;
                }
            }
        }
        throw new IllegalStateException("timed out waiting for " + what);
    }
}
