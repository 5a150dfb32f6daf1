import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools as their scripts do, but in this process: a Java of its own for each would take most
 * of the time.
 */
final class Tool {
    /** One for all runs, because some tools keep the standard output that they find first. */
    private static final ByteArrayOutputStream TOLD = new Told();
    private static final PrintStream LOG = System.err;
    /** If there is one, what other threads print goes to the log. */
    private static volatile Thread speaker;
    /** What the tool would do as its process ends: some send their last records then. */
    private static final List<Runnable> AT_THE_END = new ArrayList<>();
    private static Integer status;

    static {
        System.setOut(new PrintStream(TOLD, true));
        Exit.setExitProcedure(Tool::exit);
        Exit.setHaltProcedure(Tool::exit);
        Exit.setShutdownHookAdder((name, hook) -> AT_THE_END.add(hook));
    }

    private Tool() {}

    private static final class Told extends ByteArrayOutputStream {
        @Override
        public void write(int one) {
            write(new byte[] {(byte) one}, 0, 1);
        }

        @Override
        public void write(byte[] bytes, int offset, int length) {
            var only = speaker;
            if (only == null || only == Thread.currentThread()) {
                super.write(bytes, offset, length);
            } else {
                LOG.write(bytes, offset, length);
            }
        }
    }

    /** Ends the tool where its process would end. */
    private static final class Exited extends Error {
        private static final long serialVersionUID = 1;
    }

    private static void exit(int code, String message) {
        // Some tools catch this, and then end the process again.
        if (status == null) {
            status = code;
        }
        throw new Exited();
    }

    /** What the tool prints; it must end with exit code 0. The class is named as below org.apache.kafka.tools. */
    static String run(String tool, Object... arguments) throws Exception {
        return runWithInput("", tool, arguments);
    }

    /** For a tool of one thread that prints its lines in pieces: any other thread of this process could log between them. */
    static synchronized String runUndisturbed(String tool, Object... arguments) throws Exception {
        speaker = Thread.currentThread();
        try {
            return run(tool, arguments);
        } finally {
            speaker = null;
        }
    }

    static synchronized String runWithInput(String input, String tool, Object... arguments) throws Exception {
        int code = start(input, tool, arguments);
        var told = TOLD.toString(UTF_8);
        if (code != 0) {
            throw new AssertionError(tool + " ended with " + code + ": " + told);
        }
        return told;
    }

    /** What the tool prints that ends with another exit code than 0, or says that it could not do its work. */
    static synchronized String refused(String tool, Object... arguments) throws Exception {
        int code = start("", tool, arguments);
        var told = TOLD.toString(UTF_8);
        Checks.isTrue(code != 0 || told.contains("Error"), tool + " was not refused: " + told);
        return told;
    }

    private static int start(String input, String tool, Object... arguments) throws Exception {
        var command = new ArrayList<String>();
        List.of(arguments).forEach(argument -> command.add(argument.toString()));
        System.err.println("-- " + tool + " " + String.join(" ", command));
        System.setIn(new ByteArrayInputStream(input.getBytes(UTF_8)));
        TOLD.reset();
        AT_THE_END.clear();
        status = null;
        var errors = System.err;
        // What a user sees, both of it.
        System.setErr(System.out);
        try {
            Class.forName("org.apache.kafka.tools." + tool).getMethod("main", String[].class)
                    .invoke(null, (Object) command.toArray(new String[0]));
        } catch (java.lang.reflect.InvocationTargetException thrown) {
            if (!(thrown.getCause() instanceof Exited)) {
                thrown.getCause().printStackTrace();
                status = 1;
            }
        } finally {
            AT_THE_END.forEach(Runnable::run);
            System.setErr(errors);
        }
        System.err.println(TOLD.toString(UTF_8));
        return status == null ? 0 : status;
    }
}
