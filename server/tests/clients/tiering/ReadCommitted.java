// Prints a topic's committed records from offset 0, in the format of workload.py.
// Arguments: BROKERS TOPIC PARTITIONS STALL_SECONDS_MAX

import java.time.Duration;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class ReadCommitted {
    public static void main(String[] args) {
        var partitions = IntStream.range(0, Integer.parseInt(args[2])).mapToObj(p -> new TopicPartition(args[1], p)).toList();
        long stallNanosMax = Duration.ofSeconds(Long.parseLong(args[3])).toNanos();
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", args[0], "isolation.level", "read_committed", "auto.offset.reset", "none");
        var lines = new StringBuilder();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            var ends = consumer.endOffsets(partitions);
            long progressAt = System.nanoTime();
            while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    var crc = new CRC32();
                    crc.update(record.value());
                    lines.append(record.partition() + " " + record.offset() + " " + record.key() + " " + crc.getValue() + "\n");
                    progressAt = System.nanoTime();
                }
                if (System.nanoTime() - progressAt > stallNanosMax) {
                    throw new IllegalStateException("stalled at " + partitions.stream().map(consumer::position).toList());
                }
            }
        }
        System.out.print(lines);
    }
}
