# A compose file for apache/kafka, with only `image` changed.
x-broker: &broker
  image: corelog:0.1.6

x-settings: &settings
  CLUSTER_ID: bWFkZS1mb3ItdGhlLXBsYQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
  KAFKA_LISTENERS: INSIDE://:19092,CONTROLLER://:9093,OUTSIDE://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,OUTSIDE:PLAINTEXT
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_HEAP_OPTS: -Xmx1g

services:
  kafka-1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:19092,OUTSIDE://localhost:9092
    ports: ["9092:9092"]
    volumes: ["logs-1:/var/lib/kafka/data"]

  kafka-2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:19092,OUTSIDE://localhost:9093
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    ports: ["9093:9092"]
    volumes: ["logs-2:/tmp/kraft-combined-logs"]

  kafka-3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:19092,OUTSIDE://localhost:9094
    ports: ["9094:9092"]
    volumes: ["logs-3:/tmp/kafka-logs"]
    user: "1000:1000"

volumes:
  logs-1:
  logs-2:
  logs-3:
