// Sarama against a broker: see the package checks.
package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"corelog/conformance/checks"

	"github.com/IBM/sarama"
)

type client struct {
	sarama.Client
	admin sarama.ClusterAdmin
}

func main() {
	checks.Begin("github.com/IBM/sarama")
	// Sarama takes the versions of its requests from this one, whatever the broker says.
	for _, protocol := range []sarama.KafkaVersion{sarama.DefaultVersion, sarama.MaxVersion} {
		it, err := connect(protocol)
		if err != nil {
			panic(err)
		}
		checks.Suffix = "-as-" + protocol.String()
		checks.RunShared(it)
	}
	checks.Suffix = ""
	checks.CheckOnOwnCluster("leader-changes", 3, nil, throughLeaderChanges)
	checks.End()
}

func connect(protocol sarama.KafkaVersion) (*client, error) {
	config := sarama.NewConfig()
	config.Version = protocol
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Return.Errors = true
	connected, err := sarama.NewClient([]string{checks.Bootstrap}, config)
	if err != nil {
		return nil, err
	}
	admin, err := sarama.NewClusterAdminFromClient(connected)
	return &client{connected, admin}, err
}

func (it *client) Nodes() int {
	brokers, _, err := it.admin.DescribeCluster()
	checks.Succeed(err)
	return len(brokers)
}

func (it *client) CreateTopic(topic string, partitions int, configs map[string]string) error {
	settings := map[string]*string{}
	for name, value := range configs {
		settings[name] = &value
	}
	detail := &sarama.TopicDetail{NumPartitions: int32(partitions), ReplicationFactor: int16(checks.Replicas), ConfigEntries: settings}
	return it.admin.CreateTopic(topic, detail, false)
}

func (it *client) DeleteTopic(topic string) error { return it.admin.DeleteTopic(topic) }

func (it *client) AddPartitions(topic string, total int) error {
	return it.admin.CreatePartitions(topic, int32(total), nil, false)
}

func (it *client) Topics() map[string]int {
	details := checks.Must(it.admin.ListTopics())
	found := map[string]int{}
	for name, detail := range details {
		found[name] = int(detail.NumPartitions)
	}
	return found
}

func (it *client) TopicConfig(topic, name string) string {
	asked := sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{name}}
	entries := checks.Must(it.admin.DescribeConfig(asked))
	checks.Require(len(entries) == 1, "%d entries", len(entries))
	return entries[0].Value
}

func (it *client) AlterTopicConfig(topic, name, value string) error {
	return it.admin.AlterConfig(sarama.TopicResource, topic, map[string]*string{name: &value}, false)
}

func (it *client) Produce(topic string, partition int, records []checks.Record, how checks.Sending) error {
	config := *it.Config()
	config.Producer.Compression = map[string]sarama.CompressionCodec{
		"none": sarama.CompressionNone, "gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
		"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD,
	}[how.Codec]
	config.Producer.RequiredAcks = sarama.RequiredAcks(how.Acks)
	config.Producer.Idempotent = how.Idempotent
	if how.Idempotent {
		config.Net.MaxOpenRequests = 1
	}
	producer, err := sarama.NewSyncProducer([]string{checks.Bootstrap}, &config)
	if err != nil {
		return err
	}
	var sent []*sarama.ProducerMessage
	for _, record := range records {
		one := &sarama.ProducerMessage{
			Topic: topic, Partition: int32(partition), Timestamp: time.UnixMilli(record.Time),
		}
		if record.Key != nil {
			one.Key = sarama.ByteEncoder(record.Key)
		}
		if record.Value != nil {
			one.Value = sarama.ByteEncoder(record.Value)
		}
		for _, header := range record.Headers {
			one.Headers = append(one.Headers, sarama.RecordHeader{Key: []byte(header.Key), Value: header.Value})
		}
		sent = append(sent, one)
	}
	return errors.Join(producer.SendMessages(sent), producer.Close())
}

func (it *client) Read(topic string, partition int, offset int64, count int) []checks.Record {
	consumer := checks.Must(sarama.NewConsumerFromClient(it.Client))
	defer consumer.Close()
	reader := checks.Must(consumer.ConsumePartition(topic, int32(partition), offset))
	defer reader.Close()
	var found []checks.Record
	for len(found) < count {
		select {
		case err := <-reader.Errors():
			panic(err)
		case message := <-reader.Messages():
			one := checks.Record{Key: message.Key, Value: message.Value, Time: message.Timestamp.UnixMilli()}
			for _, header := range message.Headers {
				one.Headers = append(one.Headers, checks.Header{Key: string(header.Key), Value: header.Value})
			}
			found = append(found, one)
		}
	}
	return found
}

func (it *client) OffsetAt(topic string, partition int, at int64) int64 {
	// Earliest and Latest are Sarama's own numbers.
	return checks.Must(it.GetOffset(topic, int32(partition), at))
}

type member struct{ read func(string) }

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (it member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, more := <-claim.Messages():
			if !more {
				return nil
			}
			it.read(string(message.Value))
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}

func (it *client) Join(group, topic string, read func(string)) func() error {
	return join(it.Config(), group, topic, member{read})
}

func join(config *sarama.Config, group, topic string, handler sarama.ConsumerGroupHandler) func() error {
	consumer := checks.Must(sarama.NewConsumerGroup([]string{checks.Bootstrap}, group, config))
	leaving, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		for err := range consumer.Errors() {
			fmt.Println("note", err)
		}
	}()
	go func() {
		var err error
		// Each call ends with a rebalance.
		for leaving.Err() == nil && err == nil {
			err = consumer.Consume(leaving, []string{topic}, handler)
		}
		done <- errors.Join(err, consumer.Close())
	}()
	return func() error {
		stop()
		return <-done
	}
}

func (it *client) Committed(group, topic string, partition int) int64 {
	found := checks.Must(it.admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: {int32(partition)}}))
	return found.GetBlock(topic, int32(partition)).Offset
}

func (it *client) Groups() []string {
	groups := checks.Must(it.admin.ListConsumerGroups())
	var found []string
	for group := range groups {
		found = append(found, group)
	}
	return found
}

func (it *client) DeleteGroup(group string) error { return it.admin.DeleteConsumerGroup(group) }

func (it *client) DeleteRecords(topic string, partition int, offset int64) error {
	return it.admin.DeleteRecords(topic, map[int32]int64{int32(partition): offset})
}
