// franz-go's share consumer as a worker of rig/share_ledger.py. It takes the acquire mode.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const workTime = 10 * time.Millisecond

type partition struct {
	topic string
	index int32
}

func main() {
	// Whether all of a partition's acknowledgements since the last poll have succeeded.
	var confirmed sync.Map
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ShareGroup(os.Args[2]),
		kgo.ConsumeTopics(strings.Split(os.Args[3], ",")...),
		kgo.ShareMaxRecords(500),
		// An acknowledgement waits for the fetch that is in flight.
		kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, it := range results {
				if key := (partition{it.Topic, it.Partition}); it.Err == nil {
					confirmed.LoadOrStore(key, true)
				} else {
					log.Println("not acknowledged:", it)
					confirmed.Store(key, false)
				}
			}
		}),
	}
	if os.Args[4] == "record_limit" {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	client, err := kgo.NewClient(options...)
	check(err)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, index int32, err error) { log.Println(topic, index, err) })
		records := fetches.Records()
		time.Sleep(workTime)
		report("processed", records, kgo.AckAccept, kgo.AckReject)
		confirmed.Clear()
		for _, it := range records {
			it.Ack(decision(it))
		}
		check(client.FlushAcks(context.Background()))
		records = slices.DeleteFunc(records, func(it *kgo.Record) bool {
			isConfirmed, _ := confirmed.Load(partition{it.Topic, it.Partition})
			return isConfirmed != true
		})
		report("accepted", records, kgo.AckAccept)
		report("rejected", records, kgo.AckReject)
	}
}

func decision(record *kgo.Record) kgo.AckStatus {
	number, err := strconv.Atoi(string(record.Value))
	check(err)
	switch {
	case number%1000 == 7 && record.DeliveryCount() == 1:
		return kgo.AckRelease
	case number%1000 == 13:
		return kgo.AckReject
	}
	return kgo.AckAccept
}

// report prints the numbers of the records with one of these decisions.
func report(word string, records []*kgo.Record, decisions ...kgo.AckStatus) {
	line := []string{word}
	for _, it := range records {
		if slices.Contains(decisions, decision(it)) {
			line = append(line, string(it.Value))
		}
	}
	fmt.Println(strings.Join(line, " "))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
