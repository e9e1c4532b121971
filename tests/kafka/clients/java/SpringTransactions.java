import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/** A transactional template writes `in`, and a transactional listener that fails once copies it to `out`: ADDRESS. */
public final class SpringTransactions {
    public static void main(String[] arguments) throws Exception {
        var producers = new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", arguments[0]), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix("spring-");
        var template = new KafkaTemplate<>(producers);
        template.executeInTransaction(operations -> operations.send("in", "one"));
        try {
            template.executeInTransaction(operations -> {
                operations.send("in", "aborted").join();
                throw new ArithmeticException("roll back");
            });
        } catch (ArithmeticException expected) {
            template.executeInTransaction(operations -> operations.send("in", "two"));
        }

        var calls = new CountDownLatch(3);
        var properties = new ContainerProperties("in");
        properties.setGroupId("copy");
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        properties.setMessageListener((MessageListener<String, String>) record -> {
            template.send("out", record.value()).join();
            calls.countDown();
            if (calls.getCount() == 2) {
                throw new ArithmeticException("roll back");
            }
        });
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        var consumers = new DefaultKafkaConsumerFactory<>(settings, new StringDeserializer(), new StringDeserializer());
        var container = new KafkaMessageListenerContainer<>(consumers, properties);
        container.start();
        boolean isDone = calls.await(100, TimeUnit.SECONDS);
        container.stop();
        producers.destroy();
        System.exit(isDone ? 0 : 1);
    }
}
