package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// secured connects as a client.conf says, produces the topic's name, consumes it and prints it.
func secured(name, file, topic string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	conf := map[string]string{}
	for _, line := range strings.Split(string(text), "\n") {
		key, value, _ := strings.Cut(line, "=")
		conf[key] = value
	}
	ca, err := os.ReadFile(conf["ssl.ca.location"])
	if err != nil {
		return err
	}
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(ca)
	if name == "sarama" {
		return securedSarama(conf, trust, topic)
	}
	return securedFranz(conf, trust, topic)
}

func securedFranz(conf map[string]string, trust *tls.Config, topic string) error {
	options := []kgo.Opt{kgo.SeedBrokers(conf["bootstrap.servers"]), kgo.DialTLSConfig(trust), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic)}
	if user := conf["sasl.username"]; user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: conf["sasl.password"]}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx := context.Background()
	if err := client.Ping(ctx); err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(topic)}).FirstErr(); err != nil {
		return err
	}
	fetches := client.PollFetches(ctx)
	fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	return fetches.Err()
}

// sarama has no SCRAM implementation of its own, so this uses PLAIN.
func securedSarama(conf map[string]string, trust *tls.Config, topic string) error {
	settings, brokers := config(), []string{conf["bootstrap.servers"]}
	settings.Net.TLS.Enable, settings.Net.TLS.Config = true, trust
	sasl := &settings.Net.SASL
	sasl.Enable, sasl.User, sasl.Password = conf["sasl.username"] != "", conf["sasl.username"], conf["sasl.password"]
	producer, err := sarama.NewSyncProducer(brokers, settings)
	if err != nil {
		return err
	}
	partition, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(topic)})
	if err != nil {
		return err
	}
	consumer, err := sarama.NewConsumer(brokers, settings)
	if err != nil {
		return err
	}
	messages, err := consumer.ConsumePartition(topic, partition, offset)
	if err == nil {
		fmt.Println(string((<-messages.Messages()).Value))
	}
	return err
}
