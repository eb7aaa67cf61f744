# shellcheck shell=bash
# Loaded into the shell of every page.

# As in a terminal, each job has its own process group and accepts SIGINT.
set -m

# A reader types slowly enough for a killed node to release its ports and files. The runner has to wait.
kill() {
    local target pid pids=()
    for target; do
        case $target in
            *STOP | *CONT | *HUP | *USR[12] | -0) builtin kill "$@"; return ;;
            %*) pids+=("$(jobs -p "$target")") ;;
            [0-9]*) pids+=("$target") ;;
        esac
    done
    builtin kill "$@" || return
    for pid in "${pids[@]}"; do
        wait "$pid"
        while builtin kill -0 "$pid"; do sleep 0.05; done
    done 2>/dev/null
    return 0
}

# Usage: start_postgres FOLDER [DATABASE...]
start_postgres() {
    local folder=$1 database as_owner=()
    shift
    mkdir "$folder"
    if [ "$UID" = 0 ]; then # PostgreSQL refuses to run as root.
        chown 65534 "$folder"
        as_owner=(setpriv --reuid 65534 --regid 65534 --clear-groups)
    fi
    "${as_owner[@]}" initdb --no-sync --auth trust --username postgres "$folder" || return
    "${as_owner[@]}" pg_ctl start --wait -D "$folder" -l "$folder/log" \
        -o "-h 127.0.0.1 -k '' -c wal_level=logical -c dynamic_shared_memory_type=mmap" || return
    export PGHOST=127.0.0.1 PGUSER=postgres
    for database; do
        createdb "$database" || return
    done
}

# Usage: start_mariadb FOLDER. The subshell keeps the server out of the page's jobs.
start_mariadb() {
    local folder=$1
    local options=(--no-defaults --datadir="$folder" --innodb-log-file-size=16M --innodb-use-native-aio=0)
    [ "$UID" != 0 ] || options+=(--user=root)
    mariadb-install-db "${options[@]}" --auth-root-authentication-method=normal --skip-test-db || return
    (mariadbd "${options[@]}" --bind-address=127.0.0.1 --socket="$folder/socket" --server-id=1 --log-bin=binlog \
        --binlog-format=ROW --character-set-server=utf8mb4 >"$folder/log" 2>&1 &)
    printf '[client]\nuser=root\nsocket=%s\n' "$folder/socket" >"$HOME/.my.cnf"
}
