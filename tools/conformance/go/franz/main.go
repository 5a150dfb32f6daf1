// Franz-go against a broker: see the package checks.
package main

import (
	"context"
	"errors"
	"time"

	"corelog/conformance/checks"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// A check that hangs is ended from outside.
var ctx = context.Background()

type franz struct {
	admin *kadm.Client
	// Options of the consumers in groups.
	group []kgo.Opt
	// Options that choose the protocol of transactions.
	versions []kgo.Opt
}

func main() {
	checks.Begin("github.com/twmb/franz-go")
	client := &franz{admin: kadm.NewClient(connect())}
	checks.RunShared(client)
	checks.Check("two-share-and-one-leaves-with-the-new-protocol", func() {
		client.group = []kgo.Opt{kgo.ServerSideBalancer()}
		checks.TwoShareAndOneLeaves()
	})
	checks.Check("transactions-speak-protocol-2", func() { client.speaks(2) })
	// What it may send to Kafka 3.9 is the first protocol of transactions.
	client.versions, checks.Suffix = []kgo.Opt{kgo.MaxVersions(kversion.V3_9_0())}, "-as-3.9"
	checks.RunTransactions(client)
	checks.Check("transactions-speak-protocol-1", func() { client.speaks(1) })
	checks.End()
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(checks.Bootstrap))...)
	if err != nil {
		panic(err)
	}
	return client
}

func (it *franz) Nodes() int {
	return len(checks.Must(it.admin.ListBrokers(ctx)))
}

func (it *franz) CreateTopic(topic string, partitions int, configs map[string]string) error {
	settings := map[string]*string{}
	for name, value := range configs {
		settings[name] = &value
	}
	_, err := it.admin.CreateTopic(ctx, int32(partitions), int16(checks.Replicas), settings, topic)
	return err
}

func (it *franz) DeleteTopic(topic string) error {
	_, err := it.admin.DeleteTopic(ctx, topic)
	return err
}

func (it *franz) AddPartitions(topic string, total int) error {
	answers, err := it.admin.UpdatePartitions(ctx, total, topic)
	return errors.Join(err, answers.Error())
}

func (it *franz) Topics() map[string]int {
	// Asked for no more than the topics, it answers from a cache that another check may have filled.
	details := checks.Must(it.admin.ListTopics(kadm.WithAuthorizedOps(ctx)))
	found := map[string]int{}
	for name, detail := range details {
		found[name] = len(detail.Partitions)
	}
	return found
}

func (it *franz) TopicConfig(topic, name string) string {
	resources := checks.Must(it.admin.DescribeTopicConfigs(ctx, topic))
	resource := checks.Must(resources.On(topic, nil))
	checks.Succeed(resource.Err)
	for _, config := range resource.Configs {
		if config.Key == name {
			return config.MaybeValue()
		}
	}
	return ""
}

func (it *franz) AlterTopicConfig(topic, name, value string) error {
	answers, err := it.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
	if err != nil {
		return err
	}
	answer, err := answers.On(topic, nil)
	return errors.Join(err, answer.Err)
}

func (it *franz) Produce(topic string, partition int, records []checks.Record, how checks.Sending) error {
	codec := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[how.Codec]
	acks := map[int]kgo.Acks{0: kgo.NoAck(), 1: kgo.LeaderAck(), -1: kgo.AllISRAcks()}[how.Acks]
	options := []kgo.Opt{
		kgo.ProducerBatchCompression(codec), kgo.RequiredAcks(acks), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(20 * time.Millisecond),
	}
	if !how.Idempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	producer := connect(options...)
	defer producer.Close()
	var sent []*kgo.Record
	for _, record := range records {
		one := &kgo.Record{
			Topic: topic, Partition: int32(partition), Key: record.Key, Value: record.Value,
			Timestamp: time.UnixMilli(record.Time),
		}
		for _, header := range record.Headers {
			one.Headers = append(one.Headers, kgo.RecordHeader{Key: header.Key, Value: header.Value})
		}
		sent = append(sent, one)
	}
	return producer.ProduceSync(ctx, sent...).FirstErr()
}

func (it *franz) Read(topic string, partition int, offset int64, count int) []checks.Record {
	start := map[string]map[int32]kgo.Offset{topic: {int32(partition): kgo.NewOffset().At(offset)}}
	consumer := connect(kgo.ConsumePartitions(start))
	defer consumer.Close()
	var found []checks.Record
	for len(found) < count {
		fetches := consumer.PollFetches(ctx)
		checks.Succeed(fetches.Err())
		for _, record := range fetches.Records() {
			one := checks.Record{Key: record.Key, Value: record.Value, Time: record.Timestamp.UnixMilli()}
			for _, header := range record.Headers {
				one.Headers = append(one.Headers, checks.Header{Key: header.Key, Value: header.Value})
			}
			found = append(found, one)
		}
	}
	return found
}

func (it *franz) OffsetAt(topic string, partition int, at int64) int64 {
	var found kadm.ListedOffsets
	switch at {
	case checks.Earliest:
		found = checks.Must(it.admin.ListStartOffsets(ctx, topic))
	case checks.Latest:
		found = checks.Must(it.admin.ListEndOffsets(ctx, topic))
	default:
		found = checks.Must(it.admin.ListOffsetsAfterMilli(ctx, at, topic))
	}
	offset, _ := found.Lookup(topic, int32(partition))
	return checks.Must(offset.Offset, offset.Err)
}

func (it *franz) Join(group, topic string, read func(string)) func() error {
	commit := func(_ context.Context, client *kgo.Client, _ map[string][]int32) {
		_ = client.CommitUncommittedOffsets(ctx)
	}
	// What is read is committed before somebody else gets the partition.
	options := append(it.group, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.OnPartitionsRevoked(commit), kgo.DisableAutoCommit())
	consumer := connect(options...)
	leaving, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		for leaving.Err() == nil {
			fetches := consumer.PollFetches(leaving)
			fetches.EachRecord(func(record *kgo.Record) { read(string(record.Value)) })
			consumer.AllowRebalance()
		}
		done <- consumer.CommitUncommittedOffsets(ctx)
		consumer.CloseAllowingRebalance()
	}()
	return func() error {
		stop()
		return <-done
	}
}

func (it *franz) Committed(group, topic string, partition int) int64 {
	found := checks.Must(it.admin.FetchOffsets(ctx, group))
	offset, _ := found.Lookup(topic, int32(partition))
	return offset.At
}

func (it *franz) Groups() []string {
	return checks.Must(it.admin.ListGroups(ctx)).Groups()
}

func (it *franz) DeleteGroup(group string) error {
	_, err := it.admin.DeleteGroup(ctx, group)
	return err
}

func (it *franz) DeleteRecords(topic string, partition int, offset int64) error {
	before := kadm.Offsets{}
	before.AddOffset(topic, int32(partition), offset, -1)
	answers, err := it.admin.DeleteRecords(ctx, before)
	return errors.Join(err, answers.Error())
}
