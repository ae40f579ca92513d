import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Kafka's producer with default settings at a fixed rate. Its arguments and output are described in default_producer.py. */
public class DefaultProducer {
    private static final long SECOND = 1_000_000_000L;

    public static void main(String[] arguments) throws IOException {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        String topic = arguments[1];
        long interval = SECOND / Long.parseLong(arguments[2]);
        byte[] value = new byte[Integer.parseInt(arguments[3])];
        long recordsMax = Long.parseLong(arguments[6]);
        AtomicLong measured = new AtomicLong(), acknowledged = new AtomicLong(), failed = new AtomicLong();

        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            long began = System.nanoTime();
            long warmedUp = began + Long.parseLong(arguments[4]) * SECOND;
            long end = warmedUp + Long.parseLong(arguments[5]) * SECOND;

            Callback onDelivery = (metadata, error) -> {
                long now = System.nanoTime();
                if (error != null) {
                    failed.incrementAndGet();
                    System.out.println(error);
                } else {
                    acknowledged.incrementAndGet();
                    if (warmedUp <= now && now < end) measured.incrementAndGet();
                }
            };

            for (long sent = 0; sent < recordsMax && System.nanoTime() < end; sent++) {
                LockSupport.parkNanos(began + sent * interval - System.nanoTime());
                producer.send(new ProducerRecord<>(topic, value), onDelivery);
            }
        }

        Files.writeString(Path.of("counts"), measured + " " + acknowledged + " " + failed);
    }
}
