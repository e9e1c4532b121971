package org.apache.kafka.common.test.junit;

import java.util.List;
import minibroker.SingleBroker;
import minibroker.Worker;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;

/** Replaces the cluster of the client tests: each test gets a broker of its own. */
public record RaftClusterInvocationContext(String method, ClusterConfig config, boolean isCombined)
        implements TestTemplateInvocationContext {

    /** Kafka repeats a test for each placement of its controller, which makes no difference here. */
    @Override
    public String getDisplayName(int index) {
        return isCombined && config.clusterTypes().size() > 1 ? Worker.DUPLICATE : method + "()";
    }

    @Override
    public List<Extension> getAdditionalExtensions() {
        var cluster = new SingleBroker(config);
        BeforeEachCallback start = context -> cluster.start();
        AfterEachCallback stop = context -> cluster.stop();
        return List.of(start, stop, new ClusterInstanceParameterResolver(cluster));
    }
}
