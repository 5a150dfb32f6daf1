import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** A cluster of a check's own, for checks that kill its brokers: the others share theirs. */
final class ClusterProcess implements AutoCloseable {
    private final Process process;
    private final BufferedReader lines;
    /** Of brokers 1, 2 and so on. */
    private List<String> pids;
    final String address;

    ClusterProcess(Path folder, int brokers, int shards, String... settings) throws IOException {
        var command = new ArrayList<>(List.of(System.getenv("CORELOG"), "cluster", "start", "--brokers", "" + brokers,
                "--data-dir", folder.toString(), "--free-ports", "--cores", "" + shards, "--program", System.getenv("BROKER"),
                "--set", "journal.file.bytes=4MiB", "--set", "offsets.topic.num.partitions=3"));
        List.of(settings).forEach(setting -> command.addAll(List.of("--set", setting)));
        process = new ProcessBuilder(command).redirectErrorStream(true).start();
        lines = new BufferedReader(new InputStreamReader(process.getInputStream()));
        address = Checks.all(serving(), "bootstrap.servers=(\\S+)").get(0);
    }

    /** What the command says up to a line with these words. */
    private String until(String words) throws IOException {
        var told = new StringBuilder();
        for (String line = ""; !line.contains(words); told.append(line).append('\n')) {
            line = lines.readLine();
            if (line == null) {
                throw new IOException("the cluster has ended: " + told);
            }
        }
        return told.toString();
    }

    private String serving() throws IOException {
        var told = until("Ctrl-C");
        pids = Checks.all(told, "^ +\\d+ +(\\d+) ");
        return told;
    }

    /** SIGKILL; waits until the command has told of it. */
    void kill(int broker) throws IOException {
        ProcessHandle.of(Long.parseLong(pids.get(broker - 1))).orElseThrow().destroyForcibly();
        until("has ended");
    }

    void startAgain() throws IOException, InterruptedException {
        new ProcessBuilder("sh", "-c", "kill -USR1 " + process.pid()).start().waitFor();
        serving();
    }

    /** Its brokers end with it. */
    @Override
    public void close() throws InterruptedException {
        process.destroyForcibly().waitFor();
    }
}
