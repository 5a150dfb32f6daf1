"""The command lines to compare, in order, and the differences that are intended."""

import re
from collections.abc import Callable
from dataclasses import dataclass


def unchanged(text: str) -> str:
    return text


def any_order(text: str) -> str:
    """Kafka prints topics, partitions and settings in the order of a hash table."""
    text = re.sub(r"(?<=Configs: ).*", lambda it: ",".join(sorted(it[0].split(","))), text)
    return "\n".join(sorted(text.split("\n")))


def supported_apis(text: str) -> str:
    """Kafka's script also lists the APIs that the broker lacks."""
    return re.sub(r",\n\t.*: UNSUPPORTED", "", text)


def any_cause(text: str) -> str:
    """Kafka names a Java exception or method."""
    return re.sub(r"(due to|node assignment).*", r"\1", text)


def any_reason(text: str) -> str:
    """One side words the error itself, and the other quotes the broker."""
    return re.sub(r"(topic command :) .+", r"\1", text)


def any_id(text: str) -> str:
    return re.sub(r"^\w[\w-]{21}$", "ID", text)


def only_exit_code(_: str) -> str:
    return ""


@dataclass
class Case:
    """In `line`, `@` stands for a letter that gives each side its own topics and groups.

    `$B` is --bootstrap-server with the broker's `$ADDRESS`, `$DOWN` the same with a closed port, and `$DIR` holds FILES.
    """

    line: str
    compared: Callable[[str], str] = unchanged
    stdin: str = ""
    # The tool calls System.exit, so it cannot share a JVM.
    ends_jvm: bool = False


FILES = {
    "short": "default.api.timeout.ms=1000\nrequest.timeout.ms=1000\n",
    "earliest": "auto.offset.reset=earliest\n",
    "server": "process.roles=controller\nnode.id=1\ncontroller.listener.names=C\nlog.dirs=formatted\n"
    "listeners=C://127.0.0.1:9093\ncontroller.quorum.voters=1@127.0.0.1:9093\n"
    "listener.security.protocol.map=C:PLAINTEXT\n",
}
TOPICS = "kafka-topics $B"
PRODUCE = "kafka-console-producer $B --topic"
CONSUME = "kafka-console-consumer $B --topic"
GROUPS = "kafka-consumer-groups $B"
RESET = f"{GROUPS} --group @g --reset-offsets"
KEYED = "--reader-property parse.key=true --reader-property key.separator=:"
PRINT = "--formatter-property print"
AS_TEXT = "--property value.deserializer=org.apache.kafka.common.serialization.StringDeserializer"
ALL_FIELDS = " ".join(f"{PRINT}.{it}=true" for it in ("timestamp", "partition", "offset", "headers", "key"))

# Both sides read these. The group `live` has a member, which reads `shared`.
SETUP = [
    "topic create shared --partitions 1 --config message.timestamp.type=LogAppendTime",
    "produce shared --header a=1 --header b",
]

