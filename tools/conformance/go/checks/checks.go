package checks

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Record is one as it was sent, and as it was read. Milliseconds since 1970 are its Time.
type Record struct {
	Key, Value []byte
	Headers    []Header
	Time       int64
}

// Header is one of a record's.
type Header struct {
	Key   string
	Value []byte
}

// Sending is how records are produced. Acks is 0, 1, or -1 for all.
type Sending struct {
	Codec      string
	Acks       int
	Idempotent bool
}

// Earliest and Latest are special times of OffsetAt: the first record, and behind the last one.
const (
	Earliest = -2
	Latest   = -1
)

// Client is what the checks need of a client. Every call waits for its end.
// One that returns no error fails the check itself.
type Client interface {
	Nodes() int
	CreateTopic(topic string, partitions int, configs map[string]string) error
	DeleteTopic(topic string) error
	// AddPartitions gives the topic so many partitions in all.
	AddPartitions(topic string, total int) error
	// Topics are the numbers of partitions by topic.
	Topics() map[string]int
	TopicConfig(topic, name string) string
	AlterTopicConfig(topic, name, value string) error
	Produce(topic string, partition int, records []Record, how Sending) error
	// Read gives so many records from the offset on.
	Read(topic string, partition int, offset int64, count int) []Record
	// OffsetAt is the offset of the first record at or after the time, or that of Earliest or Latest.
	OffsetAt(topic string, partition int, at int64) int64
	// Join has a member of the group hand over each value that it reads, until it leaves.
	Join(group, topic string, read func(value string)) (leave func() error)
	Committed(group, topic string, partition int) int64
	Groups() []string
	DeleteGroup(group string) error
	// DeleteRecords deletes those before the offset.
	DeleteRecords(topic string, partition int, offset int64) error
}

var (
	client Client
	// The checks themselves can be tried on Apache Kafka.
	againstCorelog = os.Getenv("BROKER") != ""
	codecs         = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	uncompressed   = Sending{Codec: "none", Acks: -1}
)

// RunShared runs the checks that every client does.
func RunShared(with Client) {
	client = with
	all := []check{{"metadata", metadata}}
	for _, codec := range codecs {
		all = append(all, withoutDetail("round-trip-with-"+codec, func() { roundTrip(Sending{Codec: codec, Acks: -1}) }))
	}
	for _, acks := range []int{0, 1, -1} {
		name := strings.Replace(fmt.Sprintf("produce-and-consume-with-acks-%d", acks), "--1", "-all", 1)
		all = append(all, withoutDetail(name, func() { acknowledgements(acks) }))
	}
	all = append(all,
		withoutDetail("idempotent-producer", func() { roundTrip(Sending{Codec: "none", Acks: -1, Idempotent: true}) }),
		withoutDetail("offsets-for-times-and-ends", offsets),
		withoutDetail("two-share-and-one-leaves", TwoShareAndOneLeaves),
		withoutDetail("group-goes-on-where-it-was", goesOn),
		withoutDetail("admin-topics", topics),
		withoutDetail("admin-configs", configs),
		withoutDetail("admin-delete-records", deleteRecords),
	)
	together(append(all, transactionChecks()...))
}

// NewTopic makes a topic of its own for a check.
func NewTopic(what string, partitions int) string {
	return newTopicWith(nil, what, partitions)
}

func newTopicWith(configs map[string]string, what string, partitions int) string {
	topic := Unique(what)
	Succeed(client.CreateTopic(topic, partitions, configs))
	if !againstCorelog {
		// Apache Kafka's controller answers before its brokers know of the topic.
		Eventually("the topic is known", func() bool { return partitionsOf(topic) == partitions })
	}
	return topic
}

// It is 0 for a topic that the client does not list.
func partitionsOf(topic string) int { return client.Topics()[topic] }

// Samples are records that compress, with everything in them that a record can have.
func Samples(count int) []Record {
	// Old enough to be no wall clock of the broker's, young enough for no retention to delete it.
	start := time.Now().Add(-time.Hour).UnixMilli()
	records := make([]Record, count)
	for i := range records {
		records[i] = Record{
			Key:     fmt.Appendf(nil, "key %d", i),
			Value:   bytes.Repeat(fmt.Appendf(nil, "value %d ", i), 20),
			Headers: []Header{{"number", fmt.Append(nil, i)}},
			Time:    start + int64(i),
		}
	}
	records[0].Value = nil
	records[1].Key = nil
	records[2] = Record{[]byte{}, []byte{}, []Header{{"empty", []byte{}}}, start + 2}
	records[3].Headers = []Header{{"again", []byte("1")}, {"again", []byte("2")}}
	return records
}

// Text tells null from empty, which comparing would not.
func (record Record) text() string {
	text := fmt.Sprintf("%d %s = %s", record.Time, quoted(record.Key), quoted(record.Value))
	for _, header := range record.Headers {
		text += fmt.Sprintf(", %s: %s", header.Key, quoted(header.Value))
	}
	return text
}

func quoted(data []byte) string {
	if data == nil && !NullIsEmpty {
		return "null"
	}
	return fmt.Sprintf("%q", data)
}

func texts(records []Record) []string {
	all := make([]string, len(records))
	for i, record := range records {
		all[i] = record.text()
	}
	return all
}

