// Starts the image with Testcontainers, prints its address, and stops it when stdin ends.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	ctx := context.Background()
	container, err := kafka.Run(ctx, "mini-broker:8.0.0")
	if err != nil {
		log.Fatal(err)
	}
	defer container.Terminate(ctx)
	brokers, err := container.Brokers(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("bootstrap", brokers[0])
	io.Copy(io.Discard, os.Stdin)
}
