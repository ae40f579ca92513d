// A member of a share group: share BROKERS GROUP TOPIC. See group_types/failover.py for the output.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	var failed atomic.Bool
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ShareGroup(os.Args[2]),
		kgo.ConsumeTopics(os.Args[3]),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				failed.Store(true)
			}
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, partition int32, err error) { log.Println(topic, partition, err) })
		accepted := acknowledge(fetches.Records())
		if client.FlushAcks(context.Background()) == nil && !failed.Swap(false) {
			for _, value := range accepted {
				fmt.Println("confirmed", value)
			}
		}
	}
}

func acknowledge(records []*kgo.Record) (accepted []string) {
	for _, record := range records {
		if bytes.HasSuffix(record.Value, []byte("0")) && record.DeliveryCount() == 1 {
			record.Ack(kgo.AckRelease)
			fmt.Printf("released %s\n", record.Value)
		} else {
			record.Ack(kgo.AckAccept)
			fmt.Printf("accepted %s\n", record.Value)
			accepted = append(accepted, string(record.Value))
		}
	}
	return accepted
}
