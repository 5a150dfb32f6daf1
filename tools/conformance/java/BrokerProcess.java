import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** A broker of a check's own, for checks that restart it: the others share theirs. */
final class BrokerProcess implements AutoCloseable {
    private final Process process;
    private final Path log;
    final String address;

    private BrokerProcess(List<String> command, Path log) throws IOException {
        this.log = log;
        process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.appendTo(log.toFile())).start();
        var lines = new BufferedReader(new InputStreamReader(process.getInputStream()));
        String line;
        do {
            line = lines.readLine();
            if (line == null) {
                throw new IOException("no start: " + lastWords());
            }
        } while (!line.startsWith("kafka "));
        address = line.substring("kafka ".length());
        // A full pipe would stop the broker.
        var drain = new Thread(() -> lines.lines().forEach(ignored -> { }));
        drain.setDaemon(true);
        drain.start();
    }

    /** Starts the broker that is checked, on the given address: port 0 is any that is free. */
    static BrokerProcess corelog(Path folder, String address, String... settings) throws IOException {
        if (!Checks.AGAINST_CORELOG) {
            throw new Checks.Skip("needs a Corelog broker of its own");
        }
        var command = new ArrayList<>(List.of(System.getenv("BROKER"), "--data-dir", folder.resolve("corelog").toString(),
                "--cores", "1", "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--kafka-listen", address,
                "--set", "journal.file.bytes=4MiB"));
        for (var setting : settings) {
            command.addAll(List.of("--set", setting));
        }
        return new BrokerProcess(command, folder.resolve("corelog.log"));
    }

    /** Starts Apache Kafka from the jars that the checks run with. */
    static BrokerProcess kafka(Path folder, String... settings) throws IOException {
        var command = new ArrayList<>(List.of(ProcessHandle.current().info().command().orElse("java"), "-Xmx512m",
                "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
                "KafkaBroker", folder.resolve("kafka").toString()));
        command.addAll(List.of(settings));
        return new BrokerProcess(command, folder.resolve("kafka.log"));
    }

    /** Ends it cleanly, so that all it has is on the disk. */
    @Override
    public void close() throws IOException, InterruptedException {
        process.destroy();
        if (!process.waitFor(60, TimeUnit.SECONDS)) {
            kill();
            throw new IOException("no end within 60 s of SIGTERM");
        }
    }

    /** The end of its log. */
    String lastWords() throws IOException {
        var told = Files.readString(log);
        return told.substring(Math.max(0, told.length() - 2000));
    }

    /** Once it has ended. */
    int exitCode() {
        return process.exitValue();
    }

    void kill() throws InterruptedException {
        process.destroyForcibly().waitFor();
    }
}
