// Starts the image with Testcontainers, prints its address, and stops it when stdin ends.
import { once } from "node:events";
import process from "node:process";
import { KafkaContainer } from "@testcontainers/kafka";

// podman 4 lists the exposed port 9092 as a binding, which Testcontainers would wait for in vain.
const container = await new KafkaContainer("mini-broker:8.0.0").withExposedPorts(9092).start();
process.stdout.write(`bootstrap ${container.getHost()}:${container.getMappedPort(9093)}\n`);
await once(process.stdin.resume(), "end");
await container.stop();
