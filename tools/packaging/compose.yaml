# Three brokers on one machine, for Compose 2 or later. See broker/docs/containers.md.
#
#   tools/packaging/build.sh docker
#   docker compose --file tools/packaging/compose.yaml up --wait
#
#                  on the host                  in other containers
#   Kafka clients  localhost:9092, 9093, 9094   corelog-1:19092, corelog-2:19092, corelog-3:19092
#   corelog        localhost:9190, 9192, 9194   corelog-1:9190, corelog-2:9190, corelog-3:9190
#   /metrics       localhost:9191, 9193, 9195   corelog-1:9191, corelog-2:9191, corelog-3:9191
name: corelog

x-broker: &broker
  image: corelog:0.1.6
  restart: unless-stopped
  stop_grace_period: 5m
  read_only: true
  cap_drop: [ALL]
  # Unlike Docker's default, this profile allows io_uring.
  security_opt: [seccomp=./seccomp.json, no-new-privileges=true]
  # Healthy means in sync, so that the next broker may be restarted.
  healthcheck:
    test:
      - CMD
      - bash
      - -c
      - exec 3<>/dev/tcp/127.0.0.1/9191 && printf 'GET /ready HTTP/1.0\r\n\r\n' >&3 && head -n 1 <&3 | grep -q ' 200 '
    interval: 2s
    timeout: 5s
    start_period: 10m

x-settings: &settings
  CORELOG_CLUSTER_NODES: 1@corelog-1:9190,2@corelog-2:9190,3@corelog-3:9190
  # Without a secret, the nodes accept each other by the addresses of these names.
  CORELOG_CLUSTER_SECRET: ${CORELOG_CLUSTER_SECRET:-}
  CORELOG_LISTENERS: INSIDE://:19092,OUTSIDE://:9092
  CORELOG_NATIVE_LISTENERS: OUTSIDE://:9290
  # The brokers share the machine. By default each would take all cores.
  CORELOG_CORES: 1

services:
  corelog-1:
    <<: *broker
    environment:
      <<: *settings
      CORELOG_BROKER_ID: 1
      CORELOG_ADVERTISED_LISTENERS: INSIDE://corelog-1:19092,OUTSIDE://localhost:9092
      CORELOG_NATIVE_ADVERTISED_LISTENERS: OUTSIDE://localhost:9190
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9190:9290", "127.0.0.1:9191:9191"]
    volumes: ["data-1:/var/lib/corelog"]

  corelog-2:
    <<: *broker
    environment:
      <<: *settings
      CORELOG_BROKER_ID: 2
      CORELOG_ADVERTISED_LISTENERS: INSIDE://corelog-2:19092,OUTSIDE://localhost:9093
      CORELOG_NATIVE_ADVERTISED_LISTENERS: OUTSIDE://localhost:9192
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9192:9290", "127.0.0.1:9193:9191"]
    volumes: ["data-2:/var/lib/corelog"]

  corelog-3:
    <<: *broker
    environment:
      <<: *settings
      CORELOG_BROKER_ID: 3
      CORELOG_ADVERTISED_LISTENERS: INSIDE://corelog-3:19092,OUTSIDE://localhost:9094
      CORELOG_NATIVE_ADVERTISED_LISTENERS: OUTSIDE://localhost:9194
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9194:9290", "127.0.0.1:9195:9191"]
    volumes: ["data-3:/var/lib/corelog"]

volumes:
  data-1:
  data-2:
  data-3:
