# Two datacenters joined by NATS; docs/setups/datacenters.md says how to start it. `docker compose stop nats` cuts the link.
#
# The nodes ask for no token, so their ports are published on the loopback address only.

services:
  nats:
    image: nats:2
    command: ["-c", "/etc/nats.conf"]
    volumes: ["./nats.conf:/etc/nats.conf:ro", "nats:/data"]
    restart: unless-stopped

  east:
    build: ../..
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: east
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__NODE__ADVERTISE: http://east:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__DATABASES__MAIN__PRESET: relay
      SYNCLINE__DATABASES__MAIN__QUEUE: nats://nats:4222?sync_interval=always
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["east:/var/lib/syncline"]
    stop_grace_period: 30s
    restart: unless-stopped

  west:
    build: ../..
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: west
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__NODE__ADVERTISE: http://west:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__DATABASES__MAIN__PRESET: relay
      SYNCLINE__DATABASES__MAIN__QUEUE: nats://nats:4222?sync_interval=always
      SYNCLINE__DATABASES__MAIN__FOLLOW: http://east:8080
    ports: ["127.0.0.1:8180:8080"]
    volumes: ["west:/var/lib/syncline"]
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  nats:
  east:
  west:
