// Copies a topic with Kafka Streams, exactly once, through a topic of its own and a store: see applications.py.

import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.processor.StreamPartitioner;

public class CountingCopy {
    /** Slow enough for a kill to find transactions open. */
    static final long NANOS_PER_RECORD = 500_000;

    public static void main(String[] args) {
        String address = args[0], application = args[1], source = args[2], target = args[3], state = args[4];
        int partitions = Integer.parseInt(args[5]);
        var settings = new Properties();
        settings.put("bootstrap.servers", address);
        settings.put("application.id", application);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("replication.factor", args[6]);
        settings.put("state.dir", state);
        settings.put("num.stream.threads", 2);
        settings.put("default.key.serde", Serdes.IntegerSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache each update of the store is a record of the copy.
        settings.put("statestore.cache.max.bytes", 0);
        // A successor waits for the sessions of the one that was killed.
        settings.put("session.timeout.ms", 6000);
        settings.put("heartbeat.interval.ms", 1000);

        StreamPartitioner<Integer, String> byKey = (topic, key, value, count) -> Optional.of(Set.of(key));
        var builder = new StreamsBuilder();
        builder.<Integer, String>stream(source)
                .peek((key, number) -> LockSupport.parkNanos(NANOS_PER_RECORD))
                .groupBy((key, number) -> Integer.parseInt(number) % partitions)
                // A store that was restored too far, or not far enough, spoils the copy from there on.
                .reduce((last, number) -> Integer.parseInt(last) + partitions == Integer.parseInt(number) ? number : "-1")
                .toStream()
                .to(target, Produced.streamPartitioner(byKey));
        var streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }
}
