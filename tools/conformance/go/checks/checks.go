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
type Client interface {
	Nodes() (int, error)
	CreateTopic(topic string, partitions int, configs map[string]string) error
	DeleteTopic(topic string) error
	// AddPartitions gives the topic so many partitions in all.
	AddPartitions(topic string, total int) error
	// Topics are the numbers of partitions by topic.
	Topics() (map[string]int, error)
	TopicConfig(topic, name string) (string, error)
	AlterTopicConfig(topic, name, value string) error
	Produce(topic string, partition int, records []Record, how Sending) error
	// Read gives so many records from the offset on.
	Read(topic string, partition int, offset int64, count int) ([]Record, error)
	// OffsetAt is the offset of the first record at or after the time, or that of Earliest or Latest.
	OffsetAt(topic string, partition int, at int64) (int64, error)
	// Join has a member of the group hand over each value that it reads, until it leaves.
	Join(group, topic string, read func(value string)) (leave func() error, err error)
	Committed(group, topic string, partition int) (int64, error)
	Groups() ([]string, error)
	DeleteGroup(group string) error
	// DeleteRecords deletes those before the offset.
	DeleteRecords(topic string, partition int, offset int64) error
}

var (
	client Client
	// The checks themselves can be tried on Apache Kafka.
	againstCorelog = os.Getenv("BROKER") != ""
	codecs         = []string{"none", "gzip", "snappy", "lz4", "zstd"}
)

// RunShared runs the checks that every client does.
func RunShared(with Client) {
	client = with
	all := []check{{"metadata", metadata}}
	for _, codec := range codecs {
		all = append(all, check{"round-trip-with-" + codec, func() (string, error) {
			return "", roundTrip(Sending{Codec: codec, Acks: -1})
		}})
	}
	for _, acks := range []int{0, 1, -1} {
		name := strings.Replace(fmt.Sprintf("produce-and-consume-with-acks-%d", acks), "--1", "-all", 1)
		all = append(all, check{name, func() (string, error) { return "", acknowledgements(acks) }})
	}
	all = append(all,
		check{"idempotent-producer", func() (string, error) {
			return "", roundTrip(Sending{Codec: "none", Acks: -1, Idempotent: true})
		}},
		check{"offsets-for-times-and-ends", offsets},
		check{"two-share-and-one-leaves", TwoShareAndOneLeaves},
		check{"group-goes-on-where-it-was", goesOn},
		check{"admin-topics", topics},
		check{"admin-configs", configs},
		check{"admin-delete-records", deleteRecords},
	)
	together(append(all, transactionChecks()...))
}

// NewTopic makes a topic of its own for a check.
func NewTopic(what string, partitions int) (string, error) {
	return newTopicWith(nil, what, partitions)
}

func newTopicWith(configs map[string]string, what string, partitions int) (string, error) {
	topic := Unique(what)
	if err := client.CreateTopic(topic, partitions, configs); err != nil || againstCorelog {
		return topic, err
	}
	// Apache Kafka's controller answers before its brokers know of the topic.
	return topic, Eventually("the topic is known", func() (bool, error) {
		all, err := client.Topics()
		return all[topic] == partitions, err
	})
}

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

func metadata() (string, error) {
	topic, err := NewTopic("metadata", 3)
	if err != nil {
		return "", err
	}
	found, err := client.Nodes()
	if err != nil {
		return "", err
	}
	if err := equal("nodes", found, nodes); err != nil {
		return "", err
	}
	all, err := client.Topics()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d node(s)", found), equal("partitions", all[topic], 3)
}

func roundTrip(how Sending) error {
	topic, err := NewTopic("round-trip", 1)
	if err != nil {
		return err
	}
	sent := Samples(300)
	if err := client.Produce(topic, 0, sent, how); err != nil {
		return err
	}
	found, err := client.Read(topic, 0, 0, len(sent))
	if err != nil {
		return err
	}
	return equal("records", texts(found), texts(sent))
}

func acknowledgements(acks int) error {
	topic, err := NewTopic("acks", 1)
	if err != nil {
		return err
	}
	if err := client.Produce(topic, 0, Samples(100), Sending{Codec: "none", Acks: acks}); err != nil {
		return err
	}
	found, err := client.Read(topic, 0, 0, 100)
	if err != nil {
		return err
	}
	return equal("records", len(found), 100)
}

