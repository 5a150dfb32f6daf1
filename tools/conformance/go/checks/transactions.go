package checks

import (
	"slices"
	"time"
)

// Transacting is a Client that has transactions.
type Transacting interface {
	// Transactional is a producer that has its id and its epoch.
	Transactional(id string, timeout time.Duration) (Producer, error)
	// Follow hands over each value of a partition, from its beginning, until it is stopped.
	Follow(topic string, partition int, committed bool, read func(value string)) (stop func())
	// Copy has a member of the group copy one topic to partition 0 of another, until it leaves. It commits its offsets
	// in the transactions, aborts the first one, and hands over each value whose copy is committed.
	Copy(group, from, to string, copied func(value string)) (leave func() error)
	// Code is the broker's error code behind an error, or 0.
	Code(err error) int
}

// Producer is a transactional one. Every call waits for its end.
type Producer interface {
	Begin() error
	Send(topic string, partition int, value string) error
	End(commit bool) error
	Close()
}

// Error codes of Kafka's protocol.
const (
	invalidProducerEpoch      = 47
	invalidTransactionState   = 48
	invalidTransactionTimeout = 50
	producerFenced            = 90
	transactionAbortable      = 120
)

const (
	// Long enough for a busy machine to write one record within it.
	shortTimeout = 5 * time.Second
	// Brokers allow 15 minutes.
	excessiveTimeout = 16 * time.Minute
)

// RunTransactions runs the checks of transactions alone.
func RunTransactions(with Client) {
	client = with
	together(transactionChecks())
}

// The client, once it is known to have transactions.
var transacting Transacting

func transactionChecks() []check {
	var ok bool
	if transacting, ok = client.(Transacting); !ok {
		return []check{withoutDetail("transactions", func() { Succeed(ErrCannot) })}
	}
	return []check{
		withoutDetail("transactions-commit-and-abort", commitAndAbort),
		withoutDetail("transactions-fenced", fenced),
		withoutDetail("transactions-time-out", timeOut),
		withoutDetail("transactions-time-out-above-the-maximum", timeOutAboveTheMaximum),
		withoutDetail("transactions-offsets-across-rebalances", offsetsAcrossRebalances),
	}
}

func beginWith(producer Producer, topic, value string, partitions int) {
	Succeed(producer.Begin())
	for partition := range partitions {
		Succeed(producer.Send(topic, partition, value))
	}
}

func commit(producer Producer) { Succeed(producer.End(true)) }

func abort(producer Producer) { Succeed(producer.End(false)) }

func sendPlain(topic string, partition int, value string) {
	records := []Record{{Value: []byte(value), Time: time.Now().UnixMilli()}}
	Succeed(client.Produce(topic, partition, records, uncompressed))
}

// Reads one partition until it is stopped.
type reader struct {
	reading
	stop func()
}

func follow(topic string, partition int, committed bool) *reader {
	it := &reader{}
	it.stop = transacting.Follow(topic, partition, committed, it.add)
	return it
}

func (it *reader) hasRead(values ...string) {
	inTime := holdsInTime(func() bool { return len(it.all()) >= len(values) })
	equal("values", it.all(), values)
	Require(inTime, "not within %v: all is read", waitLimit)
}

// A new reader gets exactly these values.
func reads(topic string, partition int, committed bool, values ...string) {
	reader := follow(topic, partition, committed)
	defer reader.stop()
	reader.hasRead(values...)
}

func refused(err error, codes ...int) {
	Require(slices.Contains(codes, transacting.Code(err)), "found %v, expected one of the codes %v", err, codes)
}

// Committed readers skip what was aborted, and wait before what is open; the others get all at once.
func commitAndAbort() {
	topic := NewTopic("transactions", 2)
	producer := Must(transacting.Transactional(Unique("transactional"), time.Minute))
	defer producer.Close()
	beginWith(producer, topic, "kept", 2)
	commit(producer)
	beginWith(producer, topic, "dropped", 2)
	abort(producer)
	beginWith(producer, topic, "kept too", 2)
	commit(producer)
	beginWith(producer, topic, "open", 2)
	var readers [2]*reader
	for partition := range readers {
		sendPlain(topic, partition, "behind")
		reads(topic, partition, false, "kept", "dropped", "kept too", "open", "behind")
		readers[partition] = follow(topic, partition, true)
		defer readers[partition].stop()
		readers[partition].hasRead("kept", "kept too")
	}
	abort(producer)
	beginWith(producer, topic, "last", 2)
	commit(producer)
	for _, reader := range readers {
		reader.hasRead("kept", "kept too", "behind", "last")
	}
}

// A second producer of an id aborts what the first left open, which can then neither commit nor write.
func fenced() {
	for _, goesOn := range []func(Producer, string) error{
		func(zombie Producer, _ string) error { return zombie.End(true) },
		func(zombie Producer, topic string) error { return zombie.Send(topic, 0, "too late") },
	} {
		topic, id := NewTopic("fenced", 1), Unique("transactional")
		zombie := Must(transacting.Transactional(id, time.Minute))
		defer zombie.Close()
		beginWith(zombie, topic, "of the zombie", 1)
		successor := Must(transacting.Transactional(id, time.Minute))
		defer successor.Close()
		beginWith(successor, topic, "of the successor", 1)
		refused(goesOn(zombie, topic), producerFenced, invalidProducerEpoch)
		commit(successor)
		sendPlain(topic, 0, "last")
		reads(topic, 0, true, "of the successor", "last")
		reads(topic, 0, false, "of the zombie", "of the successor", "last")
	}
}

// The broker aborts a transaction whose producer is silent: readers go on, and the commit is refused.
func timeOut() {
	topic, id := NewTopic("time-out", 1), Unique("transactional")
	slow := Must(transacting.Transactional(id, shortTimeout))
	defer slow.Close()
	beginWith(slow, topic, "too slow", 1)
	sendPlain(topic, 0, "behind")
	reader := follow(topic, 0, true)
	defer reader.stop()
	reader.hasRead("behind")
	refused(slow.End(true), producerFenced, invalidProducerEpoch, invalidTransactionState, transactionAbortable)
	again := Must(transacting.Transactional(id, time.Minute))
	defer again.Close()
	beginWith(again, topic, "in time", 1)
	commit(again)
	reader.hasRead("behind", "in time")
}

func timeOutAboveTheMaximum() {
	_, err := transacting.Transactional(Unique("transactional"), excessiveTimeout)
	refused(err, invalidTransactionTimeout)
}

// Members copy a topic while they come and go; each record is copied once.
func offsetsAcrossRebalances() {
	to := NewTopic("copy", 1)
	sent := twoShareAndOneLeaves(func(group, from string, read func(string)) func() error {
		return transacting.Copy(group, from, to, read)
	})
	const last = "~ last"
	sendPlain(to, 0, last)
	reader := follow(to, 0, true)
	defer reader.stop()
	Eventually("the copy is read", func() bool { return slices.Contains(reader.all(), last) })
	equal("values", sorted(reader.all()), append(sent, last))
}
