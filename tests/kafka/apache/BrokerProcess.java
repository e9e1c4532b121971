package minibroker;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.ProcessBuilder.Redirect;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.regex.Pattern;

/** One mini-broker with Kafka's settings. It keeps its port and its data across restarts. */
public final class BrokerProcess {
    private static final Pattern READY = Pattern.compile("ready on 127\\.0\\.0\\.1:(\\d+)");

    private final Properties settings = new Properties();
    private final String protocol;
    private Path directory;
    private Process process;
    private int port;

    public BrokerProcess(String protocol, Map<String, ?> given) {
        this.protocol = protocol;
        // Many tests write timestamps of 1970, and fail if retention happens to run just then.
        settings.setProperty("log.initial.task.delay.ms", "3600000");
        given.forEach((name, value) -> settings.setProperty(name, value.toString()));
    }

    public synchronized void start() {
        if (isRunning()) {
            return;
        }
        try {
            if (directory == null) {
                directory = Files.createTempDirectory("broker");
            }
            Path file = directory.resolve("server.properties");
            Path log = directory.resolve("log");
            settings.setProperty("listeners", protocol + "://" + address());
            settings.setProperty("log.dirs", directory.resolve("data").toString());
            try (var out = Files.newOutputStream(file)) {
                settings.store(out, null);
            }
            process = new ProcessBuilder(System.getProperty("broker"), "--config-file=" + file)
                .redirectError(Redirect.appendTo(log.toFile()))
                .start();
            var ready = READY.matcher(String.valueOf(process.inputReader().readLine()));
            if (!ready.find()) {
                process.destroyForcibly();
                process = null;
                throw new IOException("the broker did not start: " + Files.readString(log));
            }
            port = Integer.parseInt(ready.group(1));
            System.err.println("started the broker in " + directory);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** A crash fails the whole suite. Some tests leave their thread interrupted. */
    public synchronized void stop() {
        if (!isRunning()) {
            return;
        }
        process.toHandle().destroy();
        while (process.isAlive()) {
            try {
                process.waitFor();
            } catch (InterruptedException ignored) {
                // The exception has cleared the flag, so the next wait blocks.
            }
        }
        int code = process.exitValue();
        process = null;
        if (code != 0) {
            Worker.report("crashed", directory.toString(), "the broker exited with " + code);
        }
    }

    public synchronized boolean isRunning() {
        return process != null;
    }

    public int port() {
        return port;
    }

    public String address() {
        return "127.0.0.1:" + port;
    }
}
