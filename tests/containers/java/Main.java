import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with Testcontainers, prints its address, and stops it when stdin ends. */
public class Main {
    public static void main(String[] args) throws Exception {
        var image = DockerImageName.parse("mini-broker").asCompatibleSubstituteFor("apache/kafka");
        try (var kafka = new KafkaContainer(image)) {
            kafka.start();
            System.out.println("bootstrap " + kafka.getBootstrapServers());
            System.in.readAllBytes();
        }
    }
}
