// franz-go; mechanisms.py says what it reads and prints. It is built within the matrix's module.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func options(visit map[string]string) []kgo.Opt {
	all := []kgo.Opt{kgo.SeedBrokers(visit["address"]), kgo.FetchMaxWait(50 * time.Millisecond)}
	if strings.HasSuffix(visit["protocol"], "SSL") {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(visit["authority"])))
		if identity := visit["identity"]; identity != "" {
			config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(identity, identity))}
		}
		all = append(all, kgo.DialTLSConfig(config))
	}
	salted := scram.Auth{User: visit["user"], Pass: visit["password"]}
	switch visit["mechanism"] {
	case "PLAIN":
		all = append(all, kgo.SASL(plain.Auth{User: visit["user"], Pass: visit["password"]}.AsMechanism()))
	case "SCRAM-SHA-256":
		all = append(all, kgo.SASL(salted.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		all = append(all, kgo.SASL(salted.AsSha512Mechanism()))
	case "OAUTHBEARER":
		all = append(all, kgo.SASL(oauth.Auth{Token: string(must(os.ReadFile(visit["token"])))}.AsMechanism()))
	}
	return all
}

func run(visit map[string]string) (same int, err error) {
	ctx, topic, count := context.Background(), visit["topic"], must(strconv.Atoi(visit["count"]))
	producer := must(kgo.NewClient(options(visit)...))
	defer producer.Close()
	// Producing retries a refused login without end.
	if err := producer.Ping(ctx); err != nil {
		return 0, err
	}
	for range count {
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(visit["value"])}).FirstErr(); err != nil {
			return 0, err
		}
		time.Sleep(must(time.ParseDuration(visit["pause_ms"] + "ms")))
	}
	consumer := must(kgo.NewClient(append(options(visit), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))...))
	defer consumer.Close()
	for read := 0; read < count; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, err
		}
		for _, record := range fetches.Records() {
			read++
			if string(record.Value) == visit["value"] {
				same++
			}
		}
	}
	return same, nil
}

func main() {
	var visits []map[string]string
	if err := json.Unmarshal(must(os.ReadFile(os.Args[1])), &visits); err != nil {
		panic(err)
	}
	for _, visit := range visits {
		if same, err := run(visit); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("read", same)
		}
	}
}
