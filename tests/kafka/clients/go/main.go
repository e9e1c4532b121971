// The clients of Go: NAME ADDRESS ROLE TOPIC COUNT, NAME being franz-go, sarama or kafka-go.
package main

import (
	"fmt"
	"os"
	"strconv"
)

type client interface {
	produce(topic string, count int) error
	consume(topic string, count int) error
	admin(topic string) error
}

func main() {
	name, address, role, topic := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	count, err := strconv.Atoi(os.Args[5])
	clients := map[string]client{"franz-go": franz{address}, "sarama": saramaClient{address}, "kafka-go": segment{address}}
	if err == nil {
		switch role {
		case "produce":
			err = clients[name].produce(topic, count)
		case "consume":
			err = clients[name].consume(topic, count)
		case "secured":
			err = secured(name, address, topic)
		case "admin":
			err = clients[name].admin(topic)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func key(i int) string   { return "key " + strconv.Itoa(i) }
func value(i int) string { return "value " + strconv.Itoa(i) }

func show(key, value, header []byte) {
	fmt.Printf("%s|%s|%s\n", key, value, header)
}
