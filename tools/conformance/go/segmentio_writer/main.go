// Writes the lines of stdin with kafka-go's default writer, which asks for no acknowledgements. For bench/scripts/acks_zero.py.
//
//	segmentio_writer HOST:PORT,... TOPIC
package main

import (
	"bufio"
	"context"
	"log"
	"os"
	"strings"
	"sync"

	"github.com/segmentio/kafka-go"
)

func main() {
	writer := &kafka.Writer{Addr: kafka.TCP(strings.Split(os.Args[1], ",")...), Topic: os.Args[2]}
	// Each write waits up to a second for its batch to fill.
	var writes sync.WaitGroup
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		message := kafka.Message{Value: []byte(lines.Text())}
		writes.Go(func() {
			if err := writer.WriteMessages(context.Background(), message); err != nil {
				log.Fatal(err)
			}
		})
	}
	writes.Wait()
	if err := writer.Close(); err != nil {
		log.Fatal(err)
	}
}
