# shellcheck shell=bash
# The clusters that the pages in docs/repair/ break. The nodes a, b, c… listen on the ports 8080, 8180, 8280…

# Usage: eventually COMMAND...
eventually() {
    local attempt
    for attempt in {1..300}; do
        "$@" && return
        sleep 0.2
    done
    echo "failed $attempt times: $*"
    return 1
}

# Usage: create_cluster NODE...
create_cluster() {
    local node nodes=() port=8080
    for node; do
        nodes+=("$node=https://127.0.0.1:$port")
        port=$((port + 100))
    done
    export SYNCLINE_DIR=$PWD/prod
    syncline init --out prod --node "${nodes[@]}"
}

# Usage: start_nodes NODE...
start_nodes() {
    local node
    for node; do
        syncline serve -c "prod/$node" 2>"$node.log" &
    done
}

# Usage: stop_nodes SIGNAL NODE... It also finds the nodes that a page has started.
stop_nodes() {
    local signal=$1 node pid
    shift
    for node; do
        for pid in $(jobs -pr); do
            if grep -qzx "prod/$node" "/proc/$pid/cmdline"; then kill "-$signal" "$pid"; fi
        done
    done
}

# Usage: lose_nodes NODE...
lose_nodes() {
    local node
    stop_nodes KILL "$@"
    for node; do
        rm -r "prod/$node/data" || return
    done
}

# Usage: has_row URL TABLE TEXT
has_row() {
    syncline shell "$1" -c "SELECT * FROM $2" | grep "$3"
}

# Usage: backup_has_row FOLDER TABLE TEXT. FOLDER may be a pattern.
backup_has_row() {
    rm -f check.db
    syncline restore "$(compgen -G "$1")" --to check.db && sqlite3 check.db "SELECT * FROM $2" | grep "$3"
}

create_notes() {
    eventually syncline cluster status https://127.0.0.1:8080 &&
        syncline shell https://127.0.0.1:8080 -c "CREATE TABLE notes (text); INSERT INTO notes VALUES ('kept')" &&
        eventually has_row https://127.0.0.1:8280 notes kept
}

cluster_with_notes() {
    create_cluster a b c && start_nodes a b c && create_notes
}

# Adds a backup in the folder `backups`, and the tenant acme.
cluster_with_backup() {
    create_cluster a b c || return
    printf '\n[backup]\nto = "%s/backups"\n' "$PWD" | tee -a prod/*/syncline.toml
    start_nodes a b c
    create_notes &&
        syncline database create https://127.0.0.1:8080 acme &&
        syncline shell https://127.0.0.1:8080/acme \
            -c "CREATE TABLE orders (item); INSERT INTO orders VALUES ('anvil')" &&
        eventually has_row https://127.0.0.1:8280/acme orders anvil &&
        eventually backup_has_row backups/main notes kept &&
        eventually backup_has_row 'backups/acme.*' orders anvil
}

# Usage: has_all_rows URL
has_all_rows() {
    has_row "$1" notes kept && has_row "$1/acme" orders anvil
}

backup_continues() {
    syncline shell https://127.0.0.1:8080 -c "INSERT INTO notes VALUES ('later')" &&
        eventually backup_has_row backups/main notes later
}
