# Part of bench/run: the steps. Each has a name, its estimated seconds on two cores, and a command that prints rows.

runs=3 seconds=2

size() { # size FULL QUICK
    if [ -z "$quick" ]; then echo "$1"; else echo "$2"; fi
}

step() { "$visit" "$@"; }
repeated() { step "$@" --runs "$(size "$runs" 1)"; }
timed() { repeated "$@" --seconds "$(size "$seconds" 0.2)"; }
bench() { timed "$1" "$2" "$harness" "${@:3}" --syncline "$program"; }

# These take one of the four functions above, with its arguments.
delayed() { "$1" "$2+3ms" "${@:3}" --delay-us 3000; }
both() {
    "$@"
    delayed "$@"
}

usual_steps() {
    local million backlog
    million=$(size 1000000 10000) backlog=$(size 200000 5000)

    both bench facts 2 facts --commit "$commit" --profile "$profile"
    bench transactions 500 transactions --scale "$(size 8 1)"
    delayed bench transactions 300 transactions --scale "$(size 8 1)" --only ', 1 client|TPC-B, 16|one batch|1 ms before'
    both bench http 25 http --connections 64
    [ -z "${BENCH_RQLITED:-}" ] || runs=5 seconds=1 timed rqlite 130 bench/rqlite/run "$program"
    seconds=1 both timed python 90 bench/python/run "$program" --rows "$(size 100000 2000)"
    both bench import 20 import
    both bench cluster 50 cluster --only throughput --hiqlite "$hiqlite"
    both bench failover 35 cluster --only pauses --changes "$(size 11 1)"
    # A backup works once a second, so its cost shows only in longer measurements.
    runs=7 seconds=4 bench backup 120 backup --updating "$(size 30 1)"
    runs=5 seconds=4 delayed bench backup 55 backup --updating 0
    seconds=1 both timed mirror 170 bench/mirror/run beside "$program"
    bench sync 60 sync --rows "$million"
    local logs=(bench/logs/run "$program" --rows "$backlog" --samples "$(size 300 10)")
    repeated logs 330 "${logs[@]}" --transactions "$(size 20000 100)" --idle-tables "$(size 1000 5)"
    delayed repeated logs 60 "${logs[@]}" --only lag
    repeated loads 300 bench/logs/run "$program" --only loads --rows "$million"

    # The page shows none of the following rows, unless one has the lowest ratio.
    bench background 180 background --scale "$(size 8 4)"
    both bench engine 40 engine --clients 1,64 --drive tasks
    bench read 10 read
    bench websocket 25 websocket
    bench cursor 10 cursor --rows "$million"
    bench report 30 report --rows "$million"
    bench apply 40 apply --rows "$backlog"
    bench visible 30 visible
    bench postgres 110 postgres --clients 1,64 --rows "$million"
    both bench leader 70 leader --only inserts
    bench follower 140 leader --only visible,catch-up,heal,bootstrap \
        --backlog "$backlog" --heal-rows "$million" --bootstrap-rows "$(size 10000000 10000)"
    bench coordination 85 cluster --only locks,spanning
    bench relay 70 relay --backlog "$backlog"
    both bench writers 80 writers --only http,galera,visible
    step mirror-cost 800 bench/mirror/run cost "$program" --seconds "$(size 640 3)"
    repeated mirror-startup 30 bench/mirror/run startup "$program" --megabytes "$(size 100 2)"
    runs=5 seconds=1 timed published 200 bench/published/run "$program" --megabytes "$(size 100 2)"
    bench sites 80 sites --only load,restore --flights "$(size 30000 500)" --rows "$million"
}

large_steps() {
    bench databases 110 cluster --only idle --databases "$(size 1000 10)"
    bench tenants 650 cluster --only tenants --tenants "$(size 5000 10)"
    bench scaling 200 cluster --only scaling
    bench disaster 160 cluster --only disaster --tenants "$(size 300 10)"
    bench flood 50 cluster --only flood
    bench merging 120 writers --only engine,state,schema
    bench held 120 held --entries "$(size 10000 100)"
    step mirror-sizes 450 bench/mirror/run sizes "$program" --megabytes "$(size 10000 200)"
    bench many-sites 360 sites --only idle,many --sites "$(size 1000 10)"
}

steady_steps() {
    bench steady 1900 steady --scale "$(size 80 1)" --minutes "$(size 30 0.5)" --intervals "$(size 60 3)"
}

# These ratios are close to 1, so they need more samples.
previous_steps() {
    local part
    for part in cluster:200 relay:400 writers:100 transactions:290 backup:80; do
        runs=11 both bench "${part%:*}" "${part#*:}" previous "$last_release" --only "${part%:*}" \
            --scale "$(size 8 1)" --backlog "$(size 200000 5000)"
    done
}
