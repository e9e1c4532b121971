package minibroker;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.Proxy;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.MetadataCache;
import org.apache.kafka.server.fault.FaultHandlerException;
import org.apache.kafka.test.TestUtils;

/** What a client test sees of its cluster: one broker, however many it asks for. */
public final class SingleBroker implements ClusterInstance {
    private static final String LOGINS = String.format(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_%s=\"%s\" user_%s=\"%s\";",
        JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD,
        JaasUtils.KAFKA_PLAIN_USER1, JaasUtils.KAFKA_PLAIN_USER1_PASSWORD);
    private static final Socket CLOSED_PORT = bindWithoutListening();

    private final ClusterConfig config;
    private final BrokerProcess broker;

    public SingleBroker(ClusterConfig config) {
        this.config = config;
        String protocol = config.brokerSecurityProtocol().name;
        var settings = new HashMap<String, String>();
        if (protocol.equals("SASL_PLAINTEXT")) {
            settings.put("sasl.enabled.mechanisms", "PLAIN");
            settings.put("listener.name.sasl_plaintext.plain.sasl.jaas.config", LOGINS);
            settings.put("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
            settings.put("super.users", "User:" + JaasUtils.KAFKA_PLAIN_ADMIN);
        }
        settings.putAll(config.serverProperties());
        settings.putAll(config.perServerOverrideProperties().getOrDefault(0, Map.of()));
        broker = new BrokerProcess(protocol, settings);
    }

    private static Socket bindWithoutListening() {
        try {
            var socket = new Socket();
            socket.bind(new InetSocketAddress("127.0.0.1", 0));
            return socket;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Kafka's helpers retry after exceptions and failed assertions, but not after an Error. */
    private static Error missing(String what) {
        return new Error("needs Kafka's internals: " + what);
    }

    private static <T> T proxy(Class<T> type, Function<String, Object> call) {
        Class<?>[] types = {type};
        return type.cast(Proxy.newProxyInstance(
            type.getClassLoader(), types, (self, method, arguments) -> call.apply(method.getName())));
    }

    private Object callBroker(String method) {
        switch (method) {
            case "startup" -> start();
            case "shutdown", "awaitShutdown" -> stop();
            case "isShutdown" -> {
                return stopped();
            }
            case "metadataCache" -> {
                return proxy(MetadataCache.class, this::callMetadataCache);
            }
            default -> throw missing(method);
        }
        return null;
    }

    /** The setup of the share tests asks whether a broker is up. */
    private Object callMetadataCache(String method) {
        if (!method.equals("getAliveBrokerNodes")) {
            throw missing(method);
        }
        return started() ? List.of(new Node(0, "127.0.0.1", broker.port())) : List.of();
    }

    private void waitForTopic(String topic, boolean exists) throws InterruptedException {
        try (var admin = admin()) {
            TestUtils.waitForCondition(
                () -> admin.listTopics().names().get().contains(topic) == exists,
                "the topic " + topic + (exists ? " was not created" : " was not deleted"));
        }
    }

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        return Map.of(0, proxy(KafkaBroker.class, this::callBroker));
    }

    /**
     * Completes the settings of each client. Tests of a failing connection name a fixed port, where
     * another program may listen, so they get a port that this JVM keeps closed.
     */
    @Override
    public Map<String, Object> setClientSaslConfig(Map<String, Object> given) {
        var settings = new HashMap<>(ClusterInstance.super.setClientSaslConfig(given));
        if (String.valueOf(settings.get("bootstrap.servers")).startsWith("localhost:")) {
            settings.put("bootstrap.servers", "127.0.0.1:" + CLOSED_PORT.getLocalPort());
        }
        return settings;
    }

    /** Most share tests end by reading Kafka's state topic, which would take 30 s to fail. */
    @Override
    public <K, V> Consumer<K, V> consumer() {
        String caller = new Throwable().getStackTrace()[1].getMethodName();
        if (caller.equals("verifyShareGroupStateTopicRecordsProduced")) {
            throw missing("__share_group_state");
        }
        return consumer(Map.of());
    }

    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        // Some tests create the offsets topic to have a coordinator. This broker always has one.
        if (!topic.equals("__consumer_offsets")) {
            waitForTopic(topic, true);
        }
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        waitForTopic(topic, false);
    }

    @Override
    public void waitAcls(AclBindingFilter filter, Collection<AccessControlEntry> entries)
            throws InterruptedException {
        try (var admin = admin()) {
            TestUtils.waitForCondition(() -> {
                var found = admin.describeAcls(filter).values().get().stream().map(AclBinding::entry);
                return Set.copyOf(found.toList()).equals(Set.copyOf(entries));
            }, "the ACLs are not " + entries);
        }
    }

    /** One broker is always consistent with itself. */
    @Override
    public void ensureConsistentMetadata() {}

    /** {@link #start} has waited already. */
    @Override
    public void waitForReadyBrokers() {}

    @Override
    public void start() {
        broker.start();
    }

    @Override
    public void stop() {
        broker.stop();
    }

    @Override
    public boolean started() {
        return broker.isRunning();
    }

    @Override
    public boolean stopped() {
        return !broker.isRunning();
    }

    @Override
    public void startBroker(int id) {
        // Kafka needs seconds to restart, and its tests rely on clients noticing the outage.
        Utils.sleep(2000);
        start();
    }

    @Override
    public void shutdownBroker(int id) {
        stop();
    }

    @Override
    public String bootstrapServers() {
        return broker.address();
    }

    @Override
    public List<Integer> brokerBoundPorts() {
        return List.of(broker.port());
    }

    @Override
    public Set<GroupProtocol> supportedGroupProtocols() {
        return Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER);
    }

    @Override
    public ClusterConfig config() {
        return config;
    }

    @Override
    public Type type() {
        return Type.KRAFT;
    }

    @Override
    public ListenerName clientListener() {
        return config.brokerListenerName();
    }

    @Override
    public String clusterId() {
        try (var admin = admin()) {
            return admin.describeCluster().clusterId().toCompletionStage().toCompletableFuture().join();
        }
    }

    @Override
    public Map<Integer, ControllerServer> controllers() {
        throw missing("controller");
    }

    @Override
    public Set<Integer> controllerIds() {
        throw missing("controller");
    }

    @Override
    public ListenerName controllerListenerName() {
        throw missing("controller");
    }

    @Override
    public String bootstrapControllers() {
        throw missing("controller");
    }

    @Override
    public Optional<FaultHandlerException> firstFatalException() {
        throw missing("fault handler");
    }

    @Override
    public Optional<FaultHandlerException> firstNonFatalException() {
        throw missing("fault handler");
    }
}
