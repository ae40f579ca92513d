// Runs Kafka's command-line tools on live share and streams groups, in one JVM: GroupTools BROKERS STATE_DIR.
// transcript.py compares the output with Kafka's.

import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListConfigResourcesOptions;
import org.apache.kafka.clients.admin.ListStreamsGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

public class GroupTools {
    static final String SHARE = "consumer.group.ShareGroupCommand", STREAMS = "streams.StreamsGroupCommand";
    static final Duration POLL = Duration.ofMillis(200);
    static final int RECORDS = 6;
    static String brokers;
    static Admin admin;

    public static void main(String[] args) throws Exception {
        brokers = args[0];
        System.setErr(System.out);
        Exit.setExitProcedure((code, message) -> System.out.println("exit " + code));
        admin = Admin.create(Map.of("bootstrap.servers", brokers));
        createTopics();
        activeShareGroup();
        deadLetters();
        emptyShareGroup();
        activeStreamsGroup(args[1]);
        emptyStreamsGroup();
        clientMetrics();
        System.out.println("\n$ unregister an unknown controller");
        System.out.println(admin.unregisterController(7).all().toCompletionStage().handle((done, error) -> error).toCompletableFuture().get());
        admin.close();
    }

    static void tool(String name, String... commands) throws Exception {
        for (var command : commands) {
            System.out.println("\n$ " + name.replaceAll(".*\\.", "") + " " + command);
            Object arguments = ("--bootstrap-server " + brokers + " " + command).split(" ");
            try {
                Class.forName("org.apache.kafka.tools." + name).getMethod("main", String[].class).invoke(null, arguments);
            } catch (InvocationTargetException error) {
                System.out.println(error.getCause());
            }
        }
    }

