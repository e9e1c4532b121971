# In the style of confluentinc/cp-kafka: scripts without .sh, cub, and no KAFKA_LOG_DIRS.
services:
  broker:
    image: mini-broker
    ports: ["19092:9092"]
    environment:
      CLUSTER_ID: q1Sh-9_ISia_zwGINzRvyQ
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:29092,PLAINTEXT_HOST://127.0.0.1:19092
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:29092,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
    volumes: ["records:/var/lib/kafka/data"]
    healthcheck:
      test: ["CMD", "kafka-topics", "--bootstrap-server", "broker:29092", "--list"]
      interval: 1s
      retries: 60
  init:
    image: mini-broker
    depends_on: [broker]
    entrypoint: ["/bin/bash", "-c"]
    command:
      - |
        cub kafka-ready -b broker:29092 1 60 &&
        kafka-topics --bootstrap-server broker:29092 --create --if-not-exists --topic orders --partitions 3 --config retention.ms=86400000 &&
        kafka-topics --bootstrap-server broker:29092 --describe --topic orders
  app:
    image: mini-broker
    depends_on:
      broker: { condition: service_healthy }
      init: { condition: service_completed_successfully }
    command: mini-broker shell --connect broker:29092 "PUT orders/2 from the app"
volumes:
  records:
