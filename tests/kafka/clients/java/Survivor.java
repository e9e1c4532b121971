// ADDRESS NAME: the application of tests/backup/survivors.py. Its group uses the protocol of KIP-848.
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public record Survivor(String address, String name) {
    public static void main(String[] arguments) throws InterruptedException {
        var survivor = new Survivor(arguments[0], arguments[1]);
        var loops = new ExecutorCompletionService<Void>(Executors.newCachedThreadPool());
        loops.submit(survivor::order);
        loops.submit(survivor::audit);
        loops.submit(survivor::transfer);
        try {
            loops.take().get();
        } catch (ExecutionException error) {
            error.printStackTrace();
        }
        System.exit(1);
    }

    Map<String, Object> settings(String key, String value) {
        return new HashMap<>(Map.of("bootstrap.servers", address, "client.id", name, key, value));
    }

    KafkaProducer<String, String> producer(String key, String value) {
        return new KafkaProducer<>(settings(key, value), new StringSerializer(), new StringSerializer());
    }

    long send(KafkaProducer<String, String> producer, String topic, int number) throws Exception {
        var stored = producer.send(new ProducerRecord<>(name + "-" + topic, String.valueOf(number))).get();
        Thread.sleep(300);
        return stored.offset();
    }

    Void order() throws Exception {
        var producer = producer("enable.idempotence", "true");
        for (int number = 0; ; number++) {
            send(producer, "orders", number);
            System.out.println("sent " + number);
        }
    }

    Void audit() {
        var settings = settings("group.id", name + "-audit");
        settings.put("group.protocol", "consumer");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name + "-orders"));
        while (true) {
            try {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("read " + record.value()));
            } catch (IllegalStateException error) {
                // In 4.4.0, the background thread of a fenced member can drop a partition while poll collects its records.
                if (!error.getMessage().startsWith("No current assignment for partition")) {
                    throw error;
                }
            }
        }
    }

    @SuppressWarnings("removal")
    Void transfer() throws Exception {
        for (int number = 0; ; ) {
            var producer = producer("transactional.id", name + "-billing");
            try {
                producer.initTransactions();
                while (true) {
                    producer.beginTransaction();
                    long offset = send(producer, "debits", ++number);
                    send(producer, "credits", number);
                    var offsets = Map.of(new TopicPartition(name + "-debits", 0), new OffsetAndMetadata(offset + 1));
                    producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(name + "-billing"));
                    producer.commitTransaction();
                    System.out.println("committed " + number);
                }
            } catch (KafkaException | ExecutionException error) {
                Throwable cause = error;
                while (cause.getCause() != null) {
                    cause = cause.getCause();
                }
                System.out.println("recreated " + cause.getClass().getSimpleName());
                producer.close(Duration.ZERO);
            }
        }
    }
}
