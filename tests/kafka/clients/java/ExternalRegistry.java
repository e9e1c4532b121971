// Uses the broker as Confluent's Schema Registry does, with the same classes of the Java client.
// Arguments: a properties file and a subject. It prints what it found and the id that it registered, and leads its group until stdin ends.

import java.io.FileReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.regex.Pattern;
import org.apache.kafka.clients.GroupRebalanceConfig;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.consumer.internals.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.JoinGroupRequestData.*;
import org.apache.kafka.common.message.JoinGroupResponseData.JoinGroupResponseMember;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.internals.LogContext;

public class ExternalRegistry {
    static final String TOPIC = "_schemas";
    static final String NOOP = "{\"keytype\":\"NOOP\",\"magic\":0}";
    static final Pattern ID = Pattern.compile("\"id\":(\\d+)");

    static final TreeSet<Integer> ids = new TreeSet<>();

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(args[0]));
        String topic = createOrVerify(settings);
        settings.putAll(Map.of(
            "acks", "-1", "enable.idempotence", "false", "group.id", "schema-registry", "auto.offset.reset", "earliest", "enable.auto.commit", "false",
            "key.deserializer", StringDeserializer.class.getName(), "value.deserializer", StringDeserializer.class.getName()));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var reader = new KafkaConsumer<String, String>(settings);
             var network = new KafkaConsumer<String, String>(settings);
             var election = new Election(settings, network)) {
            check(reader.partitionsFor(TOPIC).size() == 1, "one partition");
            reader.assign(List.of(new TopicPartition(TOPIC, 0)));
            reader.seekToBeginning(reader.assignment());
            writeAndCatchUp(producer, reader, NOOP, null);
            election.ensureActiveGroup();
            check(Election.IDENTITY.equals(election.leader), "this registry leads");
            writeAndCatchUp(producer, reader, NOOP, null);

            String found = ids.toString();
            int id = ids.isEmpty() ? 1 : ids.last() + 1;
            String version = "\"subject\":\"" + args[1] + "\",\"version\":1";
            String schema = "{\\\"type\\\":\\\"fixed\\\",\\\"name\\\":\\\"F\\\",\\\"size\\\":" + id + "}";
            writeAndCatchUp(producer, reader, "{\"keytype\":\"SCHEMA\"," + version + ",\"magic\":1}",
                "{" + version + ",\"id\":" + id + ",\"schema\":\"" + schema + "\",\"deleted\":false}");
            System.out.println(topic + " " + found + " " + ids.last());
            System.in.readAllBytes();
            election.leave();
        }
    }

    static String createOrVerify(Properties settings) throws Exception {
        try (Admin admin = Admin.create(settings)) {
            if (!admin.listTopics().names().get().contains(TOPIC)) {
                short replicas = (short) Math.min(3, admin.describeCluster().nodes().get().size());
                admin.createTopics(List.of(new NewTopic(TOPIC, 1, replicas).configs(Map.of("cleanup.policy", "compact")))).all().get();
                return "created";
            }
            check(admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC).partitions().size() == 1, "one partition");
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
            check(admin.describeConfigs(List.of(resource)).all().get().get(resource).get("cleanup.policy").value().equals("compact"), "compaction");
            return "verified";
        }
    }

    /** A write is complete when the reader has applied its offset. A NOOP thus finds the end of the log. */
    static void writeAndCatchUp(Producer<String, String> producer, Consumer<String, String> reader, String key, String value) throws Exception {
        long offset = producer.send(new ProducerRecord<>(TOPIC, 0, key, value)).get().offset();
        for (long applied = -1; applied < offset; ) {
            for (var record : reader.poll(Duration.ofSeconds(1))) {
                var id = ID.matcher(Objects.toString(record.value()));
                if (record.key().startsWith("{\"keytype\":\"SCHEMA\"") && id.find()) {
                    check(ids.add(Integer.parseInt(id.group(1))), "distinct ids");
                }
                applied = record.offset();
            }
        }
    }

    static void check(boolean holds, String claim) {
        if (!holds) {
            throw new AssertionError("expected " + claim);
        }
    }

    static Object field(Object owner, String name) throws ReflectiveOperationException {
        var field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }

    /** A group with a protocol of its own, in JSON. It borrows the connections of an unused consumer. */
    static class Election extends AbstractCoordinator {
        static final String IDENTITY = "{\"host\":\"registry\",\"port\":8081,\"master_eligibility\":true,\"scheme\":\"http\",\"version\":1}";
        String leader;

        Election(Properties settings, KafkaConsumer<?, ?> network) throws ReflectiveOperationException {
            super(new GroupRebalanceConfig(new ConsumerConfig(settings), GroupRebalanceConfig.ProtocolType.CONSUMER), new LogContext(),
                (ConsumerNetworkClient) field(field(network, "delegate"), "client"), new Metrics(), "election", Time.SYSTEM);
        }

        void leave() {
            close(Time.SYSTEM.timer(60_000), CloseOptions.GroupMembershipOperation.LEAVE_GROUP);
        }

        protected String protocolType() {
            return "sr";
        }

        protected JoinGroupRequestProtocolCollection metadata() {
            var protocols = new JoinGroupRequestProtocolCollection();
            protocols.add(new JoinGroupRequestProtocol().setName("v0").setMetadata(IDENTITY.getBytes(StandardCharsets.UTF_8)));
            return protocols;
        }

        protected boolean onJoinPrepare(org.apache.kafka.common.utils.Timer timer, int generation, String member) {
            return true;
        }

        protected Map<String, ByteBuffer> onLeaderElected(String id, String protocol, List<JoinGroupResponseMember> members, boolean skip) {
            return Map.of(id, ByteBuffer.wrap(members.get(0).metadata()));
        }

        protected void onJoinComplete(int generation, String member, String protocol, ByteBuffer assignment) {
            leader = StandardCharsets.UTF_8.decode(assignment).toString();
        }
    }
}
