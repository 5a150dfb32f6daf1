"""Consumers of Java and of librdkafka that read in the background, at `read_committed`."""

from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import PIPE
from threading import Event, Thread

from confluent_kafka import TopicPartition

from client import TIMEOUT, Client, Record, equal
from launcher import Process

LIBRARIES = "java", "librdkafka"


class Reader:
    """A record is listed once its offset is committed, if it is to be."""

    def __init__(self) -> None:
        self.records: list[Record] = []
        self.stopping, self.closed = Event(), Event()


class Readers:
    def __init__(self, stack: ExitStack, java: list[str], log: Path) -> None:
        self._stack = stack
        self._readers: list[Reader] = []
        self._java = stack.enter_context(
            Process([*java, "MirrorReaders"], log, stdin=PIPE, stdout=PIPE)
        )
        Thread(target=self._collect, daemon=True).start()

    def start(
        self,
        library: str,
        bootstrap: str,
        topic: str,
        group: str,
        mode: str = "classic",
        commit_below: int = 1 << 62,
    ) -> Reader:
        """`mode` is a group protocol, or `assigned` for partition 0."""
        self._readers.append(reader := Reader())
        arguments = bootstrap, topic, group, mode, commit_below
        if library == "java":
            self._java.write_line(f"start {len(self._readers) - 1} {' '.join(map(str, arguments))}")
        else:
            thread = Thread(target=read, args=(reader, *arguments), daemon=True)
            thread.start()
            self._stack.callback(thread.join, TIMEOUT)
            self._stack.callback(reader.stopping.set)
        return reader

    def stop(self, reader: Reader) -> list[Record]:
        reader.stopping.set()
        self._java.write_line(f"stop {self._readers.index(reader)}")
        equal("a consumer closes without an error", reader.closed.wait(TIMEOUT), True)
        return reader.records

    def _collect(self) -> None:
        assert self._java.stdout
        # The pipe is closed at the end of the scenario.
        with suppress(ValueError):
            for line in self._java.stdout:
                match line.split():
                    case [index, partition, offset, value]:
                        self._readers[int(index)].records.append(
                            Record(int(partition), int(offset), value)
                        )
                    case [index]:
                        self._readers[int(index)].closed.set()


def read(
    reader: Reader, bootstrap: str, topic: str, group: str, mode: str, commit_below: int
) -> None:
    protocol = "classic" if mode == "assigned" else mode
    with Client(bootstrap).consumer(group, group_protocol=protocol) as consumer:
        if mode == "assigned":
            consumer.assign([TopicPartition(topic, 0)])
        else:
            consumer.subscribe([topic])
        while not reader.stopping.is_set():
            messages = [it for it in consumer.consume(1000, 0.2) if not it.error()]
            for last in {
                it.partition(): it for it in messages if it.offset() < commit_below
            }.values():
                consumer.commit(last, asynchronous=False)
            reader.records += [Record(it.partition(), it.offset(), it.value()) for it in messages]
    reader.closed.set()
