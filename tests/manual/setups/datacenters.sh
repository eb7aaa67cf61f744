# shellcheck shell=bash
# Starts the nodes of docs/setups/datacenters.md, and checks that a write reaches the destination.

# shellcheck source=/dev/null
. "$REPOSITORY/tests/manual/setups/queue-sites.sh"

export EAST=http://127.0.0.1:8079 WEST=http://127.0.0.1:8179
start_node queue && start_node east && start_node west || return
syncline shell http://127.0.0.1:8080 -c "CREATE TABLE orders (item TEXT); INSERT INTO orders VALUES ('lamp')" || return
until syncline shell http://127.0.0.1:8180 -c "SELECT item FROM orders" | grep -q lamp; do sleep 0.1; done
