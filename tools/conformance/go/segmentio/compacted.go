package main

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"corelog/conformance/checks"

	"github.com/segmentio/kafka-go"
)

const pricesTopic = "prices"

var promptCompaction = []string{"log.cleaner.backoff.ms=200", "log.retention.check.interval.ms=500"}

// Each restart begins a leader epoch, whose first batch compaction keeps without its records. The Reader panics at two
// such batches in a row, and goes back to offset 1 after a response that has no others.
func compactedAfterRestarts(cluster *checks.Cluster) (string, error) {
	admin := &kafka.Client{Addr: kafka.TCP(cluster.Addresses()...)}
	created, err := admin.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: pricesTopic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignments: []kafka.ReplicaAssignment{{Partition: 0, Replicas: []int{1}}},
		ConfigEntries: []kafka.ConfigEntry{
			{ConfigName: "cleanup.policy", ConfigValue: "compact"},
			{ConfigName: "segment.ms", ConfigValue: "1000"},
			{ConfigName: "min.cleanable.dirty.ratio", ConfigValue: "0.01"},
		},
	}}})
	if err != nil {
		return "", err
	}
	if err := errors.Join(created.Errors[pricesTopic], write(cluster, "pear", "first"), write(cluster, "plum", "second")); err != nil {
		return "", err
	}
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		if err := errors.Join(cluster.Restart(1, how), write(cluster, "apple", "outdated")); err != nil {
			return "", err
		}
	}
	if err := write(cluster, "apple", "last"); err != nil {
		return "", err
	}
	if err := checks.Eventually("the topic is compacted", func() (bool, error) {
		values, err := readUntilLast(cluster, 1<<20)
		// An append closes the active segment.
		return !slices.Contains(values, "outdated"), errors.Join(err, write(cluster, "fig", "later"))
	}); err != nil {
		return "", err
	}
	for _, maxBytes := range []int{1 << 20, 1} {
		values, err := readUntilLast(cluster, maxBytes)
		if err != nil {
			return "", err
		}
		if !slices.Equal(values, []string{"first", "second", "last"}) {
			return "", fmt.Errorf("fetches of %d bytes gave %v", maxBytes, values)
		}
	}
	return "", nil
}

func write(cluster *checks.Cluster, key, value string) error {
	// The default transport would keep connections and metadata from before a restart.
	transport := &kafka.Transport{MetadataTTL: 100 * time.Millisecond}
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{
		Addr: kafka.TCP(cluster.Addresses()...), Topic: pricesTopic, RequiredAcks: kafka.RequireAll, BatchSize: 1,
		Transport: transport,
	}
	defer writer.Close()
	// The writer gives up if a broker's metadata has no leader yet.
	return checks.Eventually("the record is written", func() (bool, error) {
		err := writer.WriteMessages(ctx, kafka.Message{Key: []byte(key), Value: []byte(value)})
		checks.Note(err)
		return err == nil, nil
	})
}

func readUntilLast(cluster *checks.Cluster, maxBytes int) ([]string, error) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: cluster.Addresses(), Topic: pricesTopic, MaxBytes: maxBytes, MaxWait: time.Second,
	})
	defer reader.Close()
	var values []string
	for next := int64(0); !slices.Contains(values, "last"); {
		message, err := reader.ReadMessage(ctx)
		if err != nil {
			return nil, err
		}
		if message.Offset < next {
			return nil, fmt.Errorf("the reader went back from offset %d to %d", next, message.Offset)
		}
		values, next = append(values, string(message.Value)), message.Offset+1
	}
	return values, nil
}
