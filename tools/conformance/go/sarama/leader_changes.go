package main

import (
	"context"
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
func throughLeaderChanges(cluster *checks.Cluster) string {
	cluster.Corelog("topic", "create", ordersTopic, "--partitions", "1", "--replication-factor", "3")
	config := sarama.NewConfig()
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max = 10
	config.Net.MaxOpenRequests = 1
	observer := checks.Must(sarama.NewClient(cluster.Addresses(), config))
	defer observer.Close()
	var sent load
	sent.during(cluster.Addresses(), config, func() {
		for range leaderChanges {
			sent.waitForProgress()
			changeLeader(cluster, observer)
		}
		sent.waitForProgress()
	})
	stored := storedValues(observer)
	lost := 0
	for value := range sent.values.Range {
		if !stored[value.(string)] {
			lost++
		}
	}
	summary := fmt.Sprintf("%d records acknowledged, %d of them lost; %d sends failed", sent.acknowledged.Load(), lost, sent.failed.Load())
	checks.Require(lost == 0, "%s", summary)
	return summary
}

// What concurrent senders have sent.
type load struct {
	begun, acknowledged, failed atomic.Int64
	// The set of acknowledged values.
	values sync.Map
}

// Sends through one producer until the events are over.
func (it *load) during(addresses []string, config *sarama.Config, events func()) {
	producer := checks.Must(sarama.NewSyncProducer(addresses, config))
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
	events()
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
func (it *load) waitForProgress() {
	target := it.acknowledged.Load() + 6*senders
	checks.Eventually("records are acknowledged", func() bool { return it.acknowledged.Load() >= target })
}

func changeLeader(cluster *checks.Cluster, observer sarama.Client) {
	leader := checks.Must(observer.Leader(ordersTopic, 0)).ID()
	cluster.Corelog("broker", "drain", fmt.Sprint(leader))
	checks.Eventually("another broker leads", func() bool {
		checks.Note(observer.RefreshMetadata(ordersTopic))
		next, err := observer.Leader(ordersTopic, 0)
		return err == nil && next.ID() != leader
	})
	cluster.Corelog("broker", "undrain", fmt.Sprint(leader))
}

func storedValues(observer sarama.Client) map[string]bool {
	var end int64
	checks.Eventually("the new leader knows the end", func() bool {
		var err error
		end, err = observer.GetOffset(ordersTopic, 0, sarama.OffsetNewest)
		return err == nil
	})
	consumer := checks.Must(sarama.NewConsumerFromClient(observer))
	partition := checks.Must(consumer.ConsumePartition(ordersTopic, 0, sarama.OffsetOldest))
	stored := map[string]bool{}
	for message := range partition.Messages() {
		stored[string(message.Value)] = true
		if message.Offset+1 >= end {
			break
		}
	}
	checks.Succeed(partition.Close())
	return stored
}
