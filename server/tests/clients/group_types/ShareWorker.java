// Two members of a share group: ShareWorker BROKERS GROUP TOPIC. See failover.py for the output.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

public class ShareWorker {
    public static void main(String[] args) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        for (var mode : List.of("batch_optimized", "record_limit")) {
            Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "group.id", args[1],
                    "share.acknowledgement.mode", "explicit", "share.acquire.mode", mode, "max.poll.records", 50);
            new Thread(() -> work(settings, args[2])).start();
        }
    }

    static void work(Map<String, Object> settings, String topic) {
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            var accepted = new ArrayList<ConsumerRecord<String, String>>();
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                boolean release = record.value().endsWith("0") && record.deliveryCount().orElseThrow() == 1;
                consumer.acknowledge(record, release ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                System.out.println((release ? "released " : "accepted ") + record.value());
                if (!release) accepted.add(record);
            }
            consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> accepted.stream()
                    .filter(record -> error.isEmpty() && record.partition() == partition.partition())
                    .forEach(record -> System.out.println("confirmed " + record.value())));
        }
    }
}
