// Segmentio's kafka-go against a broker: see the package checks.
package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"corelog/conformance/checks"

	"github.com/segmentio/kafka-go"
)

// A check that hangs is ended from outside.
var ctx = context.Background()

type client struct{ *kafka.Client }

func main() {
	checks.Begin("github.com/segmentio/kafka-go")
	checks.NullIsEmpty = true
	checks.RunShared(&client{&kafka.Client{Addr: kafka.TCP(checks.Bootstrap)}})
	checks.CheckOnOwnCluster("compacted-after-restarts", 3, promptCompaction, compactedAfterRestarts)
	checks.End()
}

func (it *client) Nodes() int {
	found := checks.Must(it.Metadata(ctx, &kafka.MetadataRequest{}))
	return len(found.Brokers)
}

func (it *client) CreateTopic(topic string, partitions int, configs map[string]string) error {
	asked := kafka.TopicConfig{Topic: topic, NumPartitions: partitions, ReplicationFactor: checks.Replicas}
	for name, value := range configs {
		asked.ConfigEntries = append(asked.ConfigEntries, kafka.ConfigEntry{ConfigName: name, ConfigValue: value})
	}
	answer, err := it.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{asked}})
	if err != nil {
		return err
	}
	return answer.Errors[topic]
}

func (it *client) DeleteTopic(topic string) error {
	answer, err := it.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	if err != nil {
		return err
	}
	return answer.Errors[topic]
}

func (it *client) AddPartitions(topic string, total int) error {
	asked := []kafka.TopicPartitionsConfig{{Name: topic, Count: int32(total)}}
	answer, err := it.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: asked})
	if err != nil {
		return err
	}
	return answer.Errors[topic]
}

func (it *client) Topics() map[string]int {
	answer := checks.Must(it.Metadata(ctx, &kafka.MetadataRequest{}))
	found := map[string]int{}
	for _, topic := range answer.Topics {
		found[topic.Name] = len(topic.Partitions)
	}
	return found
}

func (it *client) TopicConfig(topic, name string) string {
	asked := kafka.DescribeConfigRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{name},
	}
	answer := checks.Must(it.DescribeConfigs(ctx,
		&kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{asked}}))
	resource := answer.Resources[0]
	checks.Succeed(resource.Error)
	checks.Require(len(resource.ConfigEntries) == 1, "%d entries", len(resource.ConfigEntries))
	return resource.ConfigEntries[0].ConfigValue
}

func (it *client) AlterTopicConfig(topic, name, value string) error {
	asked := kafka.IncrementalAlterConfigsRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
		Configs: []kafka.IncrementalAlterConfigsRequestConfig{
			{Name: name, Value: value, ConfigOperation: kafka.ConfigOperationSet},
		},
	}
	answer, err := it.IncrementalAlterConfigs(ctx,
		&kafka.IncrementalAlterConfigsRequest{Resources: []kafka.IncrementalAlterConfigsRequestResource{asked}})
	if err != nil {
		return err
	}
	return answer.Resources[0].Error
}

func (it *client) Produce(topic string, partition int, records []checks.Record, how checks.Sending) error {
	if how.Idempotent {
		return checks.ErrCannot
	}
	writer := &kafka.Writer{
		Addr: kafka.TCP(checks.Bootstrap), Topic: topic, RequiredAcks: kafka.RequiredAcks(how.Acks),
		Balancer:     kafka.BalancerFunc(func(kafka.Message, ...int) int { return partition }),
		BatchTimeout: 20 * time.Millisecond,
		Compression: map[string]kafka.Compression{
			"gzip": kafka.Gzip, "snappy": kafka.Snappy, "lz4": kafka.Lz4, "zstd": kafka.Zstd,
		}[how.Codec],
	}
	var sent []kafka.Message
	for _, record := range records {
		one := kafka.Message{Key: record.Key, Value: record.Value, Time: time.UnixMilli(record.Time)}
		for _, header := range record.Headers {
			one.Headers = append(one.Headers, kafka.Header{Key: header.Key, Value: header.Value})
		}
		sent = append(sent, one)
	}
	return errors.Join(writer.WriteMessages(ctx, sent...), writer.Close())
}

func (it *client) Read(topic string, partition int, offset int64, count int) []checks.Record {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{checks.Bootstrap}, Topic: topic, Partition: partition, MaxWait: time.Second,
	})
	defer reader.Close()
	checks.Succeed(reader.SetOffset(offset))
	var found []checks.Record
	for len(found) < count {
		message := checks.Must(reader.ReadMessage(ctx))
		one := checks.Record{Key: message.Key, Value: message.Value, Time: message.Time.UnixMilli()}
		for _, header := range message.Headers {
			one.Headers = append(one.Headers, checks.Header{Key: header.Key, Value: header.Value})
		}
		found = append(found, one)
	}
	return found
}

func (it *client) OffsetAt(topic string, partition int, at int64) int64 {
	asked := kafka.OffsetRequest{Partition: partition, Timestamp: at}
	answer := checks.Must(it.ListOffsets(ctx,
		&kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{topic: {asked}}}))
	found := answer.Topics[topic][0]
	checks.Succeed(found.Error)
	switch at {
	case checks.Earliest:
		return found.FirstOffset
	case checks.Latest:
		return found.LastOffset
	}
	for offset := range found.Offsets {
		return offset
	}
	return -1
}

func (it *client) Join(group, topic string, read func(string)) func() error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{checks.Bootstrap}, GroupID: group, Topic: topic, StartOffset: kafka.FirstOffset,
		MaxWait: time.Second,
	})
	leaving, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		for {
			message, err := reader.ReadMessage(leaving)
			if err != nil {
				if leaving.Err() != nil {
					err = nil
				}
				done <- errors.Join(err, reader.Close())
				return
			}
			read(string(message.Value))
		}
	}()
	it.settle(group, +1)
	return func() error {
		stop()
		checks.Succeed(<-done)
		it.settle(group, -1)
		return nil
	}
}

// How many members each group is to have.
var members sync.Map

// Waits until the group has got over a member's coming or going. This client does not commit what it has in its
// hands before it joins again, so records that are sent during a rebalance may be read twice.
func (it *client) settle(group string, change int) {
	before, _ := members.LoadOrStore(group, 0)
	expected := before.(int) + change
	members.Store(group, expected)
	if expected == 0 {
		return
	}
	checks.Eventually("the group is stable", func() bool {
		found := checks.Must(it.DescribeGroups(ctx, &kafka.DescribeGroupsRequest{GroupIDs: []string{group}})).Groups[0]
		return found.GroupState == "Stable" && len(found.Members) == expected
	})
}

func (it *client) Committed(group, topic string, partition int) int64 {
	answer := checks.Must(it.OffsetFetch(ctx,
		&kafka.OffsetFetchRequest{GroupID: group, Topics: map[string][]int{topic: {partition}}}))
	found := answer.Topics[topic][0]
	checks.Succeed(errors.Join(answer.Error, found.Error))
	return found.CommittedOffset
}

func (it *client) Groups() []string {
	answer := checks.Must(it.ListGroups(ctx, &kafka.ListGroupsRequest{}))
	var found []string
	for _, group := range answer.Groups {
		found = append(found, group.GroupID)
	}
	checks.Succeed(answer.Error)
	return found
}

func (it *client) DeleteGroup(group string) error {
	answer, err := it.DeleteGroups(ctx, &kafka.DeleteGroupsRequest{GroupIDs: []string{group}})
	if err != nil {
		return err
	}
	return answer.Errors[group]
}

func (it *client) DeleteRecords(string, int, int64) error { return checks.ErrCannot }
