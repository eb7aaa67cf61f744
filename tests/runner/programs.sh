# Part of ./test: builds and runs the Rust test programs.
#
# A crate has at most one program of each kind: unit, integration and faults. Steps call them directly, because cargo
# would wait for its lock while the linter runs.

# These keep the features of every library as `cargo build` has them, so that nothing is built twice. All features come
# from the benchmark, which depends on the whole product. It has no program of these kinds, so it adds nothing to build.
WORKSPACE=(--workspace --no-default-features)
PACKAGES=("${WORKSPACE[@]}")
[ -z "$crate" ] || PACKAGES=(--package "syncline-$crate" --package syncline-bench --no-default-features)

# build_tests ARGUMENTS OF CARGO…: links each test program as $results/KIND/PACKAGE.
build_tests() { run "test programs" link_tests "$@"; }

link_tests() {
    local package kind path
    local artifact='.*"manifest_path":"([^"]*)".*"name":"([^"]*)".*"test":true\},"features".*"executable":"([^"]*)".*'
    cargo test --locked --no-run --message-format json-render-diagnostics "${PACKAGES[@]}" "$@" |
        sed -nE "s/$artifact/\1\t\2\t\3/p" |
        while IFS=$'\t' read -r package kind path; do
            [[ $kind =~ ^(integration|faults)$ ]] || kind=unit
            package=$(sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q;}' "$package")
            mkdir -p "$results/$kind" && ln -sf "$path" "$results/$kind/$package"
        done
}

# names_in PROGRAM [ARGUMENTS…]
names_in() { "$1" --list "${@:2}" | sed -n 's/: test$//p'; }

# names_of_kind KIND [ARGUMENTS…]
names_of_kind() {
    local program
    for program in "$results/$1"/*; do names_in "$program" "${@:2}"; done
}

# run_tests NAME KIND [FILTER…]. Without a filter, it runs the tests that pass through the function names_for_NAME.
# The slowest tests are marked as ignored, and run in the larger tiers or by name.
run_tests() {
    local name=$1 kind=$2 target=--test=$2 filters filter names ignored
    shift 2
    [ "$kind" != unit ] || target=--lib
    [ -d "$results/$kind" ] || build_tests "$target" || return
    if [ $# -gt 0 ]; then
        set -- --include-ignored "$@"
        [ -n "$(names_of_kind "$kind" "$@")" ] || count 0 1 1 "no test of $name has such a name"
    else
        mapfile -t filters < <(filters_of "$kind")
        # A filter that matches nothing is stale, and would hide tests.
        for filter in "${filters[@]}"; do
            [ -n "$(names_of_kind "$kind" "$filter")" ] ||
                count 0 1 1 "no test of $kind matches $filter: see tests/runner/affected"
        done
        mapfile -t names < <(names_of_kind "$kind" "${filters[@]}" | "names_for_$name")
        # With no name at all, a program would run every test.
        if [ ${#names[@]} = 0 ]; then
            [ -n "$affected" ] || count 0 1 1 "$name has no tests"
            return
        fi
        set -- --exact "${names[@]}"
        if [ "$tier" != quick ]; then
            set -- --include-ignored "$@"
        elif ignored=$(names_of_kind "$kind" --ignored "$@" | grep -c .); then
            skip "the $ignored slowest tests of $name: ./test --ci"
        fi
    fi
    local arguments=("$@")
    if [ -n "${SYNCLINE_TIMES:-}" ]; then
        local -x RUSTC_BOOTSTRAP=1
        arguments+=(-Zunstable-options --report-time)
    fi
    run_programs "$results/$kind"/* 3>&1
}

# run_programs PROGRAM…: the part of run_tests that runs those programs which have a chosen test.
#
# Unit tests begin beside the last test of the previous program, so that no slow test runs alone. The other kinds have
# time limits that a busier machine would miss.
run_programs() {
    [ $# -gt 0 ] || return 0
    local label="$name (${1##*/})" tests
    if tests=$(names_in "$1" "${arguments[@]}" | grep -c .); then
        # Nothing is written to this pipe. It ends when the program does.
        { echo "-- $label" >&3 && run_rust "$label" "$1" "${arguments[@]}" >&3; true; } | {
            if [ "$kind" = unit ]; then wait_for_results $((tests - 1)) "$results/$label.log"; else cat; fi
            run_programs "${@:2}" </dev/null
        }
    else
        run_programs "${@:2}"
    fi
}

# wait_for_results NUMBER LOG: also returns at the end of its input.
wait_for_results() {
    while read -rt 0.2 || [ $? -gt 128 ]; do
        [[ $(grep -cs '^test .* \.\.\. [a-zA-Z]' "$2") -lt $1 ]] || break
    done
}