    /** The caller's timeout bounds the wait. */
    static void until(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) Thread.sleep(100);
    }

    static void createTopics() throws Exception {
        var deadLetters = new NewTopic("dlq.jobs", 1, (short) 1).configs(Map.of("errors.deadletterqueue.group.enable", "true"));
        admin.createTopics(List.of(new NewTopic("jobs", 1, (short) 1), deadLetters)).all().get();
        var settings = Map.of("share.auto.offset.reset", "earliest", "share.delivery.count.limit", "2",
                "errors.deadletterqueue.topic.name", "dlq.jobs");
        var changes = settings.entrySet().stream()
                .map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()), AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "workers"), changes)).all().get();
        Map<String, Object> oneBatch = Map.of("bootstrap.servers", brokers, "linger.ms", 60_000);
        try (var producer = new KafkaProducer<>(oneBatch, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < RECORDS; i++) producer.send(new ProducerRecord<>("jobs", "key", "job-" + i));
        }
    }

    static KafkaShareConsumer<String, String> shareConsumer() {
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "group.id", "workers", "client.id", "worker",
                "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("jobs"));
        return consumer;
    }

    /** Acknowledges the next records with these types, in order. */
    static void process(KafkaShareConsumer<String, String> consumer, String types) {
        System.out.println("\n$ acknowledge " + types);
        var remaining = new ArrayList<>(List.of(types.split(" ")));
        while (!remaining.isEmpty()) {
            for (var record : consumer.poll(POLL)) {
                System.out.println(record.value() + " delivery " + record.deliveryCount().orElseThrow());
                consumer.acknowledge(record, AcknowledgeType.valueOf(remaining.remove(0)));
            }
        }
        System.out.println("errors " + consumer.commitSync().values() + ", lock " + consumer.acquisitionLockTimeoutMs());
    }

    static void activeShareGroup() throws Exception {
        try (var consumer = shareConsumer()) {
            process(consumer, "RENEW ACCEPT REJECT ACCEPT ACCEPT ACCEPT");
            process(consumer, "RELEASE");
            process(consumer, "RELEASE");
            tool(SHARE, "--list", "--list --state", "--describe --group workers --state", "--describe --group workers --members",
                    "--delete --group workers", "--delete-offsets --group workers --topic jobs");
        }
        until(() -> admin.describeShareGroups(List.of("workers")).all().get().get("workers").groupState() == GroupState.EMPTY);
    }

    static void deadLetters() {
        System.out.println("\n$ read dead letters");
        Map<String, Object> settings = Map.of("bootstrap.servers", brokers, "auto.offset.reset", "earliest");
        var lines = new ArrayList<String>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition("dlq.jobs", 0)));
            while (lines.size() < 2) {
                for (var record : consumer.poll(POLL)) {
                    var line = new StringBuilder("key " + record.key() + ", value " + record.value());
                    record.headers().forEach(header -> line.append("\n" + header.key() + "=" + new String(header.value())));
                    lines.add(line.toString());
                }
            }
        }
        lines.stream().sorted().forEach(System.out::println);
    }

    static void emptyShareGroup() throws Exception {
        String reset = "--reset-offsets --group workers --topic jobs ", describe = "--describe --group workers";
        tool(SHARE, "--list --state empty", reset + "--to-latest --execute", reset + "--to-earliest --dry-run", describe,
                reset + "--to-earliest --execute", describe + " --verbose");
        try (var consumer = shareConsumer()) {
            process(consumer, "RELEASE ACCEPT ACCEPT ACCEPT ACCEPT RELEASE");
            tool(SHARE, describe);
            process(consumer, "ACCEPT ACCEPT");
        }
        tool("GroupsCommand", "--list");
        tool(SHARE, "--delete-offsets --group workers --topic jobs", describe, "--delete --group workers", "--list", describe);
    }

    static void activeStreamsGroup(String state) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("jobs").groupBy((key, job) -> job).count(Materialized.as(Stores.inMemoryKeyValueStore("counts")));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of("bootstrap.servers", brokers, "application.id", "app",
                "client.id", "app", "group.protocol", "streams", "state.dir", state, "commit.interval.ms", 100,
                "application.server", "app.invalid:1",
                "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class)));
        streams.start();
        until(() -> admin.listStreamsGroupOffsets(Map.of("app", new ListStreamsGroupOffsetsSpec())).all().get().get("app").values()
                .stream().filter(committed -> committed.offset() == RECORDS).count() == 2);
        tool("GroupsCommand", "--list");
        tool(STREAMS, "--list", "--list --state", "--describe --group app", "--describe --group app --verbose",
                "--describe --group app --state", "--describe --group app --members", "--delete --group app",
                "--delete-offsets --group app --input-topic jobs");
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
        until(() -> admin.describeStreamsGroups(List.of("app")).all().get().get("app").groupState() == GroupState.EMPTY);
    }

    static void emptyStreamsGroup() throws Exception {
        tool("TopicCommand", "--list --exclude-internal");
        tool(STREAMS, "--describe --group app --state", "--reset-offsets --group app --input-topic jobs --to-offset 2 --execute",
                "--reset-offsets --group app --input-topic jobs --shift-by 1 --dry-run");
        tool("StreamsResetter", "--application-id app --input-topics jobs --dry-run");
        tool(STREAMS, "--delete-offsets --group app --input-topic jobs", "--delete --group app --delete-all-internal-topics", "--list",
                "--describe --group app");
        until(() -> admin.listTopics().names().get().stream().noneMatch(name -> name.startsWith("app-")));
    }

    static void clientMetrics() throws Exception {
        tool("ClientMetricsCommand", "--alter --name producers --metrics org.apache.kafka.producer. --interval 1000 --match client_id=p.*");
        until(() -> !admin.listConfigResources(Set.of(ConfigResource.Type.CLIENT_METRICS),
                new ListConfigResourcesOptions()).all().get().isEmpty());
        tool("ClientMetricsCommand", "--list", "--describe --name producers", "--delete --name producers");
    }
}
