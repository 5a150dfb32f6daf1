"""Running consumers find Corelog at Kafka's address, and still hold Kafka's leader epochs.

They have read 100 records, and their groups have committed 70. One topic is promoted. The other
fails over when its copy has 80 records.
"""

from functools import partial
from itertools import product

from client import equal, eventually
from move import Move
from readers import LIBRARIES, Reader

COMMITTED, READ, NEW = 70, 100, 40
COPIED = {"epochs-whole": READ, "epochs-short": 80}


def consumers_follow_a_switched_address(move: Move) -> None:
    kafka, corelog = move.kafka, move.corelog
    for topic in COPIED:
        kafka.create(topic)
    # Raises the epochs above those of a new topic.
    kafka.stop(1)
    kafka.start(1)
    for topic, count in COPIED.items():
        kafka.send(topic, range(count))
    copier, readers, started = move.start_copier("^epochs-"), move.readers(), {}
    modes = ["assigned", "classic", *(["consumer"] if kafka.major >= 4 else [])]
    for topic, library, mode in product(COPIED, LIBRARIES, modes):
        group = f"{topic}-{library}-{mode}"
        started[group, topic, mode] = readers.start(
            library, kafka.proxy.address, topic, group, mode, COMMITTED
        )
    for group, topic, _ in started:
        eventually(group, partial(corelog.committed, group), {(topic, 0): COMMITTED})
    move.await_copy(*COPIED)
    move.promote("epochs-whole")
    equal("the copier's exit code", copier.stop(), 0)
    kafka.send("epochs-short", range(COPIED["epochs-short"], READ))
    for (group, _, _), reader in started.items():
        eventually(f"{group} on Kafka", partial(offsets, reader), list(range(READ)))
        reader.records.clear()
    corelog.command("mirror", "failover", "epochs-short", "--yes")
    for topic in COPIED:
        corelog.send(topic, ["new"] * NEW)

    kafka.proxy.switch(corelog.bootstrap)
    for (group, topic, mode), reader in started.items():
        end = COPIED[topic] + NEW
        continued, rejoined = list(range(COPIED[topic], end)), list(range(COMMITTED, end))
        if mode == "assigned":
            eventually(group, partial(offsets, reader), continued)
        else:
            # A member may fetch before it learns that it must rejoin.
            eventually(group, partial(offsets, reader, -len(rejoined)), rejoined)
            before = offsets(reader)[: -len(rejoined)]
            equal(f"{group} before it rejoins", before, continued[: len(before)])


def offsets(reader: Reader, start: int = 0) -> list[int]:
    return [it.offset for it in reader.records[start:]]
