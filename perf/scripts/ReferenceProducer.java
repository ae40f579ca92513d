import java.io.IOException;
import java.io.PrintStream;
import java.io.StringReader;
import java.util.Properties;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.LongSerializer;

/** Kafka's producer on the schedule of `ringlog bench`. Its arguments and output are described in reference_producer.py. */
public class ReferenceProducer {
    private static final long SEED = 4;

    public static void main(String[] arguments) throws IOException {
        // The client logs to standard output.
        PrintStream results = System.out;
        System.setOut(System.err);
        String topic = arguments[0];
        int partitions = Integer.parseInt(arguments[1]);
        int rate = Integer.parseInt(arguments[2]);
        byte[] value = new byte[Integer.parseInt(arguments[3])];
        Properties settings = new Properties();
        for (int i = 4; i < arguments.length; i++) settings.load(new StringReader(arguments[i]));
        Random arrivals = new Random(SEED);
        arrivals.nextBytes(value);

        Thread input = new Thread(() -> new Scanner(System.in).hasNextLine());
        input.setDaemon(true);
        input.start();
        StringBuffer samples = new StringBuffer();
        try (var producer = new KafkaProducer<>(settings, new LongSerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            // Otherwise the compiler's leftovers would be copied in a long pause during the measurement.
            System.gc();
            results.println("Java " + clientVersion());
            long next = System.nanoTime();
            for (long sent = 0; input.isAlive(); sent++) {
                next += (long) (arrivals.nextExponential() * 1e9 / rate);
                long scheduled = next;
                int partition = (int) (sent % partitions);
                while (System.nanoTime() < scheduled) LockSupport.parkNanos(scheduled - System.nanoTime());
                producer.send(new ProducerRecord<>(topic, partition, (long) partition, value), (metadata, error) -> {
                    samples.append(partition + " " + scheduled + " " + System.nanoTime() + "\n");
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                });
            }
        }
        results.print(samples);
        results.flush();
    }

    private static String clientVersion() throws IOException {
        Properties build = new Properties();
        build.load(KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties"));
        return build.getProperty("version");
    }
}