CASES = [
    # This loads the classes of the client. The next tool gives up after 5 s.
    Case("kafka-cluster cluster-id $B"),
    Case("kafka-broker-api-versions $B", supported_apis),
    Case("kafka-broker-api-versions $DOWN"),
    Case("kafka-broker-api-versions"),
    Case("kafka-cluster cluster-id $DOWN --command-config $DIR/short"),
    Case("kafka-cluster", ends_jvm=True),
    # argparse4j takes abbreviations and the last of repeated flags, but no long flag with one dash.
    Case("kafka-cluster cluster --bootstrap-s=$ADDRESS --command $DIR/earliest"),
    Case("kafka-cluster cluster-id $DOWN -b$ADDRESS"),
    Case("kafka-cluster cluster-id -bootstrap-server $ADDRESS", ends_jvm=True),
    Case("kafka-storage random", any_id),
    Case("kafka-storage form --ignore -gg --cluster=4L6g3nShT-eMCtK--X86sw --conf $DIR/server", only_exit_code),
    # jopt-simple takes one dash, but no abbreviations.
    Case("kafka-broker-api-versions -bootstrap-server $ADDRESS", supported_apis),
    Case("kafka-topics -bootstrap-server=$ADDRESS -list -topic shared -command-config $DIR/earliest"),
    Case(f"{TOPICS} --list --list -exclude-internal=true"),
    Case(f"{TOPICS} --list --topic --describe"),
    Case(f"{TOPICS} --list --topic shared -- --describe"),
    Case(f"{TOPICS} --list --topic shared -topic other", only_exit_code),
    Case(f"{TOPICS} -lis"),
    Case(f"{TOPICS} ---list"),
    Case(f"{TOPICS} --list --topic"),
    Case("kafka-topics -version", only_exit_code),
    Case("kafka-storage random-uuid", any_id),
    Case("kafka-storage format -g -t 4L6g3nShT-eMCtK--X86sw -c $DIR/server", only_exit_code),
    Case("kafka-storage format -c $DIR/server", ends_jvm=True),
    Case(f"{TOPICS} --create --topic @a --partitions 1 --replication-factor 1"),
    Case(f"{TOPICS} --create --topic @a", any_reason),
    Case(f"{TOPICS} --create --topic @a --if-not-exists"),
    Case(f"{TOPICS} --create --topic=@b.c --partitions=2 --config retention.ms=86400000 --config segment.ms=60000"),
    Case(f"{TOPICS} --create --topic @d stray"),
    Case(f"{TOPICS} --create --topic @e --replication-factor 3"),
    Case(f"{TOPICS} --create --topic @e --config no.such=1", any_reason),
    Case(f"{TOPICS} --create --topic @e --partitions 0", only_exit_code),
    Case(f"{TOPICS} --create --topic @e/f"),
    Case(f"{TOPICS} --create"),
    Case(f"{TOPICS} --lis"),
    Case(f"{TOPICS} --list"),
    Case(f"{TOPICS} --list --exclude-internal"),
    Case(f"{TOPICS} --list --topic @a,@b.*"),
    Case(f"{TOPICS} --list --topic missing"),
    Case(f"{TOPICS} --list --describe"),
    Case(f"{TOPICS} --list --zookeeper localhost:2181"),
    Case(f"{TOPICS} --alter --topic @b.c --partitions 3"),
    Case(f"{TOPICS} --alter --topic @b.c --partitions 2"),
    Case(f"{TOPICS} --alter --topic missing --partitions 2 --if-exists"),
    Case(f"{TOPICS} --alter --topic @a --partitions 2 --config retention.ms=1"),
    Case(f"{TOPICS} --describe --topic shared"),
    Case(f"{TOPICS} --describe", any_order),
    Case(f"{TOPICS} --describe --topic missing"),
    Case(f"{TOPICS} --describe --under-replicated-partitions"),
    Case(f"{TOPICS} --describe --unavailable-partitions"),
    Case(f"{TOPICS} --delete --topic @d"),
    Case(f"{TOPICS} --delete --topic @d"),
    Case(f"{TOPICS} --delete --topic @d --if-exists"),
    Case("kafka-topics $DOWN --list --command-config $DIR/short", any_cause),
    Case("kafka-topics --list"),
    Case("kafka-topics --version", only_exit_code),
    Case(f"{PRODUCE} @a", stdin="one\n\nthree\r\nföur"),
    Case(f"{PRODUCE} @a --sync --compression-codec --request-required-acks -1", stdin="five\n"),
    Case(f"{PRODUCE} @b.c {KEYED} --reader-property null.marker=-", stdin="a:1\nb:2:3\nc:-\nd:\ne:5\n"),
    Case(f"{PRODUCE} @b.c {KEYED}", stdin="f:6\nno key\ng:7\n"),
    Case(f"{PRODUCE} @new --property parse.key=true --property ignore.error=true", stdin="no key\n"),
    Case(f"{PRODUCE} @new --producer-property acks=1", stdin="more\n"),
    Case("kafka-console-producer $B -topic @one -compression-codec -sync -request-required-acks -1", stdin="-\n"),
    Case("kafka-console-consumer $B -topic=@one -from-beginning=true -max-messages 1 -property=print.key=true"),
    Case("kafka-console-producer $B"),
    Case(f"{CONSUME} @a --from-beginning --max-messages 5"),
    Case(f"{CONSUME} @a --timeout-ms 500"),
    Case(f"{CONSUME} @a --partition 0 --offset 2 --max-messages 2 --isolation-level read_committed"),
    Case(f"{CONSUME} @a --consumer.config $DIR/earliest --max-messages 1"),
    Case(f"{CONSUME} @b.c --from-beginning --timeout-ms 5000 {PRINT}.key=true {PRINT}.partition=true", any_order),
    Case(f"{CONSUME} @new --from-beginning --max-messages 2 --property print.key=true --property key.separator=-"),
    Case(f"{CONSUME} @new --from-beginning --max-messages 2 {PRINT}.value=false {PRINT}.headers=true"),
    Case(f"{CONSUME} shared --from-beginning --max-messages 1 {ALL_FIELDS}"),
    Case(f"{CONSUME} @a --command-property auto.offset.reset=earliest --max-messages 4 {AS_TEXT}"),
    Case("kafka-console-consumer $DOWN --topic shared --timeout-ms 500 --max-messages -1"),
    Case(f"{CONSUME} @a --offset 1"),
    Case(f"{CONSUME} @a --partition 0 --offset -2"),
    Case(f"{CONSUME} @a --from-beginning --command-property auto.offset.reset=latest"),
    Case("kafka-console-consumer $B --include @n.* --from-beginning --max-messages 2"),
    Case("kafka-console-consumer $B --include missing --timeout-ms 500"),
    Case(f"{CONSUME} @a --group @g --from-beginning --max-messages 2"),
    Case(f"{CONSUME} @a --consumer-property group.id=@g --max-messages 1"),
    Case(f"{GROUPS} --list", any_order),
    Case(f"{GROUPS} --list --state", any_order),
    Case(f"{GROUPS} --list --state stable"),
    Case(f"{GROUPS} -list -state stable"),
    Case(f"{GROUPS} -describe -state -group live"),
    Case(f"{GROUPS} --describe --group @g"),
    Case(f"{GROUPS} --describe --group @g --members"),
    Case(f"{GROUPS} --describe --group live"),
    Case(f"{GROUPS} --describe --group live --members"),
    Case(f"{GROUPS} --describe --group live --state"),
    Case(f"{GROUPS} --describe --all-groups"),
    Case(f"{GROUPS} --describe --all-groups --state"),
    Case(f"{GROUPS} --describe --group missing", any_cause),
    Case(f"{GROUPS} --describe"),
    Case(f"{RESET} --topic @a --to-earliest"),
    Case(f"{RESET} --all-topics --to-latest --dry-run"),
    Case(f"{RESET} --topic @a --to-offset 99"),
    Case(f"{RESET} --topic @a --to-datetime 2020-01-01T00:00:00.000"),
    Case(f"{RESET} --topic @a --to-datetime 1796119200 --execute", any_cause),
    Case(f"{RESET} --topic @a --by-duration PT1H"),
    Case(f"{RESET} --topic @b.c:0,2 --to-current", any_order),
    Case(f"{RESET} --topic @a --shift-by -2 --execute"),
    Case(f"{RESET} --topic missing --to-earliest", any_cause),
    Case(f"{GROUPS} --describe --group @g --offsets"),
    Case(f"{GROUPS} --group live --reset-offsets --all-topics --to-earliest --execute"),
    Case(f"{GROUPS} --delete --group live", any_cause),
    Case(f"{GROUPS} --delete --group @g"),
    Case(f"{GROUPS} --delete --group @g", any_cause),
    Case("kafka-consumer-groups $DOWN --list --command-config $DIR/short", any_cause),
]
