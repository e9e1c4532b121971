import java.io.FileInputStream;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** JAVA.PROPERTIES TOPIC: produces the topic's name, consumes it in the group of that name, and prints it. */
public final class Secured {
    public static void main(String[] arguments) throws Exception {
        var configs = new Properties();
        configs.load(new FileInputStream(arguments[0]));
        String topic = arguments[1];
        try (var producer = new KafkaProducer<>(configs, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, topic)).get();
        }
        configs.put("group.id", topic);
        configs.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(configs, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            System.out.println(consumer.poll(Duration.ofMinutes(1)).iterator().next().value());
        }
    }
}
