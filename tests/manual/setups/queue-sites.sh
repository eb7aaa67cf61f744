# shellcheck shell=bash
# Two sites and a queue on one machine, for the pages on datacenters, multi-master and conflicts.
# The pages' configurations name hosts. Each node runs from a copy that has loopback addresses instead.

declare -A node_port=([east]=8080 [berlin]=8080 [west]=8180 [paris]=8180 [queue]=8280) node_pid

# Usage: start_node NAME. Reads NAME.toml, if there is one, and waits until the node answers.
start_node() {
    local name=$1 port=${node_port[$1]} host
    touch "$name.toml"
    cp "$name.toml" "$name.local.toml"
    for host in "${!node_port[@]}"; do
        sed -i "s|https://$host.example:8080|http://127.0.0.1:${node_port[$host]}|" "$name.local.toml"
    done
    syncline serve -c "$name.local.toml" --data-dir "$name" \
        --listen "127.0.0.1:$port" --admin-listen "127.0.0.1:$((port - 1))" 2>>"$name.log" &
    node_pid[$name]=$!
    until syncline shell "http://127.0.0.1:$port" -c "SELECT 1" >/dev/null 2>&1; do
        builtin kill -0 "${node_pid[$name]}" || return
        sleep 0.1
    done
}

# Usage: signal_node SIGNAL NAME
signal_node() {
    kill "-$1" "${node_pid[$2]}"
}

# Usage: await_writers FILTER. Waits until the jq filter holds for Berlin's view of the writers.
await_writers() {
    until curl -s http://127.0.0.1:8079/v1/status | jq -e ".databases[].writers | $1" >/dev/null; do
        sleep 0.1
    done
}

# Starts the queue, and both writers from berlin.toml.
start_writers() {
    export BERLIN=http://127.0.0.1:8080 PARIS=http://127.0.0.1:8180 ADMIN=http://127.0.0.1:8079
    sed '/^schema_writer/!s/berlin/paris/' berlin.toml >paris.toml
    start_node queue && start_node berlin && start_node paris
}

# Stops the queue, once both writers have everything.
disconnect_writers() {
    await_writers '.equal and (.others | length == 1)'
    signal_node TERM queue
}

# Starts the queue again. Berlin's transactions reach it first, and so win every conflict.
reconnect_writers() {
    signal_node STOP paris
    start_node queue || return
    await_writers '.unconfirmed == 0'
    signal_node CONT paris
}
