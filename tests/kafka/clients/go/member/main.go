// A franz-go group member that reports its events until SIGTERM: ADDRESS PROTOCOL TOPIC. See ../../../groups.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	address, protocol, topic := os.Args[1], os.Args[2], os.Args[3]
	report := func(event string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, partition := range partitions[topic] {
				fmt.Println(event, partition)
			}
		}
	}
	balancer := kgo.Balancers(kgo.RangeBalancer())
	if protocol == "consumer" {
		balancer = kgo.ServerSideBalancer()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), balancer,
		kgo.AutoCommitInterval(200*time.Millisecond), kgo.OnPartitionsAssigned(report("assigned")),
		kgo.OnPartitionsRevoked(report("revoked")), kgo.OnPartitionsLost(report("lost")))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		client.PollFetches(running).EachRecord(func(record *kgo.Record) { fmt.Println("record", string(record.Value)) })
	}
}
