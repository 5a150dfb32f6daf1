"""The checks of transactions, which are the same for all Python clients.

A client's file makes a `Transacting` and hands it to `check_transactions`.
"""

from checks import *

# Long enough for a busy machine to write one record within it.
SHORT_TIME_OUT_MS = 5000
# Brokers allow 15 minutes.
EXCESSIVE_TIME_OUT_MS = 16 * 60_000


class Transacting:
    """The client adapter. All calls block, and values are bytes."""

    error = None
    # The client's error names for a fenced producer, a timed-out transaction, an invalid
    # transaction timeout, and an offset commit from a former member.
    fenced = timed_out = excessive_time_out = former_member = ()
    # Whether the client sends group metadata with its offsets, and requires stable offsets
    # (KIP-447).
    guards_offsets = True

    def name_of(self, error): ...
    def new_topic(self, what, partitions): ...
    def send_plain(self, topic, partition, value): ...

    def producer(self, transactional_id, timeout_ms):
        """A producer that is ready for `begin_transaction`, `commit_transaction` and `abort_transaction`."""

    def send(self, producer, topic, partition, values): ...
    def send_offsets(self, producer, membership, topic, offsets): ...

    def reader(self, topic, partition, isolation):
        """A consumer of one partition, from its beginning."""

    def member(self, group, topic):
        """A read_committed consumer without auto-commit."""

    def membership(self, consumer, group):
        """The group metadata for `send_offsets`."""

    def poll(self, consumer):
        """(partition, offset, value) of the records from one short poll."""

    def committed(self, group, topic, partition): ...


client: Transacting


def check_transactions(of):
    global client
    client = of
    for one in (
        transactions_commit_and_abort, transactions_fenced, transactions_time_out,
        transactions_time_out_above_the_maximum, transactions_offsets_across_rebalances,
        transactions_offsets_pending_and_of_a_former_member,
    ):
        check(one)


def new_producer(transactional_id=None, timeout_ms=60_000):
    return client.producer(transactional_id or unique("transactional"), timeout_ms)


def begin_with(producer, topic, value, partitions=1):
    producer.begin_transaction()
    for partition in range(partitions):
        client.send(producer, topic, partition, [value])


def take(consumer, count):
    """Reads at least this many values."""
    found = []
    eventually(lambda: found.extend(client.poll(consumer)) or len(found) >= count, f"{count} records are read")
    return [value for _, _, value in found]


def reads(topic, values, isolation="read_committed", partition=0):
    consumer = client.reader(topic, partition, isolation)
    equal(take(consumer, len(values)), values, f"partition {partition} at {isolation}")
    consumer.close()


def refused(names, call):
    try:
        call()
    except client.error as error:
        assert client.name_of(error) in names, f"refused with {client.name_of(error)}, not with one of {names}"
    else:
        raise AssertionError(f"not refused with one of {names}")


def transactions_commit_and_abort():
    """read_committed skips aborted records and stops at an open transaction; read_uncommitted sees everything."""
    topic, producer = client.new_topic("transactions", 2), new_producer()
    for value, end in ((b"kept", "commit"), (b"dropped", "abort"), (b"kept too", "commit")):
        begin_with(producer, topic, value, partitions=2)
        getattr(producer, f"{end}_transaction")()
    begin_with(producer, topic, b"open", partitions=2)
    readers = []
    for partition in (0, 1):
        client.send_plain(topic, partition, b"behind")
        reads(topic, [b"kept", b"dropped", b"kept too", b"open", b"behind"], "read_uncommitted", partition)
        readers.append(client.reader(topic, partition, "read_committed"))
        equal(take(readers[-1], 2), [b"kept", b"kept too"], "before the open transaction")
    producer.abort_transaction()
    begin_with(producer, topic, b"last", partitions=2)
    producer.commit_transaction()
    for reader in readers:
        equal(take(reader, 2), [b"behind", b"last"], "once it has ended")
        reader.close()


