// A franz-go share consumer with a strict record limit that runs until SIGTERM: ADDRESS GROUP TOPIC. See ../../../share.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3]),
		kgo.ShareMaxRecords(7), kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(500*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		client.PollFetches(running).EachRecord(func(record *kgo.Record) {
			value := string(record.Value)
			fmt.Println("record", value, record.DeliveryCount())
			switch {
			case strings.HasPrefix(value, "retry") && record.DeliveryCount() == 1:
				record.Ack(kgo.AckRelease)
			case strings.HasPrefix(value, "bad"):
				record.Ack(kgo.AckReject)
			default:
				record.Ack(kgo.AckAccept)
			}
		})
	}
}
