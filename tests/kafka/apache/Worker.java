package minibroker;

import java.io.PrintStream;
import java.time.LocalTime;
import java.util.Map;
import java.util.Scanner;
import java.util.regex.Pattern;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Reads lines with a class and a pattern for its methods, and runs those tests. Prints the outcome,
 * name and details of each, separated by tabs, and an empty line after the last.
 */
public final class Worker implements TestExecutionListener, ExecutionCondition {
    /** The display name of a test that is neither run nor counted. */
    public static final String DUPLICATE = "duplicate";

    private static final PrintStream RESULTS = System.out;
    private static final Pattern NOT_RUN = Pattern.compile(System.getProperty("not.run"));

    public static void main(String[] arguments) {
        System.setOut(System.err);
        // Kafka's own filter would drop some tests without a report.
        var config = LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false);
        var launcher = LauncherFactory.create(config.build());
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String className = input.next();
            String methods = input.next();
            launcher.execute(request(className, methods, true), new Worker());
            launcher.execute(request(className, methods, false), new Worker());
            RESULTS.println();
        }
        System.exit(0);
    }

    /**
     * Each upgrade test idles through a session timeout of 45 s, and has topics of its own. Those of
     * in-memory key-value stores compare timestamps with a mock clock that the whole class advances.
     */
    private static boolean mayOverlap(MethodSource test) {
        return test.getClassName().endsWith("StoreUpgradeIntegrationTest")
            && !test.getMethodName().matches(".*InMemory(Plain)?KeyValueStore.*");
    }

    private static LauncherDiscoveryRequest request(String className, String methods, boolean overlaps) {
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(
            test.getSource().orElse(null) instanceof MethodSource source
                && source.getMethodName().matches(methods)
                && mayOverlap(source) == overlaps);
        var settings = Map.of(
            "junit.jupiter.execution.parallel.enabled", String.valueOf(overlaps),
            "junit.jupiter.execution.parallel.mode.default", "concurrent",
            "junit.jupiter.execution.parallel.config.strategy", "fixed",
            "junit.jupiter.execution.parallel.config.fixed.parallelism", "5",
            "junit.jupiter.execution.parallel.config.fixed.max-pool-size", "5",
            "junit.jupiter.execution.timeout.default", "5m",
            "junit.jupiter.params.displayname.default", "{argumentsWithNames}");
        return LauncherDiscoveryRequestBuilder.request()
            .selectors(DiscoverySelectors.selectClass(className))
            .filters(filter)
            .configurationParameters(settings)
            .build();
    }

    static void report(String outcome, String name, String details) {
        RESULTS.println(outcome + "\t" + name + "\t" + details.replaceAll("\\s+", " "));
    }

    /** Class.method, followed by the arguments of a parameterized test. */
    private static String name(Class<?> type, String method, String displayName) {
        String arguments = displayName.startsWith(method + "(") ? "" : "(" + displayName + ")";
        return type.getSimpleName() + "." + method + arguments;
    }

    private static String name(TestIdentifier test) {
        return test.getSource().orElse(null) instanceof MethodSource source
            ? name(source.getJavaClass(), source.getMethodName(), test.getDisplayName())
            : test.getDisplayName();
    }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        String displayName = context.getDisplayName();
        boolean isListed = context.getTestMethod()
            .map(method -> name(context.getRequiredTestClass(), method.getName(), displayName))
            .filter(NOT_RUN.asMatchPredicate())
            .isPresent();
        return isListed || displayName.equals(DUPLICATE)
            ? ConditionEvaluationResult.disabled("listed")
            : ConditionEvaluationResult.enabled("not listed");
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        System.err.println("== " + LocalTime.now() + " " + name(test));
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        if (!test.getDisplayName().equals(DUPLICATE)) {
            report("skipped", name(test), reason);
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        result.getThrowable().ifPresent(Throwable::printStackTrace);
        var causes = new StringBuilder();
        for (var cause = result.getThrowable().orElse(null); cause != null; cause = cause.getCause()) {
            causes.append(cause).append(' ');
        }
        String outcome = switch (result.getStatus()) {
            case SUCCESSFUL -> "passed";
            case ABORTED -> "skipped";
            case FAILED -> "failed";
        };
        if (test.isTest() || !outcome.equals("passed")) {
            report(outcome, name(test), causes.toString());
        }
    }
}