def transactions_fenced():
    """A second producer with the same id fences the first, and aborts its open transaction."""
    for goes_on in (
        lambda: zombie.commit_transaction(),
        lambda: (client.send(zombie, topic, 0, [b"too late"]), zombie.commit_transaction()),
    ):
        topic, transactional_id = client.new_topic("fenced", 1), unique("transactional")
        zombie = new_producer(transactional_id)
        begin_with(zombie, topic, b"of the zombie")
        successor = new_producer(transactional_id)
        begin_with(successor, topic, b"of the successor")
        refused(client.fenced, goes_on)
        successor.commit_transaction()
        client.send_plain(topic, 0, b"last")
        reads(topic, [b"of the successor", b"last"])
        reads(topic, [b"of the zombie", b"of the successor", b"last"], "read_uncommitted")


def transactions_time_out():
    """The broker aborts a timed-out transaction: consumers proceed, and the commit is rejected."""
    topic, transactional_id = client.new_topic("time-out", 1), unique("transactional")
    slow = new_producer(transactional_id, SHORT_TIME_OUT_MS)
    begin_with(slow, topic, b"too slow")
    client.send_plain(topic, 0, b"behind")
    reads(topic, [b"behind"])
    refused(client.timed_out, slow.commit_transaction)
    again = new_producer(transactional_id)
    begin_with(again, topic, b"in time")
    again.commit_transaction()
    reads(topic, [b"behind", b"in time"])


def transactions_time_out_above_the_maximum():
    refused(client.excessive_time_out, lambda: new_producer(timeout_ms=EXCESSIVE_TIME_OUT_MS))


def transactions_offsets_across_rebalances():
    """Members copy a topic while they come and go. Each piece is aborted once, with its offsets, and then committed."""
    source, copy, group = client.new_topic("source", 4), client.new_topic("copy", 1), unique("copiers")
    sent = []

    def join():
        consumer, producer = client.member(group, source), new_producer()

        def copy_some():
            found = client.poll(consumer)
            offsets = {partition: offset + 1 for partition, offset, _ in found}
            for end in (producer.abort_transaction, producer.commit_transaction) if found else ():
                producer.begin_transaction()
                client.send(producer, copy, 0, [value for _, _, value in found])
                client.send_offsets(producer, client.membership(consumer, group), source, offsets)
                end()
            return [(partition, value) for partition, _, value in found]

        return Member(copy_some, lambda: [it.partition for it in consumer.assignment()], consumer.close)

    def send(values):
        producer = new_producer()
        producer.begin_transaction()
        for partition in range(4):
            client.send(producer, source, partition, values[partition::4])
        producer.commit_transaction()
        sent.extend(values)

    two_members_share_and_one_leaves(join, send)
    client.send_plain(copy, 0, b"~ last")
    reader = client.reader(copy, 0, "read_committed")
    equal(sorted(take(reader, len(sent) + 1)), sorted(sent) + [b"~ last"], "the copy")
    reader.close()


def transactions_offsets_pending_and_of_a_former_member():
    """Aborted offsets are ignored, the next member waits for pending ones, and a former member cannot commit."""
    topic, group, producer = client.new_topic("pending", 1), unique("pending"), new_producer()
    for value in (b"0", b"1"):
        client.send_plain(topic, 0, value)
    first = client.member(group, topic)
    equal(take(first, 2), [b"0", b"1"])
    membership = client.membership(first, group)

    def begin_with_offset(offset):
        producer.begin_transaction()
        client.send_offsets(producer, membership, topic, {0: offset})

    begin_with_offset(1)
    producer.commit_transaction()
    begin_with_offset(0)
    producer.abort_transaction()
    begin_with_offset(2)
    eventually(lambda: client.committed(group, topic, 0) == 1, "the offset is the committed one")
    first.close()
    if not client.guards_offsets:
        producer.commit_transaction()
        eventually(lambda: client.committed(group, topic, 0) == 2, "the pending offset counts")
        return "the client neither waits for pending offsets nor names its member"

    second = client.member(group, topic)
    eventually(lambda: equal(client.poll(second), []) or second.assignment(), "the next member has the partition")
    for _ in range(3):
        equal(client.poll(second), [], "read while the offset is pending")
    producer.commit_transaction()
    client.send_plain(topic, 0, b"2")
    equal(take(second, 1), [b"2"])
    refused(client.former_member, lambda: begin_with_offset(0))
    equal(client.committed(group, topic, 0), 2)
    second.close()
