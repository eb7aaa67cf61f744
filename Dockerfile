# Syncline in a container: `docker build -t syncline .`
# For production, add `--build-arg PGO=yes`: the build takes twice as long, and the program is faster.
FROM rust:1-slim AS build
WORKDIR /build
COPY Cargo.toml Cargo.lock ./
COPY src src
COPY crates crates
# What the links in crates/cli/embedded point to.
COPY data data
COPY docs/runbook.md docs/
COPY packaging/prometheus/syncline.rules.yml packaging/prometheus/
COPY packaging/cluster/kubernetes.yaml packaging/cluster/
# Cargo reads the manifests of all members of the workspace.
COPY bench/Cargo.toml bench/
COPY tests/kit tests/kit
COPY tests/merge/Cargo.toml tests/merge/
COPY packaging/pgo packaging/pgo
ARG PGO=no
RUN if [ "$PGO" = yes ]; then \
        apt-get update && apt-get install -y --no-install-recommends python3 \
        && rustup component add llvm-tools \
        && packaging/pgo/build && install -D target/pgo/syncline target/dist/syncline; \
    else \
        cargo build --profile dist --locked --bin syncline; \
    fi

FROM debian:stable-slim
# The certificates that a PostgreSQL elsewhere is checked against.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --create-home --home-dir /var/lib/syncline syncline
COPY --from=build /build/target/dist/syncline /usr/local/bin/syncline
USER syncline
# With `container`, a node that listens on loopback warns that no published port reaches it.
ENV SYNCLINE__NODE__DATA_DIR=/var/lib/syncline container=docker
VOLUME /var/lib/syncline
EXPOSE 8080
# 1 is unhealthy; a health check may say nothing else. compose.yaml asks for the role, too.
HEALTHCHECK --interval=10s --start-period=1m CMD syncline health --local http://127.0.0.1:8080 || exit 1
ENTRYPOINT ["syncline"]
CMD ["serve"]
