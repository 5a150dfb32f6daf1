import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.regex.Pattern;

/**
 * What the checks of all Java programs share: names, limits of time, and one line of outcome for each check.
 *
 * <p>A program calls {@link #begin}, {@link #check} for each check, and {@link #end}. A check fails by throwing. It runs
 * in a thread of its own, so that one that hangs is named and left behind.
 */
final class Checks {
    private static final Duration CHECK_LIMIT = Duration.ofSeconds(60);
    /** What the names of the checks to run begin with; all run if it is empty. */
    private static final String[] CHOSEN = System.getenv().getOrDefault("CHECKS", "").split("\\|");
    /** As many nodes as the cluster shows: one for each broker, or for each shard. */
    static final int NODES = Integer.parseInt(System.getenv().getOrDefault("NODES", "1"));
    static final int BROKERS = Integer.parseInt(System.getenv().getOrDefault("BROKERS", "1"));
    /** Of each partition that a check makes. */
    static final short REPLICAS = Short.parseShort(System.getenv().getOrDefault("REPLICAS", "1"));
    /** The checks themselves can be tried on Apache Kafka; then there is no broker for a check of its own. */
    static final boolean AGAINST_CORELOG = System.getenv("BROKER") != null;
    /** The checks' own: some of what they run writes to the standard output, and some of it is read there. */
    private static final PrintStream OUT = new PrintStream(new FileOutputStream(FileDescriptor.out), true);

    static String client;
    static String bootstrap;
    private static final Queue<Path> FOLDERS = new ConcurrentLinkedQueue<>();
    private static boolean failed;
    private static volatile String remark;

    private Checks() {}

    interface Body {
        void run() throws Exception;
    }

    /** The check says nothing about this broker; the text says why. */
    static final class Skip extends RuntimeException {
        Skip(String why) {
            super(why);
        }
    }

    /** Takes the name of the client and the bootstrap address from the program's arguments. */
    static void begin(String[] arguments, String version) {
        client = arguments[0];
        bootstrap = arguments[1];
        OUT.println("version " + client + " " + version);
    }

    static void check(String name, Body body) throws InterruptedException {
        check(name, CHECK_LIMIT, body);
    }

    static void check(String name, Duration limit, Body body) throws InterruptedException {
        if (Arrays.stream(CHOSEN).noneMatch(name::startsWith)) {
            return;
        }
        remark = "";
        var outcome = new String[1];
        var thread = new Thread(() -> outcome[0] = outcome(body), name);
        thread.setDaemon(true);
        thread.start();
        thread.join(limit.toMillis());
        if (outcome[0] == null) {
            // Nobody sees where a thread that hangs is, unless it is told now.
            var stack = thread.getStackTrace();
            Arrays.stream(stack).forEach(frame -> System.err.println("\tat " + frame));
            remark = "no end within " + limit.toSeconds() + " s, " + place(stack);
            outcome[0] = "FAIL";
        }
        failed |= outcome[0].equals("FAIL");
        var detail = remark.isEmpty() ? "" : " (" + remark.replaceAll("\\s+", " ") + ")";
        OUT.println(outcome[0] + " " + client + " " + name + detail);
    }

    /** For a check that needs the machine to itself: it runs only if it is chosen by its whole name. */
    static void checkIfNamed(String name, Duration limit, Body body) throws InterruptedException {
        if (Arrays.asList(CHOSEN).contains(name)) {
            check(name, limit, body);
        }
    }

    private static String outcome(Body body) {
        try {
            body.run();
            return "ok";
        } catch (Skip why) {
            remark = why.getMessage();
            return "skip";
        } catch (Throwable error) {
            error.printStackTrace();
            var cause = cause(error);
            remark = shortened(cause.getClass().getSimpleName() + ": " + cause.getMessage())
                    + ", " + place(error.getStackTrace());
            return "FAIL";
        }
    }

    /** Skips a check whose API the broker does not advertise. */
    static Body unlessUnsupported(Body body) {
        return () -> {
            try {
                body.run();
            } catch (Exception | AssertionError error) {
                if (String.valueOf(cause(error)).contains("UnsupportedVersionException")) {
                    throw new Skip("the broker does not offer this API");
                }
                throw error;
            }
        };
    }

    /** A new folder, which goes with the program. */
    static Path folder() throws IOException {
        var folder = Files.createTempDirectory("conformance");
        FOLDERS.add(folder);
        return folder;
    }

    /** Ends the process, with the threads and the brokers of checks that hang. */
    static void end() {
        ProcessHandle.current().descendants().forEach(ProcessHandle::destroyForcibly);
        FOLDERS.forEach(Checks::remove);
        Runtime.getRuntime().halt(failed ? 1 : 0);
    }

    private static void remove(Path folder) {
        try (var within = Files.walk(folder)) {
            within.sorted(Comparator.reverseOrder()).forEach(path -> path.toFile().delete());
        } catch (IOException | UncheckedIOException left) {
            System.err.println(folder + " stays: " + left);
        }
    }

    /** Has the line of this check say something beside its outcome. */
    static void remark(String text) {
        remark = text;
    }

    /** Where in the checks it happened, rather than in the client or in what the checks share. */
    private static String place(StackTraceElement[] stack) {
        return Arrays.stream(stack)
                .filter(frame -> !frame.getClassName().contains(".") && !frame.getClassName().startsWith("Checks"))
                .map(frame -> frame.getFileName() + " line " + frame.getLineNumber())
                .findFirst().orElse("nowhere in the checks");
    }

    /** A future's error says nothing that the one within does not. */
    static Throwable cause(Throwable error) {
        return error instanceof ExecutionException && error.getCause() != null ? error.getCause() : error;
    }

    /** A name that no other check, client or run uses. */
    static String unique(String what) {
        return client + "-" + what + "-" + UUID.randomUUID().toString().substring(0, 8);
    }

    /** Waits until the condition holds. */
    static void eventually(String what, Callable<Boolean> condition) throws Exception {
        var limit = Duration.ofSeconds(40);
        var deadline = System.nanoTime() + limit.toNanos();
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError("not within " + limit.toSeconds() + " s: " + what);
            }
            Thread.sleep(20);
        }
    }

    /** The first group of each match; ^ and $ match at each line. */
    static List<String> all(String told, String pattern) {
        return Pattern.compile(pattern, Pattern.MULTILINE).matcher(told).results().map(it -> it.group(1)).toList();
    }

    static void equal(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("found " + shortened(found) + ", expected " + shortened(expected));
        }
    }

    static void isTrue(boolean condition, Object otherwise) {
        if (!condition) {
            throw new AssertionError(String.valueOf(otherwise));
        }
    }

    /** The simple name of the error that this ends with; a call that succeeds fails the check. */
    static String refusal(Callable<?> call) {
        Object result;
        try {
            result = call.call();
        } catch (Exception error) {
            return cause(error).getClass().getSimpleName();
        }
        throw new AssertionError("not refused: " + shortened(result));
    }

    private static String shortened(Object value) {
        var text = String.valueOf(value);
        return text.length() <= 300 ? text : text.substring(0, 300) + "...";
    }
}
