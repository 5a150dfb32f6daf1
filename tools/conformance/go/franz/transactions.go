package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"corelog/conformance/checks"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

type producer struct{ *kgo.Client }

func (it *franz) transactional(id string, more ...kgo.Opt) []kgo.Opt {
	own := []kgo.Opt{kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	return slices.Concat(own, it.versions, more)
}

func (it *franz) Transactional(id string, timeout time.Duration) (checks.Producer, error) {
	client := connect(it.transactional(id, kgo.TransactionTimeout(timeout))...)
	_, _, err := client.ProducerID(ctx)
	return producer{client}, err
}

func (it producer) Begin() error { return it.BeginTransaction() }

func (it producer) Send(topic string, partition int, value string) error {
	return it.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(partition), Value: []byte(value)}).FirstErr()
}

func (it producer) End(commit bool) error {
	return it.EndTransaction(ctx, kgo.TransactionEndTry(commit))
}

func (it *franz) Follow(topic string, partition int, committed bool, read func(string)) func() {
	isolation := kgo.ReadUncommitted()
	if committed {
		isolation = kgo.ReadCommitted()
	}
	start := map[string]map[int32]kgo.Offset{topic: {int32(partition): kgo.NewOffset().AtStart()}}
	consumer := connect(slices.Concat(it.versions, []kgo.Opt{kgo.ConsumePartitions(start), kgo.FetchIsolationLevel(isolation)})...)
	go func() {
		for fetches := consumer.PollFetches(ctx); !fetches.IsClientClosed(); fetches = consumer.PollFetches(ctx) {
			fetches.EachRecord(func(record *kgo.Record) { read(string(record.Value)) })
		}
	}()
	return consumer.Close
}

func (it *franz) Copy(group, from, to string, copied func(string)) func() error {
	session := checks.Must(kgo.NewGroupTransactSession(it.transactional(checks.Unique("copier"),
		kgo.SeedBrokers(checks.Bootstrap), kgo.ConsumerGroup(group), kgo.ConsumeTopics(from),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.HeartbeatInterval(500*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond))...))
	// After an abort, also one for a rebalance, the session goes back to the committed offsets.
	copySome := func(records []*kgo.Record, commit bool) error {
		if err := session.Begin(); err != nil {
			return err
		}
		var copies []*kgo.Record
		for _, record := range records {
			copies = append(copies, &kgo.Record{Topic: to, Value: record.Value})
		}
		if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
			return err
		}
		committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
		if committed {
			for _, record := range records {
				copied(string(record.Value))
			}
		}
		return err
	}
	leaving, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		var err error
		for first := true; leaving.Err() == nil && err == nil; {
			if records := session.PollFetches(leaving).Records(); len(records) > 0 {
				err, first = copySome(records, !first), false
			}
		}
		session.Close()
		checks.Note(err)
		done <- err
	}()
	return func() error {
		stop()
		return <-done
	}
}

func (it *franz) Code(err error) int {
	if refusal, ok := errors.AsType[*kerr.Error](err); ok {
		return int(refusal.Code)
	}
	return 0
}

// The keys of the requests that a client has sent.
type requests struct{ keys sync.Map }

func (it *requests) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	it.keys.Store(key, true)
}

// In protocol 1 a producer adds partitions by a request of its own, and keeps its epoch. In protocol 2 (KIP-890) it
// does not, and each end raises the epoch.
func (it *franz) speaks(protocol int) {
	const addPartitionsToTxn, transactions = int16(24), 3
	topic := checks.NewTopic("protocol", 1)
	var sent requests
	one := producer{connect(it.transactional(checks.Unique("transactional"), kgo.WithHooks(&sent))...)}
	defer one.Close()
	for range transactions {
		checks.Succeed(errors.Join(one.Begin(), one.Send(topic, 0, "value"), one.End(true)))
	}
	_, epoch, err := one.ProducerID(ctx)
	checks.Succeed(err)
	_, added := sent.keys.Load(addPartitionsToTxn)
	checks.Require(protocol == 1 && added && epoch == 0 || protocol == 2 && !added && epoch == transactions,
		"not protocol %d: epoch %d, AddPartitionsToTxn sent: %t", protocol, epoch, added)
}
