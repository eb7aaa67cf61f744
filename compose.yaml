# One writer and two readers over one PostgreSQL; docs/setups/postgres-backing.md says how to start it.
#
# The nodes ask for no token (`auth.mode = none`, `tls.mode = external`), so their ports are published on the loopback
# address only. Before you publish them elsewhere, put a proxy in front that terminates TLS and authenticates clients.

services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: syncline
      POSTGRES_DB: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres-password
    secrets: [postgres-password]
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      # Over TCP: while it makes the database, the server listens on its own socket only.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, syncline, -d, shop]
      interval: 5s
      start_period: 1m
    restart: unless-stopped

  writer:
    build: .
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: writer
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__NODE__ADVERTISE: http://writer:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__DATABASES__MAIN__ROLE: writer
      SYNCLINE__DATABASES__MAIN__BACKING_FILE: /run/secrets/backing-url
      SYNCLINE__DATABASES__MAIN__WORKING_COPY: memory
    secrets: [backing-url]
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["writer:/var/lib/syncline"]
    healthcheck:
      test: [CMD-SHELL, "syncline health --local http://127.0.0.1:8080 --role writer || exit 1"]
      interval: 5s
      start_period: 1m
    depends_on:
      postgres: {condition: service_healthy}
    stop_grace_period: 30s
    restart: unless-stopped

  reader-1:
    build: .
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: reader-1
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__NODE__ADVERTISE: http://reader-1:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__DATABASES__MAIN__ROLE: reader
      SYNCLINE__DATABASES__MAIN__BACKING_FILE: /run/secrets/backing-url
      SYNCLINE__DATABASES__MAIN__WORKING_COPY: memory
    secrets: [backing-url]
    ports: ["127.0.0.1:8090:8080"]
    volumes: ["reader-1:/var/lib/syncline"]
    healthcheck:
      test: [CMD-SHELL, "syncline health --local http://127.0.0.1:8080 --role reader || exit 1"]
      interval: 5s
      start_period: 1m
    depends_on:
      postgres: {condition: service_healthy}
      writer: {condition: service_healthy}
    stop_grace_period: 30s
    restart: unless-stopped

  reader-2:
    build: .
    image: syncline
    environment:
      SYNCLINE__NODE__NAME: reader-2
      SYNCLINE__NODE__LISTEN: 0.0.0.0:8080
      SYNCLINE__NODE__ADVERTISE: http://reader-2:8080
      SYNCLINE__AUTH__MODE: none
      SYNCLINE__TLS__MODE: external
      SYNCLINE__DATABASES__MAIN__ROLE: reader
      SYNCLINE__DATABASES__MAIN__BACKING_FILE: /run/secrets/backing-url
      SYNCLINE__DATABASES__MAIN__WORKING_COPY: memory
    secrets: [backing-url]
    ports: ["127.0.0.1:8100:8080"]
    volumes: ["reader-2:/var/lib/syncline"]
    healthcheck:
      test: [CMD-SHELL, "syncline health --local http://127.0.0.1:8080 --role reader || exit 1"]
      interval: 5s
      start_period: 1m
    depends_on:
      postgres: {condition: service_healthy}
      writer: {condition: service_healthy}
    stop_grace_period: 30s
    restart: unless-stopped

secrets:
  postgres-password:
    file: ./secrets/postgres-password
  backing-url:
    file: ./secrets/backing-url

volumes:
  postgres:
  writer:
  reader-1:
  reader-2:
