"""A source, a fresh target, and `corelog mirror` between them."""

import json
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from client import TIMEOUT, equal, eventually
from corelog_cluster import Corelog
from kafka_cluster import Kafka
from launcher import Process
from readers import Readers


@dataclass
class Move:
    stack: ExitStack
    directory: Path
    java: list[str]
    kafka: Kafka
    corelog: Corelog
    # The options that name the source.
    source: list[str]

    def start_copier(self, topics: str) -> Process:
        words = "mirror", "run", *self.source, f"--topic={topics}", "--interval=1s"
        copier = Process([*self.corelog.program, *words], self.directory / "copier.log")
        return self.stack.enter_context(copier)

    def readers(self) -> Readers:
        return Readers(self.stack, self.java, self.directory / "readers.log")

    def promote(self, *topics: str, fails_with: str = "") -> None:
        words = "mirror", "promote", *topics, *self.source, f"--timeout={TIMEOUT}s"
        self.corelog.command(*words, fails_with=fails_with)

    def await_copy(self, *topics: str) -> None:
        for topic in topics:
            eventually(
                f"the ends of {topic}", partial(self.corelog.ends, topic), self.kafka.ends(topic)
            )
            eventually(
                f"the starts of {topic}",
                partial(self.corelog.starts, topic),
                self.kafka.starts(topic),
            )
            equal(f"the records of {topic}", self.corelog.read(topic), self.kafka.read(topic))

    def status(self, topic: str) -> dict[str, Any]:
        ended = self.corelog.attempt("mirror", "status", topic, "--format=json")
        return dict(json.loads(ended.stdout)["mirrors"][0])

    def await_problem(self, topic: str, words: str) -> None:
        def look() -> object:
            ended = self.corelog.attempt("mirror", "status", topic)
            return (ended.returncode == 1 and words in ended.stdout) or ended.stdout + ended.stderr

        eventually(f"the status of {topic} says {words!r}", look)
