# Three brokers. Clients on the host use 127.0.0.1:9092, 9093 and 9094; other containers use
# synod-1:9092, synod-2:9092 and synod-3:9092.
name: synod-cluster

x-broker: &broker
  image: synod:0.5.0
  # The image is loaded from a file. An image of this name in a registry is not Synod's.
  pull_policy: never
  restart: unless-stopped
  read_only: true

x-environment: &environment
  SYNOD_CLUSTER: 1@synod-1:9192,2@synod-2:9192,3@synod-3:9192
  SYNOD_PEER_LISTEN: 0.0.0.0:9192
  SYNOD_LISTENERS: PLAINTEXT://:9092,HOST://:19092
  SYNOD_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
  # The host needs no login for the console. So publish its port only on 127.0.0.1.
  SYNOD_CONSOLE_ANONYMOUS_CLIENTS: gateway

services:
  synod-1:
    <<: *broker
    environment:
      <<: *environment
      SYNOD_NODE_ID: 1
      SYNOD_ADVERTISED_LISTENERS: PLAINTEXT://synod-1:9092,HOST://127.0.0.1:9092
    ports:
      - 127.0.0.1:9092:19092
      - 127.0.0.1:9644:9644
    volumes:
      - data-1:/var/lib/synod

  synod-2:
    <<: *broker
    environment:
      <<: *environment
      SYNOD_NODE_ID: 2
      SYNOD_ADVERTISED_LISTENERS: PLAINTEXT://synod-2:9092,HOST://127.0.0.1:9093
    ports:
      - 127.0.0.1:9093:19092
      - 127.0.0.1:9645:9644
    volumes:
      - data-2:/var/lib/synod

  synod-3:
    <<: *broker
    environment:
      <<: *environment
      SYNOD_NODE_ID: 3
      SYNOD_ADVERTISED_LISTENERS: PLAINTEXT://synod-3:9092,HOST://127.0.0.1:9094
    ports:
      - 127.0.0.1:9094:19092
      - 127.0.0.1:9646:9644
    volumes:
      - data-3:/var/lib/synod

volumes:
  data-1:
  data-2:
  data-3:
