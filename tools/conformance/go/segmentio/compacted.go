package main

import (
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
func compactedAfterRestarts(cluster *checks.Cluster) string {
	admin := &kafka.Client{Addr: kafka.TCP(cluster.Addresses()...)}
	created := checks.Must(admin.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{
		Topic: pricesTopic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignments: []kafka.ReplicaAssignment{{Partition: 0, Replicas: []int{1}}},
		ConfigEntries: []kafka.ConfigEntry{
			{ConfigName: "cleanup.policy", ConfigValue: "compact"},
			{ConfigName: "segment.ms", ConfigValue: "1000"},
			{ConfigName: "min.cleanable.dirty.ratio", ConfigValue: "0.01"},
		},
	}}}))
	checks.Succeed(created.Errors[pricesTopic])
	write(cluster, "pear", "first")
	write(cluster, "plum", "second")
	for _, how := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		cluster.Restart(1, how)
		write(cluster, "apple", "outdated")
	}
	write(cluster, "apple", "last")
	checks.Eventually("the topic is compacted", func() bool {
		values := readUntilLast(cluster, 1<<20)
		// An append closes the active segment.
		write(cluster, "fig", "later")
		return !slices.Contains(values, "outdated")
	})
	for _, maxBytes := range []int{1 << 20, 1} {
		values := readUntilLast(cluster, maxBytes)
		checks.Require(slices.Equal(values, []string{"first", "second", "last"}), "fetches of %d bytes gave %v", maxBytes, values)
	}
	return ""
}

func write(cluster *checks.Cluster, key, value string) {
	// The default transport would keep connections and metadata from before a restart.
	transport := &kafka.Transport{MetadataTTL: 100 * time.Millisecond}
	defer transport.CloseIdleConnections()
	writer := &kafka.Writer{
		Addr: kafka.TCP(cluster.Addresses()...), Topic: pricesTopic, RequiredAcks: kafka.RequireAll, BatchSize: 1,
		Transport: transport,
	}
	defer writer.Close()
	// The writer gives up if a broker's metadata has no leader yet.
	checks.Eventually("the record is written", func() bool {
		err := writer.WriteMessages(ctx, kafka.Message{Key: []byte(key), Value: []byte(value)})
		checks.Note(err)
		return err == nil
	})
}

func readUntilLast(cluster *checks.Cluster, maxBytes int) []string {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: cluster.Addresses(), Topic: pricesTopic, MaxBytes: maxBytes, MaxWait: time.Second,
	})
	defer reader.Close()
	var values []string
	for next := int64(0); !slices.Contains(values, "last"); {
		message := checks.Must(reader.ReadMessage(ctx))
		checks.Require(message.Offset >= next, "the reader went back from offset %d to %d", next, message.Offset)
		values, next = append(values, string(message.Value)), message.Offset+1
	}
	return values
}
