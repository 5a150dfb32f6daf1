"""Groups move under a load of transactions and compaction, and read every record exactly once."""

import random
import signal
from functools import partial
from itertools import product
from threading import Event

from client import TIMEOUT, Client, Record, equal, eventually
from move import Move
from readers import LIBRARIES
from rig.background import Background

EVENTS, TABLE = "load-events", "load-table"


class Load:
    """Transactions over both topics. A quarter of them aborts."""

    def __init__(self) -> None:
        self.committed: list[Record] = []
        self.table: dict[bytes | None, bytes | None] = {}
        self._random = random.Random(1)

    def running(self, cluster: Client) -> Background:
        return Background(partial(self._write, cluster))

    def advance(self) -> None:
        goal = len(self.committed) + 500
        eventually("the load advances", lambda: len(self.committed) >= goal)

    def _write(self, cluster: Client, stopping: Event) -> None:
        producer = cluster.producer(transactional_id="load", compression_type="zstd")
        producer.init_transactions(TIMEOUT)
        sent: list[Record] = []
        while not stopping.wait(0.1):
            changes = {}
            producer.begin_transaction()
            for _ in range(40):
                key, value = (
                    b"%d" % self._random.randrange(300),
                    self._random.randbytes(8).hex().encode(),
                )
                changes[key] = self._random.choice([value, value, None])
                producer.produce(TABLE, changes[key], key)
                producer.produce(
                    EVENTS,
                    value,
                    key,
                    on_delivery=lambda _, it: sent.append(
                        Record(it.partition(), it.offset(), it.value())
                    ),
                )
            equal("unsent records", producer.flush(TIMEOUT), 0)
            if self._random.randrange(4):
                producer.commit_transaction(TIMEOUT)
                self.committed += sent
                self.table.update(changes.items())
            else:
                producer.abort_transaction(TIMEOUT)
            sent.clear()


def groups_move_under_load(move: Move) -> None:
    """The early groups move before the promotion, and the late ones after it."""
    kafka, corelog, readers, load = move.kafka, move.corelog, move.readers(), Load()
    kafka.create(EVENTS, 3)
    kafka.create(
        TABLE, 2, cleanup_policy="compact", segment_ms=2000, min_cleanable_dirty_ratio=0.01
    )
    groups = {f"{when}-{it}": it for when, it in product(("early", "late"), LIBRARIES)}
    early, late = list(groups)[:2], list(groups)[2:]
    old = {it: readers.start(groups[it], kafka.bootstrap, EVENTS, it) for it in groups}
    new = {}
    with load.running(kafka):
        load.advance()
        eventually("Kafka compacts", lambda: kafka.read(TABLE, "read_uncommitted")[20].offset > 40)
        eventually("all groups read", lambda: all(it.records for it in old.values()))
        for _ in range(2):
            copier = move.start_copier("^load-")
            load.advance()
            copier.stop(signal.SIGKILL)
        # An operator may start a second copier by mistake.
        for _ in range(2):
            move.start_copier("^load-")
        load.advance()
        corelog.crash_and_restart()
        for group in early:
            readers.stop(old[group])
        for group in early:
            eventually(
                f"the offsets of {group}", partial(corelog.committed, group), kafka.committed(group)
            )
            new[group] = readers.start(groups[group], corelog.bootstrap, EVENTS, group)
        load.advance()
        for group in late:
            readers.stop(old[group])
        load.advance()
    move.promote(EVENTS, TABLE)
    for group in late:
        new[group] = readers.start(groups[group], corelog.bootstrap, EVENTS, group)
    for level in "read_committed", "read_uncommitted":
        equal(f"the copy at {level}", corelog.read(EVENTS, level), kafka.read(EVENTS, level))
    with load.running(corelog):
        load.advance()

    def read_by(group: str) -> list[Record]:
        return sorted(old[group].records + new[group].records, key=lambda it: it.partition)

    def table() -> set[tuple[bytes | None, bytes]]:
        return live({it.key: it.value for it in corelog.read(TABLE)})

    for group in groups:
        eventually(f"the records of {group}", partial(read_by, group), sorted(load.committed))
    eventually("the compacted topic", table, live(load.table))
    print(f"     {len(groups)} groups read {len(load.committed)} records each")


def live(table: dict[bytes | None, bytes | None]) -> set[tuple[bytes | None, bytes]]:
    return {(key, value) for key, value in table.items() if value is not None}
