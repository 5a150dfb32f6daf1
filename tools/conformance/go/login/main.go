// The login program of franz-go: see security/clients.py.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	user, secret, pem := os.Getenv("LOGIN"), os.Getenv("SECRET"), os.Getenv("CERTIFICATE")
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA"))))
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: user, Pass: secret}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: secret}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: secret}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: secret}.AsMechanism(),
	}
	if mechanism, found := mechanisms[os.Getenv("MECHANISM")]; found {
		options = append(options, kgo.SASL(mechanism))
	} else {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(pem, pem))}
	}
	seeds := kgo.SeedBrokers(strings.Split(os.Getenv("BOOTSTRAP"), ",")...)
	return must(kgo.NewClient(append(options, seeds, kgo.DialTLSConfig(config))...))
}

func main() {
	ctx, topic := context.Background(), os.Getenv("TOPIC")
	producer := connect(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(producer.Ping(ctx))
	end := time.Now().Add(must(time.ParseDuration(os.Getenv("DURATION") + "s")))
	sent := 0
	for sent == 0 || time.Now().Before(end) {
		var records []*kgo.Record
		for range 100 {
			records = append(records, kgo.StringRecord(strconv.Itoa(sent)))
			sent++
		}
		check(producer.ProduceSync(ctx, records...).FirstErr())
	}

	consumer := connect(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic))
	for read := 0; read < sent; {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			if string(record.Value) != strconv.Itoa(read) {
				log.Fatalf("expected %d, found %s", read, record.Value)
			}
			read++
		}
	}
}
