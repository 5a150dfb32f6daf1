package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"corelog/conformance/checks"

	"github.com/IBM/sarama"
)

const (
	leaderChanges = 10
	senders       = 16
	ordersTopic   = "orders"
)

// Before 1.46.3, records that wait while an idempotent producer retries go out under sequence 0 (IBM/sarama #3354).
// Their sends may fail, but what is acknowledged must be in the log.
func throughLeaderChanges(cluster *checks.Cluster) (string, error) {
	if err := cluster.Corelog("topic", "create", ordersTopic, "--partitions", "1", "--replication-factor", "3"); err != nil {
		return "", err
	}
	config := sarama.NewConfig()
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max = 10
	config.Net.MaxOpenRequests = 1
	observer, err := sarama.NewClient(cluster.Addresses(), config)
	if err != nil {
		return "", err
	}
	defer observer.Close()
	var sent load
	if err := sent.during(cluster.Addresses(), config, func() error {
		for range leaderChanges {
			if err := errors.Join(sent.waitForProgress(), changeLeader(cluster, observer)); err != nil {
				return err
			}
		}
		return sent.waitForProgress()
	}); err != nil {
		return "", err
	}
	stored, err := storedValues(observer)
	if err != nil {
		return "", err
	}
	lost := 0
	for value := range sent.values.Range {
		if !stored[value.(string)] {
			lost++
		}
	}
	summary := fmt.Sprintf("%d records acknowledged, %d of them lost; %d sends failed", sent.acknowledged.Load(), lost, sent.failed.Load())
	if lost > 0 {
		return "", errors.New(summary)
	}
	return summary, nil
}

// What concurrent senders have sent.
type load struct {
	begun, acknowledged, failed atomic.Int64
	// The set of acknowledged values.
	values sync.Map
}

// Sends through one producer until the events are over.
func (it *load) during(addresses []string, config *sarama.Config, events func() error) error {
	producer, err := sarama.NewSyncProducer(addresses, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	for range senders {
		running.Go(func() {
			for ctx.Err() == nil {
				it.send(producer)
			}
		})
	}
	return events()
}

func (it *load) send(producer sarama.SyncProducer) {
	value := fmt.Sprint(it.begun.Add(1))
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: ordersTopic, Value: sarama.StringEncoder(value)})
	if err != nil {
		checks.Note(err)
		it.failed.Add(1)
		return
	}
	it.values.Store(value, nil)
	it.acknowledged.Add(1)
}

// Waits for more than five batches, each of which has at most one record of a sender.
func (it *load) waitForProgress() error {
	target := it.acknowledged.Load() + 6*senders
	return checks.Eventually("records are acknowledged", func() (bool, error) { return it.acknowledged.Load() >= target, nil })
}

func changeLeader(cluster *checks.Cluster, observer sarama.Client) error {
	leader, err := observer.Leader(ordersTopic, 0)
	if err != nil {
		return err
	}
	id := fmt.Sprint(leader.ID())
	if err := cluster.Corelog("broker", "drain", id); err != nil {
		return err
	}
	moved := checks.Eventually("another broker leads", func() (bool, error) {
		checks.Note(observer.RefreshMetadata(ordersTopic))
		next, err := observer.Leader(ordersTopic, 0)
		return err == nil && next.ID() != leader.ID(), nil
	})
	return errors.Join(moved, cluster.Corelog("broker", "undrain", id))
}

func storedValues(observer sarama.Client) (map[string]bool, error) {
	var end int64
	if err := checks.Eventually("the new leader knows the end", func() (bool, error) {
		var err error
		end, err = observer.GetOffset(ordersTopic, 0, sarama.OffsetNewest)
		return err == nil, nil
	}); err != nil {
		return nil, err
	}
	consumer, err := sarama.NewConsumerFromClient(observer)
	if err != nil {
		return nil, err
	}
	partition, err := consumer.ConsumePartition(ordersTopic, 0, sarama.OffsetOldest)
	if err != nil {
		return nil, err
	}
	stored := map[string]bool{}
	for message := range partition.Messages() {
		stored[string(message.Value)] = true
		if message.Offset+1 >= end {
			break
		}
	}
	return stored, partition.Close()
}