func offsets() (string, error) {
	topic, err := NewTopic("times", 1)
	if err != nil {
		return "", err
	}
	sent := Samples(100)
	if err := client.Produce(topic, 0, sent, Sending{Codec: "none", Acks: -1}); err != nil {
		return "", err
	}
	for _, one := range []struct{ at, expected int64 }{
		{Earliest, 0}, {Latest, 100}, {sent[0].Time, 0}, {sent[42].Time, 42}, {sent[99].Time, 99},
	} {
		found, err := client.OffsetAt(topic, 0, one.at)
		if err != nil {
			return "", err
		}
		if err := equal(fmt.Sprintf("offset at %d", one.at), found, one.expected); err != nil {
			return "", err
		}
	}
	return "", nil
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

func sendToAll(topic, what string) ([]string, error) {
	var values []string
	for partition := range partitions {
		records := make([]Record, 10)
		for i := range records {
			value := fmt.Sprintf("%s %d.%d", what, partition, i)
			records[i] = Record{Value: []byte(value), Time: time.Now().UnixMilli()}
			values = append(values, value)
		}
		if err := client.Produce(topic, partition, records, Sending{Codec: "none", Acks: -1}); err != nil {
			return nil, err
		}
	}
	return values, nil
}

// TwoShareAndOneLeaves: two members share the partitions, one leaves, the other takes all; nothing is lost or read twice.
func TwoShareAndOneLeaves() (string, error) {
	_, err := twoShareAndOneLeaves(client.Join)
	return "", err
}

// Gives the values that were sent, sorted.
func twoShareAndOneLeaves(join func(group, topic string, read func(string)) (func() error, error)) ([]string, error) {
	topic, err := NewTopic("shared", partitions)
	if err != nil {
		return nil, err
	}
	group := Unique("shared")
	var first, second reading
	leaveFirst, err := join(group, topic, first.add)
	if err != nil {
		return nil, err
	}
	leaveSecond, err := join(group, topic, second.add)
	if err != nil {
		return nil, err
	}
	var sent []string
	sendAndAwait := func(what string) error {
		values, err := sendToAll(topic, what)
		if err != nil {
			return err
		}
		sent = append(sent, values...)
		return Eventually("all is read", func() (bool, error) {
			return len(first.all())+len(second.all()) >= len(sent), nil
		})
	}
	// Clients do not tell who has which partitions; that both read does.
	for round := 0; len(first.all()) == 0 || len(second.all()) == 0; round++ {
		if err := sendAndAwait(fmt.Sprint("shared ", round)); err != nil {
			return nil, err
		}
	}
	if err := leaveSecond(); err != nil {
		return nil, err
	}
	if err := sendAndAwait("alone"); err != nil {
		return nil, err
	}
	if err := leaveFirst(); err != nil {
		return nil, err
	}
	read := append(first.all(), second.all()...)
	slices.Sort(read)
	slices.Sort(sent)
	return sent, equal("records", read, sent)
}

func goesOn() (string, error) {
	topic, err := NewTopic("goes-on", partitions)
	if err != nil {
		return "", err
	}
	group := Unique("goes-on")
	for _, what := range []string{"first", "second"} {
		sent, err := sendToAll(topic, what)
		if err != nil {
			return "", err
		}
		var member reading
		leave, err := client.Join(group, topic, member.add)
		if err != nil {
			return "", err
		}
		if err := Eventually("all is read", func() (bool, error) { return len(member.all()) >= len(sent), nil }); err != nil {
			return "", err
		}
		if err := leave(); err != nil {
			return "", err
		}
		read := member.all()
		slices.Sort(read)
		if err := equal("records of the "+what+" member", read, sent); err != nil {
			return "", err
		}
	}
	committed, err := client.Committed(group, topic, 3)
	if err != nil {
		return "", err
	}
	if err := equal("committed offset", committed, 20); err != nil {
		return "", err
	}
	groups, err := client.Groups()
	if err != nil {
		return "", err
	}
	if !slices.Contains(groups, group) {
		return "", fmt.Errorf("%s is not among %d groups", group, len(groups))
	}
	return "", client.DeleteGroup(group)
}

func topics() (string, error) {
	topic, err := NewTopic("admin", 2)
	if err != nil {
		return "", err
	}
	if err := client.CreateTopic(topic, 2, nil); err == nil {
		return "", fmt.Errorf("%s was made twice", topic)
	}
	if err := client.AddPartitions(topic, 5); err != nil {
		return "", err
	}
	// Some clients keep what they know of topics for a while.
	if err := Eventually("the topic has 5 partitions", func() (bool, error) {
		all, err := client.Topics()
		return all[topic] == 5, err
	}); err != nil {
		return "", err
	}
	if err := client.DeleteTopic(topic); err != nil {
		return "", err
	}
	return "", Eventually("the topic is gone", func() (bool, error) {
		all, err := client.Topics()
		return all[topic] == 0, err
	})
}

func configs() (string, error) {
	topic, err := newTopicWith(map[string]string{"retention.ms": "7200000"}, "configs", 1)
	if err != nil {
		return "", err
	}
	for _, expected := range []string{"7200000", "3600000"} {
		if err := client.AlterTopicConfig(topic, "retention.ms", expected); err != nil {
			return "", err
		}
		if err := Eventually("retention.ms is "+expected, func() (bool, error) {
			found, err := client.TopicConfig(topic, "retention.ms")
			return found == expected, err
		}); err != nil {
			return "", err
		}
	}
	if err := client.AlterTopicConfig(topic, "retention.ms", "long"); err == nil {
		return "", fmt.Errorf("retention.ms=long was taken")
	}
	return "", nil
}

func deleteRecords() (string, error) {
	topic, err := NewTopic("delete", 1)
	if err != nil {
		return "", err
	}
	if err := client.Produce(topic, 0, Samples(50), Sending{Codec: "none", Acks: -1}); err != nil {
		return "", err
	}
	if err := client.DeleteRecords(topic, 0, 30); err != nil {
		return "", err
	}
	first, err := client.OffsetAt(topic, 0, Earliest)
	if err != nil {
		return "", err
	}
	return "", equal("first offset", first, 30)
}
