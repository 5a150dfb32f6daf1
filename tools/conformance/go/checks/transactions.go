package checks

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Transacting is a Client that has transactions.
type Transacting interface {
	// Transactional is a producer that has its id and its epoch.
	Transactional(id string, timeout time.Duration) (Producer, error)
	// Follow hands over each value of a partition, from its beginning, until it is stopped.
	Follow(topic string, partition int, committed bool, read func(value string)) (stop func(), err error)
	// Copy has a member of the group copy one topic to partition 0 of another, until it leaves. It commits its offsets
	// in the transactions, aborts the first one, and hands over each value whose copy is committed.
	Copy(group, from, to string, copied func(value string)) (leave func() error, err error)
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

func transactionChecks() []check {
	transacting, ok := client.(Transacting)
	if !ok {
		return []check{{"transactions", func() (string, error) { return "", ErrCannot }}}
	}
	of := func(name string, tell func(*story)) check {
		return check{"transactions-" + name, func() (string, error) {
			it := &story{Transacting: transacting}
			defer it.end()
			tell(it)
			return "", it.err
		}}
	}
	return []check{
		of("commit-and-abort", commitAndAbort),
		of("fenced", fenced),
		of("time-out", timeOut),
		of("time-out-above-the-maximum", timeOutAboveTheMaximum),
		of("offsets-across-rebalances", offsetsAcrossRebalances),
	}
}

// A story is the steps of one check. It keeps the first error, and takes no step after it.
type story struct {
	Transacting
	err      error
	atTheEnd []func()
}

func (it *story) step(what string, do func() error) {
	if it.err == nil {
		if err := do(); err != nil {
			it.err = fmt.Errorf("%s: %w", what, err)
		}
	}
}

func (it *story) end() {
	for _, do := range it.atTheEnd {
		do()
	}
}

func (it *story) topic(what string, partitions int) (topic string) {
	it.step("a new topic", func() (err error) {
		topic, err = NewTopic(what, partitions)
		return err
	})
	return topic
}

func (it *story) producer(id string, timeout time.Duration) (producer Producer) {
	it.step("a new producer", func() (err error) {
		if producer, err = it.Transactional(id, timeout); err == nil {
			it.atTheEnd = append(it.atTheEnd, producer.Close)
		}
		return err
	})
	return producer
}

func (it *story) beginWith(producer Producer, topic, value string, partitions int) {
	it.step("begin", func() error { return producer.Begin() })
	for partition := range partitions {
		it.step("send "+value, func() error { return producer.Send(topic, partition, value) })
	}
}

func (it *story) commit(producer Producer) {
	it.step("commit", func() error { return producer.End(true) })
}

func (it *story) abort(producer Producer) {
	it.step("abort", func() error { return producer.End(false) })
}

func (it *story) sendPlain(topic string, partition int, value string) {
	records := []Record{{Value: []byte(value), Time: time.Now().UnixMilli()}}
	it.step("send "+value, func() error {
		return client.Produce(topic, partition, records, Sending{Codec: "none", Acks: -1})
	})
}

func (it *story) follow(topic string, partition int, committed bool) *reading {
	read := &reading{}
	it.step("a new reader", func() error {
		stop, err := it.Follow(topic, partition, committed, read.add)
		if err == nil {
			it.atTheEnd = append(it.atTheEnd, stop)
		}
		return err
	})
	return read
}

func (it *story) hasRead(read *reading, values ...string) {
	it.step("read", func() error {
		late := Eventually("all is read", func() (bool, error) { return len(read.all()) >= len(values), nil })
		return errors.Join(late, equal("values", read.all(), values))
	})
}

func (it *story) refused(do func() error, codes ...int) {
	it.step("a refusal", func() error {
		if err := do(); !slices.Contains(codes, it.Code(err)) {
			return fmt.Errorf("found %v, expected one of the codes %v", err, codes)
		}
		return nil
	})
}

// Committed readers skip what was aborted, and wait before what is open; the others get all at once.
func commitAndAbort(it *story) {
	topic, producer := it.topic("transactions", 2), it.producer(Unique("transactional"), time.Minute)
	it.beginWith(producer, topic, "kept", 2)
	it.commit(producer)
	it.beginWith(producer, topic, "dropped", 2)
	it.abort(producer)
	it.beginWith(producer, topic, "kept too", 2)
	it.commit(producer)
	it.beginWith(producer, topic, "open", 2)
	var readers [2]*reading
	for partition := range readers {
		it.sendPlain(topic, partition, "behind")
		it.hasRead(it.follow(topic, partition, false), "kept", "dropped", "kept too", "open", "behind")
		readers[partition] = it.follow(topic, partition, true)
		it.hasRead(readers[partition], "kept", "kept too")
	}
	it.abort(producer)
	it.beginWith(producer, topic, "last", 2)
	it.commit(producer)
	for _, reader := range readers {
		it.hasRead(reader, "kept", "kept too", "behind", "last")
	}
}

// A second producer of an id aborts what the first left open, which can then neither commit nor write.
func fenced(it *story) {
	for _, goesOn := range []func(Producer, string) error{
		func(zombie Producer, _ string) error { return zombie.End(true) },
		func(zombie Producer, topic string) error { return zombie.Send(topic, 0, "too late") },
	} {
		topic, id := it.topic("fenced", 1), Unique("transactional")
		zombie := it.producer(id, time.Minute)
		it.beginWith(zombie, topic, "of the zombie", 1)
		successor := it.producer(id, time.Minute)
		it.beginWith(successor, topic, "of the successor", 1)
		it.refused(func() error { return goesOn(zombie, topic) }, producerFenced, invalidProducerEpoch)
		it.commit(successor)
		it.sendPlain(topic, 0, "last")
		it.hasRead(it.follow(topic, 0, true), "of the successor", "last")
		it.hasRead(it.follow(topic, 0, false), "of the zombie", "of the successor", "last")
	}
}

// The broker aborts a transaction whose producer is silent: readers go on, and the commit is refused.
func timeOut(it *story) {
	topic, id := it.topic("time-out", 1), Unique("transactional")
	slow := it.producer(id, shortTimeout)
	it.beginWith(slow, topic, "too slow", 1)
	it.sendPlain(topic, 0, "behind")
	reader := it.follow(topic, 0, true)
	it.hasRead(reader, "behind")
	it.refused(func() error { return slow.End(true) },
		producerFenced, invalidProducerEpoch, invalidTransactionState, transactionAbortable)
	again := it.producer(id, time.Minute)
	it.beginWith(again, topic, "in time", 1)
	it.commit(again)
	it.hasRead(reader, "behind", "in time")
}

func timeOutAboveTheMaximum(it *story) {
	it.refused(func() error {
		_, err := it.Transactional(Unique("transactional"), excessiveTimeout)
		return err
	}, invalidTransactionTimeout)
}

// Members copy a topic while they come and go; each record is copied once.
func offsetsAcrossRebalances(it *story) {
	to := it.topic("copy", 1)
	var sent []string
	it.step("copying", func() (err error) {
		sent, err = twoShareAndOneLeaves(func(group, from string, read func(string)) (func() error, error) {
			return it.Copy(group, from, to, read)
		})
		return err
	})
	const last = "~ last"
	it.sendPlain(to, 0, last)
	reader := it.follow(to, 0, true)
	it.step("the copy", func() error {
		late := Eventually("all is read", func() (bool, error) { return slices.Contains(reader.all(), last), nil })
		return errors.Join(late, equal("values", slices.Sorted(slices.Values(reader.all())), append(sent, last)))
	})
}
