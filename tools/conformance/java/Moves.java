import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/**
 * Kafka's tools move replicas, leaders and a vote, in a cluster of their own: three voters, and broker 4, which holds
 * nothing at first. Each check goes on where the one before has ended.
 */
final class Moves {
    private static final String TOPIC = "moved";
    private static final String REASSIGN = "reassign.ReassignPartitionsCommand";
    private static final int RECORDS = 4000;

    private Path folder;
    private ClusterProcess cluster;

    static void check() throws Exception {
        var moves = new Moves();
        Checks.check("moves-under-a-throttle", moves::underAThrottle);
        Checks.check("moves-the-leader", moves::leader);
        Checks.check("moves-a-vote", moves::vote);
        if (moves.cluster != null) {
            moves.cluster.close();
        }
    }

    private String run(String tool, Object... arguments) throws Exception {
        if (cluster == null) {
            folder = Checks.folder();
            cluster = new ClusterProcess(folder, 4, 1, "auto.leader.rebalance.enable=false");
        }
        var all = new ArrayList<Object>(List.of("--bootstrap-server", cluster.address));
        all.addAll(List.of(arguments));
        return Tool.run(tool, all.toArray());
    }

    private void untilItSays(String pattern, String tool, Object... arguments) throws Exception {
        var wanted = Pattern.compile(pattern, Pattern.MULTILINE);
        Checks.eventually(tool + " says " + pattern, () -> wanted.matcher(run(tool, arguments)).find());
    }

    private void untilTheTopicHas(String pattern) throws Exception {
        untilItSays(pattern, "TopicCommand", "--describe", "--topic", TOPIC);
    }

    private static Path plan(String replicas) throws Exception {
        return Tools.file("{\"version\": 1, \"partitions\": [{\"topic\": \"" + TOPIC + "\", \"partition\": 0, \"replicas\": ["
                + replicas + "]}]}");
    }

    private void underAThrottle() throws Exception {
        run("TopicCommand", "--create", "--topic", TOPIC, "--replica-assignment", "1:2:3");
        run("ProducerPerformance", "--topic", TOPIC, "--num-records", RECORDS, "--throughput", -1, "--record-size", 2000);
        var plan = plan("2,3,4");
        Object[] slowly = {"--execute", "--reassignment-json-file", plan, "--throttle", 1000};
        var moving = TOPIC + "-0: replicas: 2,3,4,1. adding: 4. removing: 1.";

        Tools.says(run(REASSIGN, slowly), "Successfully started partition reassignment");
        untilItSays(moving, REASSIGN, "--list");
        untilTheTopicHas("follower.replication.throttled.replicas=0:4");
        Tools.says(run(REASSIGN, "--verify", "--reassignment-json-file", plan), "is still in progress");
        Tools.says(run(REASSIGN, "--cancel", "--reassignment-json-file", plan), "Successfully cancelled");
        untilItSays("No partition reassignments found", REASSIGN, "--list");

        run(REASSIGN, slowly);
        untilItSays(moving, REASSIGN, "--list");
        run(REASSIGN, "--execute", "--additional", "--reassignment-json-file", plan, "--throttle", 100_000_000);
        untilItSays(TOPIC + "-0 is completed", REASSIGN, "--verify", "--reassignment-json-file", plan);
        untilTheTopicHas("Leader: 2\\s+Replicas: 2,3,4\\s+Isr: [234,]{5}\\s");
        Checks.eventually("the throttle is lifted", () -> !run("TopicCommand", "--describe").contains("throttled"));
        untilItSays("\"size\":\\d{7}", "LogDirsCommand", "--describe", "--broker-list", 4, "--topic-list", TOPIC);
    }

    private void leader() throws Exception {
        run(REASSIGN, "--execute", "--reassignment-json-file", plan("4,3,2"));
        untilTheTopicHas("Leader: 2\\s+Replicas: 4,3,2");
        Tools.says(run("LeaderElectionCommand", "--election-type", "preferred", "--topic", TOPIC, "--partition", 0),
                "Successfully completed leader election");
        untilTheTopicHas("Leader: 4\\s");
        untilItSays(TOPIC + ":0:" + RECORDS, "GetOffsetShell", "--topic", TOPIC);
    }

    private void vote() throws Exception {
        // The tool reads who is to vote from the files of that node.
        var node = Tools.file(String.join("\n", "process.roles=controller", "node.id=4",
                "metadata.log.dir=" + folder.resolve("broker-4"), "controller.listener.names=CONTROLLER",
                "listeners=CONTROLLER://127.0.0.1:9190"));
        Tools.says(run("MetadataQuorumCommand", "--command-config", node, "add-controller"), "^Added controller 4");
        untilItSays("^4\\s+\\S+\\s.*Follower", "MetadataQuorumCommand", "describe", "--replication");
        var directory = Pattern.compile("^directory.id=(\\S+)", Pattern.MULTILINE)
                .matcher(Files.readString(folder.resolve("broker-4/meta.properties")));
        Checks.isTrue(directory.find(), "no directory id");
        run("MetadataQuorumCommand", "remove-controller", "--controller-id", 4, "--controller-directory-id",
                directory.group(1));
        untilItSays("^4\\s+\\S+\\s.*Observer", "MetadataQuorumCommand", "describe", "--replication");
    }
}
