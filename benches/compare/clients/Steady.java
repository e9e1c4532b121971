import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** As steady.py, with Java's producer. */
public class Steady {
    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0]);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        while (true) {
            String value = Long.toString(System.currentTimeMillis());
            producer.send(
                new ProducerRecord<>(args[1], value),
                (stored, error) -> System.out.println(error == null ? "sent " + value : "failed " + error));
            Thread.sleep(10);
        }
    }
}
