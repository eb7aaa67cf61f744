# Part of ./test: runs commands under a time limit, counts their tests, and prints the summary.
#
# Steps run in subshells, several at once, so they append their results to files in the folder $results.

skip() { echo "$1" >>"$results/skipped"; }

# count PASSED FAILED STATUS NAME: a command that failed without a failed test (it did not compile, or was killed)
# counts as one failure.
count() {
    local failed=$2
    [ "$3" != 0 ] && [ "$failed" = 0 ] && failed=1
    echo "$1 $failed" >>"$results/counts"
    [ "$failed" = 0 ] || echo "$4" >>"$results/failed"
}

has_failed() { [ -s "$results/failed" ]; }

kill_tree() {
    local child children
    children=$(pgrep -P "$1")
    kill -KILL "$1" 2>/dev/null
    for child in $children; do kill_tree "$child"; done
}

# limited COMMAND…: every suite prints a line for each test, so a suite that is silent for $time_limit seconds has a
# test that hangs. Kills that suite and the processes that it started.
limited() {
    { echo $BASHPID && exec "$@" 2>&1; } | {
        local pid line status=0
        read -r pid
        while [ $status = 0 ]; do
            IFS= read -r -t "$time_limit" line || status=$?
            [ $status != 0 ] && [ -z "$line" ] || printf '%s\n' "$line"
        done
        if [ $status -gt 128 ]; then
            echo "FAIL timed out: no test of $1 has ended for $time_limit s"
            kill_tree "$pid"
            false
        fi
    }
}

# run NAME COMMAND…: a check that passes or fails as a whole.
run() {
    local name=$1 status=0
    shift
    echo "-- $name"
    "$@" || status=$?
    count $((status == 0)) 0 $status "$name"
    return $status
}

# run_lines NAME COMMAND…: a suite whose lines begin with "ok ", "FAIL " or "skip ".
run_lines() {
    local name=$1 log=$results/$1.log status=0
    shift
    limited "$@" | tee "$log" || status=$?
    grep -A12 '^FAIL ' "$log" | grep -v '^ok ' >>"$results/reasons"
    sed -n 's/^skip //p' "$log" >>"$results/skipped"
    count "$(grep -c '^ok ' "$log")" "$(grep -c '^FAIL ' "$log")" $status "$name"
}

# Leaves out what the passing tests have printed.
without_successes() { sed -u -E '/^successes:$/,/^(failures:$|test result: )/ { /^(failures:$|test result: )/!d; }'; }

# Names the tests that the harness has reported as slow, and that have no result.
unfinished_tests() {
    awk '/^test .* (has been running for|\.\.\. $)/ { running[$2] } /^test .* \.\.\. [a-zA-Z]/ { delete running[$2] }
        END { for (name in running) print "did not end: " name }' "$1"
}

# run_rust NAME COMMAND…: Rust test programs. A filter that matches no test is a failure.
run_rust() {
    local name=$1 log=$results/$1.log status=0 passed failed
    shift
    # A test that lacks a server passes, and says "skipped: …" in its output.
    limited "$@" --show-output | tee "$log" | without_successes || status=$?
    sed -n 's/^skipped: //p' "$log" >>"$results/skipped"
    read -r passed failed < <(awk '/^test result: / { ok = $4 + ok; bad += $6 } END { print ok + 0, bad + 0 }' "$log")
    if [ $status != 0 ]; then
        without_successes <"$log" | grep -A5 -E ' panicked at |^FAIL timed out' >>"$results/reasons"
        grep '^test .* FAILED' "$log" >>"$results/reasons"
        unfinished_tests "$log" >>"$results/reasons"
    elif ! grep -q '^running [1-9]' "$log"; then
        echo "no test of $name has such a name" >>"$results/reasons"
        status=1
    fi
    count "$passed" "$failed" $status "$name"
}

# run_step STEP [ARGUMENTS…]. A step takes longer beside others, so the summary also has its processor time.
run_step() {
    local began=$SECONDS TIMEFORMAT='%0U %0S' user system
    echo "== $1"
    # A step counts its own failures. The subshell fails only if the script itself does.
    { time ("step_$1" "${@:2}" 2>&1; true); } 2>"$results/$1.time" || count 0 1 1 "$1"
    read -r user system < <(tail -n 1 "$results/$1.time")
    echo "== $1 took $((SECONDS - began)) s"
    printf '%6d s  %-12s from %4d s, %4d s of processor time\n' \
        $((SECONDS - began)) "$1" $began $((user + system)) >>"$results/timings"
}

# run_list WORD…: runs steps in order. `after:STEP` waits for a step of another list, and `nice:N` lowers the priority of
# the rest of this list.
run_list() {
    local word arguments shell=$BASHPID
    for word in "$@"; do
        case $word in
        after:*) until grep -qw "${word#after:}" "$results/timings"; do sleep 1; done ;;
        nice:*) renice -n "${word#nice:}" -p $shell >/dev/null ;;
        *) mapfile -t arguments < <(arguments_for "$word") && run_step "$word" "${arguments[@]}" ;;
        esac
    done
}

# side_by_side "STEP…" "STEP…" …: runs each list in its order, and all lists at once. The lists are parts of a pipeline,
# because background jobs would ignore Ctrl-C, and so would every program that they start.
side_by_side() {
    [ $# -gt 0 ] || return 0
    { run_list $1 </dev/null >&3 3>&- | side_by_side "${@:2}"; } 3>&1
}

summarize() {
    touch "$results"/{timings,skipped,reasons,failed,counts}
    echo
    cat "$results/timings"
    printf '%6d s  in all\n' $SECONDS
    sort -u "$results/skipped" | sed 's/^/skipped: /'
    head -c 20000 "$results/reasons"
    sed 's/^/failed: /' "$results/failed"
    awk '{ passed += $1; failed += $2 } END { print passed + 0 " passed, " failed + 0 " failed" }' "$results/counts"
    ! has_failed
}
