# Part of ./test: one function for each step.

# A second name for target/debug/syncline, which the builds of some steps replace.
PROGRAM=target/tested/syncline

# These tests run clusters, whose leaders change when a busy machine misses a lease.
CLUSTER_TESTS='^(cluster|cli::database::cluster|init::running|coordination::served)::|quorum|a_failover$'
CLUSTER_TESTS+='|^(backup|http|init|local_only|mirror|releases|sql)::.*a_cluster|^backup::branches::a_wiped'

# This fault test waits for four minutes, so it runs beside the others.
SLOW_LINK_TEST=a_thin_line_takes_at_most_twice_the_time_of_its_bytes

# The long rounds compute for hours without optimization, which is more than building them again takes.
OPTIMIZED=()
if [ $tier = long ]; then
    for package in syncline crates/*; do
        OPTIMIZED+=(--config "profile.dev.package.${package/crates\//syncline-}.opt-level=2")
    done
fi

build_program() {
    [ ! -e "$results/program" ] || return 0
    run "the program" cargo build --locked --quiet "${OPTIMIZED[@]}" || return
    mkdir -p target/tested
    ln -f target/debug/syncline $PROGRAM && touch "$results/program"
}

# Builds those test programs that the chosen steps run. One call of cargo compiles them side by side.
build_chosen_tests() {
    local targets=()
    if will_run unit; then targets+=(--lib); fi
    if will_run integration; then targets+=(--test=integration); fi
    if will_run faults; then targets+=(--test=faults); fi
    [ ${#targets[@]} = 0 ] || build_tests "${targets[@]}"
}

step_build() {
    run "preload shim" tests/shim/build
    build_chosen_tests || return
    [ -n "$crate" ] || build_program
}

# The filters of --changed as a step's arguments. The steps of the Rust test programs ask for their filters themselves.
arguments_for() { [[ $1 =~ ^(unit|integration|faults)$ ]] || filters_of "$1"; }

# unless_in STEP PATTERN: drops the names that STEP will run.
unless_in() { if will_run "$1"; then grep -vE "$2"; else cat; fi; }

# Each is a filter for the names of one test program.
names_for_unit() { cat; }
names_for_integration() { unless_in clusters "$CLUSTER_TESTS"; }
names_for_clusters() { grep -E "$CLUSTER_TESTS"; }
names_for_faults() { unless_in slow_link $SLOW_LINK_TEST; }
names_for_slow_link() { grep $SLOW_LINK_TEST; }

step_unit() {
    [ "$tier" != long ] || build_tests "${OPTIMIZED[@]}" --lib || return
    run_tests unit unit "$@"
}

step_faults() {
    [ "$tier" != long ] || build_tests "${OPTIMIZED[@]}" --test=faults || return
    TMPDIR=$disk RUST_TEST_THREADS=$cores run_tests faults faults "$@"
}

step_integration() { run_tests integration integration "$@"; }
step_slow_link() { run_tests slow_link faults "$@"; }

step_clusters() {
    [ $# = 0 ] || { echo "To choose cluster tests by name, use the step integration." && exit 2; }
    RUST_TEST_THREADS=$cores run_tests clusters integration
}

step_format() {
    if ! cargo fmt --version >/dev/null 2>&1; then
        skip "format: rustfmt is not installed"
        return
    fi
    run "format" cargo fmt --check --all
    run "format of the hiqlite baseline" cargo fmt --check --manifest-path bench/hiqlite/Cargo.toml
    run "format of the Rust examples" cargo fmt --check --manifest-path examples/rust/Cargo.toml
}

lint_shell() {
    if has shellcheck; then
        run "lint of the test runner" shellcheck --severity=warning --external-sources --check-sourced \
            test .ci/* tests/runner/{affected,optimize-library} packaging/release
    else
        skip "lint of the test runner: shellcheck is not installed: ./test --install"
    fi
}

lint_python() {
    local tools=$PWD/target/clients/driver own_rules=(tests/storm packaging/pgo bench/builds)
    local package_rules=(--config pyproject.toml . ../../bench/{python,mirror,published,rqlite,logs,tables})
    package_rules+=(../../tests/{applications,mirror,logs} ../../examples/{python,application})
    if [ ! -e "$tools/installed" ]; then
        skip "lint of the Python files: ruff is not installed: ./test --install"
        return
    fi
    run "format of ${own_rules[*]}" "$tools/bin/ruff" format --check --no-cache "${own_rules[@]}"
    run "lint of ${own_rules[*]}" "$tools/bin/ruff" check --no-cache "${own_rules[@]}"
    run "types of the build scripts" "$tools/bin/mypy" --strict --cache-dir /dev/null packaging/pgo bench/builds
    (
        cd clients/python || exit
        run "format of the other Python files" "$tools/bin/ruff" format --check --no-cache "${package_rules[@]}"
        run "lint of the other Python files" "$tools/bin/ruff" check --no-cache "${package_rules[@]}"
        run "types of the Python package" "$tools/bin/mypy" --cache-dir "$tools/mypy-cache"
        # Django's models have no annotations.
        run "types of the Python examples" "$tools/bin/mypy" --cache-dir "$tools/mypy-cache" \
            --allow-subclassing-any ../../examples/python
    )
}

libraries() { cargo tree --locked --quiet --prefix none --format '{p} {f}' "$@" | sed 's/ (\*)$//' | sort -u; }

# If a dev-dependency turned on a feature of one of the program's libraries, cargo would build Syncline twice.
tests_share_the_programs_libraries() {
    local program tests
    program=$(libraries --edges no-dev) && tests=$(libraries "${WORKSPACE[@]}") || return
    ! comm -23 <(echo "$program") <(echo "$tests") | sed 's/^/the tests need more features of /' | grep .
}

lint_rust() {
    will_run format || step_format
    run "one build for the program and the tests" tests_share_the_programs_libraries
    if cargo clippy --version >/dev/null 2>&1; then
        run "clippy" cargo clippy --locked --quiet --workspace --all-targets -- -D warnings
    else
        skip "clippy: it is not installed"
    fi
    RUSTDOCFLAGS="-D warnings" run "documentation" cargo doc --locked --quiet --no-deps &&
        run "the list of public items" tests/releases/public-items
    if has cargo-deny; then
        run "licences and sources" cargo deny --workspace check bans licenses sources
    else
        skip "licences and sources: cargo-deny is not installed"
    fi
}

# The arguments are languages.
step_lint() {
    local language
    [ $# -gt 0 ] || set -- shell python rust
    for language in "$@"; do
        declare -F "lint_$language" >/dev/null || { echo "The linters are for shell, python and rust." && exit 2; }
        "lint_$language"
    done
}

step_doc() { run_rust doc cargo test --locked --no-fail-fast "${PACKAGES[@]}" --doc -- "$@"; }
step_bench() { run_rust bench cargo test --locked "${WORKSPACE[@]}" --example bench -- "$@"; }
step_merge() { run_lines merge tests/merge/run; }

step_model() {
    run_lines model python3 -u tests/model/check.py ${SYNCLINE_LONG:+5000}
    run_lines model-failover python3 -u tests/model/failover.py
}

step_recount() {
    if "$SYNCLINE_PYTHON" -c 'import xxhash' 2>/dev/null; then
        run "golden vectors, recounted" "$SYNCLINE_PYTHON" tests/recount.py --check \
            tests/vectors/format-1.json
    else
        skip "recounts in Python: $SYNCLINE_PYTHON has no module xxhash: ./test --install"
    fi
}

step_mirror() {
    if [ ! -e target/clients/mirror/installed ] || ! has python3; then
        skip "the mirror: Python or the applications' SQLite libraries are not installed: ./test --install"
        return
    fi
    build_program && TMPDIR=$disk run_lines mirror tests/mirror/run $PROGRAM "$@"
}

step_logs() {
    if [ "$(uname)" != Linux ] || ! has python3; then
        skip "sync --log: its tests need Linux and Python"
        return
    fi
    build_program && run_lines logs tests/logs/run $PROGRAM "$@"
}

# The tests that use a database server, on the newest PostgreSQL and MySQL. Arguments choose a step and its filters instead.
step_newest() {
    local servers=$PWD/target/servers
    if [ ! -e "$servers/postgresql/installed" ] || [ ! -e "$servers/mysql-server/installed" ]; then
        skip "the newest PostgreSQL and MySQL: not installed: tests/logs/install newest"
        return
    fi
    export POSTGRES_BIN=$servers/postgresql/bin MYSQL_BIN=$servers/mysql-server/bin
    if [ $# -gt 0 ]; then
        declare -F "step_$1" >/dev/null || usage
        "step_$1" "${@:2}"
        return
    fi
    run_tests "unit on the newest servers" unit postgres mysql endpoint::tests::sites::
    run_tests "integration on the newest servers" integration sync:: postgres coordination::spanning:: engine::demotion::
    TMPDIR=$disk RUST_TEST_THREADS=$cores run_tests "faults on the newest servers" faults sync::sites:: postgres every_script
    step_logs "$@"
}

# Arguments go to tests/storm/run, and replace the setups of the tier.
step_storm() {
    local previous
    if [ "$(uname)" != Linux ] || ! has python3; then
        skip "the whole-product tester: it needs Linux and Python"
        return
    fi
    build_program || return
    run_lines storm tests/storm/run $PROGRAM "$@"
    [ $# = 0 ] || return 0
    run "the tests of storm itself" python3 -B -m unittest discover --quiet -s tests/storm
    case $tier in
    all) run_lines "storm with fresh seeds" tests/storm/run $PROGRAM --count 12 --shrink ;;
    long)
        run_lines "storm with fresh seeds" tests/storm/run $PROGRAM --minutes 40 --shrink
        if previous=$(tests/releases/build); then
            run_lines "storm with the last release" tests/storm/run $PROGRAM --minutes 20 --shrink --previous "$previous"
        else
            count 0 1 1 "building the last release"
        fi
        ;;
    esac
}

step_manual() {
    if has python3; then
        build_program && run_lines "the manual" tests/manual/run $PROGRAM "$@"
    else
        skip "the manual's examples: Python is not installed: ./test --install"
    fi
}

# The workload of the production build, at a small size.
step_training() {
    if has python3; then
        build_program && run "the training of the production build" python3 -B packaging/pgo/train.py $PROGRAM --scale 0.01
    else
        skip "the training of the production build: it needs Python"
    fi
}

step_clients() {
    local clients=(javascript python go) client place
    [[ ! $tier =~ all|long ]] || clients+=(rust)
    [ $# = 0 ] || clients=("$@")
    build_program || return
    for client in "${clients[@]}"; do
        case $client in
        javascript) place=target/clients/node/installed ;;
        python) place=target/clients/libsql/installed ;;
        rust) place=target/clients/rust/debug/examples/syncline-stock-client ;;
        go) place=target/clients/go/suite ;;
        *) place=target/clients ;;
        esac
        if [ ! -e $place ]; then
            skip "stock $client clients: not installed: ./test --all --install clients $client"
        elif [ $client = python ] && ! [[ -e target/clients/driver/installed && -e target/clients/django-5.2/installed ]]; then
            skip "stock $client clients: what their pages need is not installed: ./test --install"
        elif ! has openssl; then
            skip "stock $client clients: openssl, which certifies their nodes, is not installed"
        else
            case $client in rust | go) tests/clients/install $client ;; esac
            run_lines "stock $client clients" tests/clients/run $PROGRAM $client
        fi
    done
}

# Our own Python package, and its dialect under SQLAlchemy's suite.
step_python() {
    if [ ! -e target/clients/driver/installed ] || ! has openssl; then
        skip "the Python package: its tools or openssl are not installed: ./test --install"
    else
        build_program && run_lines "the Python package" clients/python/tests/run $PROGRAM "$@"
    fi
}

step_django() {
    if [ ! -e target/clients/django-5.2/installed ]; then
        skip "the Django backend: Django is not installed: ./test --install"
    else
        build_program && run_lines "the Django backend" clients/python/tests/django/run $PROGRAM "$@"
    fi
}

step_applications() { build_program && run_lines applications tests/applications/run $PROGRAM "$@"; }

step_console() {
    if ! has node || ! has_chromium; then
        skip "the console in a browser: Node or Chromium is not installed: ./test --install"
    else
        has certutil || skip "the certificates of init in a browser: certutil is not installed: ./test --install"
        build_program && run_lines "the console in a browser" tests/console/run $PROGRAM
    fi
}

# Builds `api`, the crates above it and their tests again, with the feature.
step_otlp() {
    run_rust otlp cargo test --locked --package syncline --package syncline-api --features syncline/otlp \
        --lib --test integration -- otlp a_collector
}

# Changes one decision at a time, and expects a unit test to fail. .cargo/mutants.toml chooses the decisions, and
# arguments go to cargo-mutants.
step_mutants() {
    if has cargo-mutants; then
        run "mutants of the protocol's decisions" no_mutant_survives "$@"
    else
        skip "mutants of the protocol's decisions: cargo-mutants is not installed: ./test --install mutants"
    fi
}

no_mutant_survives() {
    local status=0 survivors=target/mutants.out/missed.txt
    mkdir -p target
    # It builds in a copy of the sources, which must have a target folder of its own.
    env -u CARGO_TARGET_DIR -u CARGO_INCREMENTAL TMPDIR="$disk" \
        cargo mutants --package syncline-protocol --output target "$@" || status=$?
    # 2 stands for survivors. 3 stands for mutants that made a test hang, which has caught them, but hides a 2.
    [[ $status = [23] ]] || return $status
    ! sed 's/^/survived: /' $survivors | tee -a "$results/reasons" | grep .
}

# Nodes of the previous release beside new ones, and the refusal of a release that is too old.
step_upgrade() {
    local program
    if program=$(tests/releases/build); then
        # That build has replaced target/debug/syncline, and cargo puts ours back.
        SYNCLINE_PREVIOUS=$program run_rust "upgrade from the last release" \
            cargo test --locked --test integration -- --include-ignored rolling_upgrade
        SYNCLINE_PREVIOUS=$program run_lines "sync --log from the last release" \
            tests/logs/run target/debug/syncline releases::a_rolling_upgrade
    else
        count 0 1 1 "building the last release"
    fi
    if program=$(tests/releases/build 0.4.0); then
        SYNCLINE_TOO_OLD=$program run_rust "0.4.0 is refused" cargo test --locked --test integration -- releases::too_old
    else
        count 0 1 1 "building 0.4.0"
    fi
}

# The static program and the packages, in the profile that builds on all cores.
step_static() {
    if has musl-gcc && has rustup; then
        run "the files of a release" packaging/release --profile release
    else
        skip "the files of a release: musl-tools or rustup is not installed: ./test --long --install"
    fi
}

# As people install the program and depend on the library. One of its tests includes a whole optimized build.
step_installing() { time_limit=${SYNCLINE_TIME_LIMIT:-7200} run_lines installing tests/install/run; }
