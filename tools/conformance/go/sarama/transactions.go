package main

import (
	"errors"
	"sync"
	"time"

	"corelog/conformance/checks"

	"github.com/IBM/sarama"
)

type producer struct{ sarama.SyncProducer }

func (it *client) transactional(id string, timeout time.Duration) (producer, error) {
	config := *it.Config()
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Transaction.ID = id
	config.Producer.Transaction.Timeout = timeout
	config.Net.MaxOpenRequests = 1
	for {
		made, err := sarama.NewSyncProducer([]string{checks.Bootstrap}, &config)
		// Version 1.43 does not ask again while the transaction of a predecessor is being aborted.
		if !errors.Is(err, sarama.ErrConcurrentTransactions) {
			return producer{made}, err
		}
	}
}

func (it *client) Transactional(id string, timeout time.Duration) (checks.Producer, error) {
	return it.transactional(id, timeout)
}

func (it producer) Begin() error { return it.BeginTxn() }

func (it producer) Send(topic string, partition int, value string) error {
	message := &sarama.ProducerMessage{Topic: topic, Partition: int32(partition), Value: sarama.StringEncoder(value)}
	_, _, err := it.SendMessage(message)
	return err
}

func (it producer) End(commit bool) error {
	if commit {
		return it.CommitTxn()
	}
	return it.AbortTxn()
}

func (it producer) Close() { checks.Note(it.SyncProducer.Close()) }

func (it *client) Follow(topic string, partition int, committed bool, read func(string)) func() {
	config := *it.Config()
	config.Consumer.Return.Errors = false
	if committed {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer := checks.Must(sarama.NewConsumer([]string{checks.Bootstrap}, &config))
	reader := checks.Must(consumer.ConsumePartition(topic, int32(partition), sarama.OffsetOldest))
	go func() {
		for message := range reader.Messages() {
			read(string(message.Value))
		}
		checks.Note(consumer.Close())
	}()
	return reader.AsyncClose
}

// Each partition is consumed in a goroutine of its own, and they take turns with the producer.
type copier struct {
	member
	lock      sync.Mutex
	producer  producer
	group, to string
	aborted   bool
}

func (it *copier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		if err := it.copy(message, claim); err != nil {
			checks.Note(err)
			return err
		}
	}
	return nil
}

// Copies the message and those that have come with it.
func (it *copier) copy(first *sarama.ConsumerMessage, claim sarama.ConsumerGroupClaim) error {
	it.lock.Lock()
	defer it.lock.Unlock()
	messages := []*sarama.ConsumerMessage{first}
	for range len(claim.Messages()) {
		if message, more := <-claim.Messages(); more {
			messages = append(messages, message)
		}
	}
	for commit := false; !commit; it.aborted = true {
		commit = it.aborted
		err := it.producer.Begin()
		for _, message := range messages {
			err = errors.Join(err, it.producer.Send(it.to, 0, string(message.Value)))
		}
		err = errors.Join(err, it.producer.AddMessageToTxn(messages[len(messages)-1], it.group, nil))
		if err := errors.Join(err, it.producer.End(commit)); err != nil {
			return err
		}
	}
	for _, message := range messages {
		it.read(string(message.Value))
	}
	return nil
}

func (it *client) Copy(group, from, to string, copied func(string)) func() error {
	producer := checks.Must(it.transactional(checks.Unique("copier"), time.Minute))
	config := *it.Config()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.Group.Heartbeat.Interval = 500 * time.Millisecond
	leave := join(&config, group, from, &copier{member: member{copied}, producer: producer, group: group, to: to})
	return func() error {
		defer producer.Close()
		return leave()
	}
}

func (it *client) Code(err error) int {
	code, _ := errors.AsType[sarama.KError](err)
	return int(code)
}
