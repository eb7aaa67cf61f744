# A cluster of three nodes; docs/cluster.md says how to start it.
#
# The nodes ask for no token, so their ports are published on the loopback address only. Before you publish them
# elsewhere, set up tokens and TLS (docs/security.md).

services:
  a:
    build: ../..
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: a
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__CLUSTER__MEMBERS: a=http://a:8080,b=http://b:8080,c=http://c:8080
      SYNCLINE__DATABASES__MAIN__PRESET: quorum
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["a:/var/lib/syncline"]
    stop_grace_period: 30s
    restart: unless-stopped

  b:
    build: ../..
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: b
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__CLUSTER__MEMBERS: a=http://a:8080,b=http://b:8080,c=http://c:8080
      SYNCLINE__DATABASES__MAIN__PRESET: quorum
    ports: ["127.0.0.1:8180:8080"]
    volumes: ["b:/var/lib/syncline"]
    stop_grace_period: 30s
    restart: unless-stopped

  c:
    build: ../..
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: c
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__CLUSTER__MEMBERS: a=http://a:8080,b=http://b:8080,c=http://c:8080
      SYNCLINE__DATABASES__MAIN__PRESET: quorum
    ports: ["127.0.0.1:8280:8080"]
    volumes: ["c:/var/lib/syncline"]
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  a:
  b:
  c:
