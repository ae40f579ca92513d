// Joins two topics of the same numbers in a streams group, exactly once: JoiningCopy BROKERS STATE_DIR PARTITIONS INSTANCE.
// Prints "standby KEY" while interactive queries find an active and a standby instance for that key.

import java.time.Duration;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.processor.StreamPartitioner;

public class JoiningCopy {
    static final StreamPartitioner<Integer, String> BY_KEY = (topic, key, value, count) -> Optional.of(Set.of(key % count));

    public static void main(String[] args) throws InterruptedException {
        int partitions = Integer.parseInt(args[2]);
        var streams = new KafkaStreams(topology(partitions), settings(args[0], args[1], args[3]));
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        while (true) {
            Thread.sleep(500);
            for (int key = 0; key < partitions; key++) {
                var hosts = streams.queryMetadataForKey("last", key, Serdes.Integer().serializer());
                if (hosts != null && hosts.activeHost().port() > 0 && hosts.standbyHosts().size() == 1
                        && !hosts.standbyHosts().contains(hosts.activeHost())) {
                    System.out.println("standby " + key);
                }
            }
        }
    }

    static Properties settings(String brokers, String state, String instance) {
        var settings = new Properties();
        settings.put("bootstrap.servers", brokers);
        settings.put("application.id", "join");
        settings.put("group.protocol", "streams");
        settings.put("processing.guarantee", "exactly_once_v2");
        // Only advertised; nothing connects to it.
        settings.put("application.server", instance + ".invalid:1");
        settings.put("state.dir", state);
        settings.put("default.key.serde", Serdes.IntegerSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache, every update of the store reaches the output.
        settings.put("statestore.cache.max.bytes", 0);
        return settings;
    }

    static Topology topology(int partitions) {
        var builder = new StreamsBuilder();
        keyed(builder, "left")
                .join(keyed(builder, "right"), (left, right) -> left, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1)))
                .groupBy((key, number) -> key % partitions)
                // A lost or repeated join result, or a wrongly restored store, corrupts all later output.
                .reduce((last, number) -> Integer.parseInt(last) + partitions == Integer.parseInt(number) ? number : "-1",
                        Materialized.as("last"))
                .toStream()
                .to("out", Produced.streamPartitioner(BY_KEY));
        return builder.build();
    }

    static KStream<Integer, String> keyed(StreamsBuilder builder, String topic) {
        return builder.<Integer, String>stream(topic)
                .selectKey((key, number) -> Integer.parseInt(number))
                .repartition(Repartitioned.streamPartitioner(BY_KEY));
    }
}