func metadata() string {
	topic := NewTopic("metadata", 3)
	equal("nodes", client.Nodes(), nodes)
	equal("partitions", partitionsOf(topic), 3)
	return fmt.Sprintf("%d node(s)", nodes)
}

func roundTrip(how Sending) {
	topic := NewTopic("round-trip", 1)
	sent := Samples(300)
	Succeed(client.Produce(topic, 0, sent, how))
	found := client.Read(topic, 0, 0, len(sent))
	equal("records", texts(found), texts(sent))
}

func acknowledgements(acks int) {
	topic := NewTopic("acks", 1)
	Succeed(client.Produce(topic, 0, Samples(100), Sending{Codec: "none", Acks: acks}))
	found := client.Read(topic, 0, 0, 100)
	equal("records", len(found), 100)
}

func offsets() {
	topic := NewTopic("times", 1)
	sent := Samples(100)
	Succeed(client.Produce(topic, 0, sent, uncompressed))
	for _, one := range []struct{ at, expected int64 }{
		{Earliest, 0}, {Latest, 100}, {sent[0].Time, 0}, {sent[42].Time, 42}, {sent[99].Time, 99},
	} {
		found := client.OffsetAt(topic, 0, one.at)
		equal(fmt.Sprintf("offset at %d", one.at), found, one.expected)
	}
}

// What a member has read, which it tells from a goroutine of its own.
type reading struct {
	lock   sync.Mutex
	values []string
}

func (reading *reading) add(value string) {
	reading.lock.Lock()
	defer reading.lock.Unlock()
	reading.values = append(reading.values, value)
}

func (reading *reading) all() []string {
	reading.lock.Lock()
	defer reading.lock.Unlock()
	return slices.Clone(reading.values)
}

const partitions = 4

func sendToAll(topic, what string) []string {
	var values []string
	for partition := range partitions {
		records := make([]Record, 10)
		for i := range records {
			value := fmt.Sprintf("%s %d.%d", what, partition, i)
			records[i] = Record{Value: []byte(value), Time: time.Now().UnixMilli()}
			values = append(values, value)
		}
		Succeed(client.Produce(topic, partition, records, uncompressed))
	}
	return values
}

func sorted(values []string) []string { return slices.Sorted(slices.Values(values)) }

// TwoShareAndOneLeaves: two members share the partitions, one leaves, the other takes all; nothing is lost or read twice.
func TwoShareAndOneLeaves() { twoShareAndOneLeaves(client.Join) }

// Gives the values that were sent, sorted.
func twoShareAndOneLeaves(join func(group, topic string, read func(string)) func() error) []string {
	topic := NewTopic("shared", partitions)
	group := Unique("shared")
	var first, second reading
	leaveFirst := join(group, topic, first.add)
	leaveSecond := join(group, topic, second.add)
	var sent []string
	sendAndAwait := func(what string) {
		sent = append(sent, sendToAll(topic, what)...)
		Eventually("all is read", func() bool { return len(first.all())+len(second.all()) >= len(sent) })
	}
	// Clients do not tell who has which partitions; that both read does.
	for round := 0; len(first.all()) == 0 || len(second.all()) == 0; round++ {
		sendAndAwait(fmt.Sprint("shared ", round))
	}
	Succeed(leaveSecond())
	sendAndAwait("alone")
	Succeed(leaveFirst())
	slices.Sort(sent)
	equal("records", sorted(append(first.all(), second.all()...)), sent)
	return sent
}

func goesOn() {
	topic := NewTopic("goes-on", partitions)
	group := Unique("goes-on")
	for _, what := range []string{"first", "second"} {
		sent := sendToAll(topic, what)
		var member reading
		leave := client.Join(group, topic, member.add)
		Eventually("all is read", func() bool { return len(member.all()) >= len(sent) })
		Succeed(leave())
		equal("records of the "+what+" member", sorted(member.all()), sent)
	}
	equal("committed offset", client.Committed(group, topic, 3), 20)
	groups := client.Groups()
	Require(slices.Contains(groups, group), "%s is not among %d groups", group, len(groups))
	Succeed(client.DeleteGroup(group))
}

func topics() {
	topic := NewTopic("admin", 2)
	Require(client.CreateTopic(topic, 2, nil) != nil, "%s was made twice", topic)
	Succeed(client.AddPartitions(topic, 5))
	// Some clients keep what they know of topics for a while.
	Eventually("the topic has 5 partitions", func() bool { return partitionsOf(topic) == 5 })
	Succeed(client.DeleteTopic(topic))
	Eventually("the topic is gone", func() bool { return partitionsOf(topic) == 0 })
}

func configs() {
	topic := newTopicWith(map[string]string{"retention.ms": "7200000"}, "configs", 1)
	for _, expected := range []string{"7200000", "3600000"} {
		Succeed(client.AlterTopicConfig(topic, "retention.ms", expected))
		Eventually("retention.ms is "+expected, func() bool {
			return client.TopicConfig(topic, "retention.ms") == expected
		})
	}
	Require(client.AlterTopicConfig(topic, "retention.ms", "long") != nil, "retention.ms=long was taken")
}

func deleteRecords() {
	topic := NewTopic("delete", 1)
	Succeed(client.Produce(topic, 0, Samples(50), uncompressed))
	Succeed(client.DeleteRecords(topic, 0, 30))
	equal("first offset", client.OffsetAt(topic, 0, Earliest), 30)
}
