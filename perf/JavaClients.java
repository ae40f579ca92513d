import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.LongSerializer;

/**
 * A producer of keyed 512-byte records and a committing consumer, for perf/targets.
 *
 * <p>Reads the commands "start ADDRESS TOPIC RATE", "count" and "stop", and responds to each with the number of records consumed.
 */
public class JavaClients {
    private static volatile boolean running;
    private static volatile long consumed;

    public static void main(String[] arguments) throws InterruptedException {
        // The clients log to standard output.
        PrintStream responses = System.out;
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        List<Thread> clients = List.of();
        for (Scanner commands = new Scanner(System.in); commands.hasNextLine(); responses.println(consumed)) {
            String[] words = commands.nextLine().split(" ");
            if (words[0].equals("start")) {
                clients = start(words[1], words[2], Long.parseLong(words[3]));
            } else if (words[0].equals("stop")) {
                running = false;
                for (Thread client : clients) client.join();
            }
        }
        System.exit(0);
    }

    /** Returns once the consumer receives records. */
    private static List<Thread> start(String address, String topic, long rate) throws InterruptedException {
        running = true;
        consumed = 0;
        List<Thread> clients = List.of(new Thread(() -> produce(address, topic, rate)), new Thread(() -> consume(address, topic)));
        clients.forEach(Thread::start);
        while (consumed == 0) Thread.sleep(10);
        return clients;
    }

    private static void produce(String address, String topic, long rate) {
        byte[] value = new byte[512];
        new Random(1).nextBytes(value);
        Map<String, Object> settings = Map.of("bootstrap.servers", address);
        try (var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer())) {
            long start = System.nanoTime();
            for (long sent = 0; running; sent++) {
                while (System.nanoTime() - start < sent * 1_000_000_000 / rate) LockSupport.parkNanos(1_000_000);
                producer.send(new ProducerRecord<>(topic, sent, value), (metadata, error) -> {
                    if (error != null) fail(error);
                });
                if (sent == 0) {
                    // Otherwise records would pile up while the consumer joins its group.
                    while (consumed == 0) LockSupport.parkNanos(1_000_000);
                    start = System.nanoTime();
                }
            }
        }
    }

    private static void consume(String address, String topic) {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", address, "group.id", topic, "auto.offset.reset", "earliest", "auto.commit.interval.ms", 1000);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (running) consumed += consumer.poll(Duration.ofMillis(100)).count();
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
