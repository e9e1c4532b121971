# In the style of bitnami/kafka: KAFKA_CFG_ variables, a volume at /bitnami/kafka, and topics from a variable.
services:
  broker:
    image: mini-broker
    ports: ["19092:9094"]
    environment:
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,EXTERNAL://:9094
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://broker:9092,EXTERNAL://127.0.0.1:19092
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE=false
      - ALLOW_PLAINTEXT_LISTENER=yes
      - KAFKA_CREATE_TOPICS=orders:3:1,prices:1:1:compact
    volumes: ["records:/bitnami/kafka"]
    healthcheck:
      test: ["CMD-SHELL", "kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --list | grep -q orders"]
      interval: 1s
      retries: 60
  init:
    image: mini-broker
    depends_on: { broker: { condition: service_healthy } }
    command: /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server broker:9092 --describe --topic prices
  app:
    image: mini-broker
    depends_on: { init: { condition: service_completed_successfully } }
    command: mini-broker shell --connect broker:9092 "PUT orders/2 from the app"
volumes:
  records:
