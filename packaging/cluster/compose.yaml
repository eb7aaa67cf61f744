# A cluster of three nodes with TLS and tokens, on an image built from this clone (docs/operate/deploy.md#compose):
#
#   syncline init --compose --out prod
#   export SYNCLINE_DIR=$PWD/prod
#   docker compose -f packaging/cluster/compose.yaml up
#
# With an image `syncline` at hand, prod/compose.yaml alone does the same.

services:
  a:
    extends: {file: "${SYNCLINE_DIR:?set it to the absolute path that syncline init --compose printed}/compose.yaml", service: a}
    build: ../..
  b:
    extends: {file: "${SYNCLINE_DIR}/compose.yaml", service: b}
    build: ../..
  c:
    extends: {file: "${SYNCLINE_DIR}/compose.yaml", service: c}
    build: ../..
