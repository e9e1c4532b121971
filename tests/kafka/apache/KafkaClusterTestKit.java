package org.apache.kafka.common.test;

import java.util.HashMap;
import java.util.Map;
import minibroker.BrokerProcess;

/** Replaces the cluster of the Streams tests, with only the methods that they call. */
public final class KafkaClusterTestKit implements AutoCloseable {
    public static final class Builder {
        private final Map<String, Object> settings = new HashMap<>();
        private final TestKitNodes nodes;

        public Builder(TestKitNodes nodes) {
            this.nodes = nodes;
        }

        public Builder setConfigProp(String name, Object value) {
            settings.put(name, value);
            return this;
        }

        public KafkaClusterTestKit build() {
            return new KafkaClusterTestKit(new BrokerProcess("PLAINTEXT", settings), nodes);
        }
    }

    private final BrokerProcess broker;
    private final TestKitNodes nodes;

    private KafkaClusterTestKit(BrokerProcess broker, TestKitNodes nodes) {
        this.broker = broker;
        this.nodes = nodes;
    }

    /** The broker formats its directory when it starts. */
    public void format() {}

    public void startup() {
        broker.start();
    }

    /** {@link #startup} has waited already. */
    public void waitForReadyBrokers() {}

    public String bootstrapServers() {
        return broker.address();
    }

    /** Callers only compare its size with a replication factor, and the broker accepts any. */
    public Map<Integer, ?> brokers() {
        return nodes.brokerNodes();
    }

    public MockFaultHandler nonFatalFaultHandler() {
        return new MockFaultHandler("unused");
    }

    @Override
    public void close() {
        broker.stop();
    }
}
