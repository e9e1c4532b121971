import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Flink copies `in` to `out` with its exactly-once sink: ADDRESS. It runs until it is stopped. */
public final class FlinkCopy {
    public static void main(String[] arguments) throws Exception {
        var settings = Map.of("execution.checkpointing.interval", "500ms", "jobmanager.bind-host", "127.0.0.1", "taskmanager.bind-host", "127.0.0.1",
                "rest.bind-address", "127.0.0.1", "rest.bind-port", "0");
        var flink = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(settings));
        var text = new SimpleStringSchema();
        var source = KafkaSource.<String>builder().setBootstrapServers(arguments[0]).setTopics("in").setValueOnlyDeserializer(text);
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(arguments[0])
                .setRecordSerializer(KafkaRecordSerializationSchema.builder().setTopic("out").setValueSerializationSchema(text).build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("flink")
                // Flink's default of an hour is above transaction.max.timeout.ms, here as in Kafka.
                .setProperty("transaction.timeout.ms", "900000");
        flink.fromSource(source.build(), WatermarkStrategy.noWatermarks(), "in").sinkTo(sink.build());
        flink.execute();
    }
}
