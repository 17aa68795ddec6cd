# One broker. Clients on the host use 127.0.0.1:9092; other containers use synod:9092.
name: synod
services:
  synod:
    image: synod:0.5.0
    # The image is loaded from a file. An image of this name in a registry is not Synod's.
    pull_policy: never
    restart: unless-stopped
    read_only: true
    environment:
      SYNOD_LISTENERS: PLAINTEXT://:9092,HOST://:19092
      SYNOD_ADVERTISED_LISTENERS: PLAINTEXT://synod:9092,HOST://127.0.0.1:9092
      SYNOD_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      # The host needs no login for the console. So publish its port only on 127.0.0.1.
      SYNOD_CONSOLE_ANONYMOUS_CLIENTS: gateway
    ports:
      - 127.0.0.1:9092:19092
      - 127.0.0.1:9644:9644
    volumes:
      - data:/var/lib/synod

volumes:
  data:
