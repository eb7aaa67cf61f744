# shellcheck shell=bash disable=SC2154
# Part of tests/clients/run: runs the programs of examples/, and compares the manual's excerpts with them.

root=$(cd "$here/../.." && pwd)

# Their code and output are excerpts of examples/. tests/runner/affected looks for these paths in quotes.
pages_with_excerpts=(
    "docs/develop/connect.md"
    "docs/develop/go-and-rust.md"
    "docs/develop/javascript.md"
    "docs/develop/python.md"
    "docs/develop/transactions.md"
    "docs/reference/python.md"
    "clients/python/README.md"
)

declare -A extension_of=([javascript]=mjs [python]=py [go]=go [rust]=rs)

# The files of examples/ that match a pattern, relative to that folder.
example_files() { # example_files PATTERN
    (cd "$root/examples" && find . -type f -path "./$1" ! -path '*/__pycache__/*' | cut -c 3- | sort)
}

# A program is a source file with its expected output beside it.
programs_in() { # programs_in LANGUAGE
    local file
    for file in $(example_files "$1/*.${extension_of[$1]}"); do
        [ ! -e "$root/examples/${file%.*}.out" ] || echo "$file"
    done
}

nodes_for() { # nodes_for PROGRAM
    case $1 in
    */retry*) echo concurrent-reader ;;
    go/*) echo reader tls-reader concurrent-reader ;;
    *) echo reader tls-reader ;;
    esac
}

prepare_examples() { # prepare_examples LANGUAGE
    case $1 in
    javascript) generate "$root/examples/javascript/schema.prisma" ;;
    rust)
        # The copy gets the suite's lock file, so that it uses the libraries that are already built.
        mkdir "$work/crate"
        cp -r "$root"/examples/rust/{Cargo.toml,src} "$work/crate/"
        sed 's/^name = "syncline-stock-client"/name = "syncline-examples"/' \
            "$here/rust/Cargo.lock" >"$work/crate/Cargo.lock"
        ;;
    esac
}

# Runs a program with a node's address, and with a token if the node asks for one.
run_example() ( # run_example PROGRAM NODE
    local file=$root/examples/$1 environment=driver
    [[ $2 == tls-* ]] || unset SYNCLINE_TOKEN
    SYNCLINE_URL=$(<"$work/$2.url")
    export SYNCLINE_URL
    case $1 in
    javascript/*) cp "$file" "$installed/node/example.mjs" && js example.mjs ;;
    python/*)
        ! grep -q 'syncline\.django' "$file" || environment=django-5.2
        PYTHONPATH=$root/clients/python/src "$installed/$environment/bin/python" "$file"
        ;;
    go/*) lint_go "$file" && go_tool run "$file" ;;
    rust/*)
        CARGO_TARGET_DIR="$installed/rust" CARGO_PROFILE_DEV_DEBUG=0 \
            cargo run --quiet --locked --manifest-path "$work/crate/Cargo.toml" --example "$(basename "$file" .rs)"
        ;;
    esac
)

run_examples() { # run_examples LANGUAGE
    local program node out=$work/example.printed status=0
    prepare_examples "$1" || { echo "FAIL examples $1: the preparation failed" && return 1; }
    for program in $(programs_in "$1"); do
        for node in $(nodes_for "$program"); do
            if ! run_example "$program" "$node" >"$out" 2>"$out.errors"; then
                echo "FAIL examples $program $node:" && cat "$out" "$out.errors" && status=1
            elif ! diff "$root/examples/${program%.*}.out" "$out" >"$out.diff"; then
                echo "FAIL examples $program $node: it prints something else" && cat "$out.diff" && status=1
            else
                echo "ok   examples $program $node"
            fi
        done
    done
    return $status
}

# The files that `run_examples` reads, for all languages.
files_run_here() {
    local language program
    printf '%s\n' javascript/schema.prisma rust/Cargo.toml
    for language in "${!extension_of[@]}"; do
        for program in $(programs_in "$language"); do
            printf '%s\n' "$program" "${program%.*}.out"
        done
    done
}

# A program that needs a setup of its own is run by a test of the Python package. That test mentions the program's
# folder, and has a string that ends in its name. Or a page of the manual copies it in a hidden command.
is_run_elsewhere() { # is_run_elsewhere FILE
    local test
    ! grep -rqF "test: run cp \"\$REPOSITORY/examples/$1\"" "$root/docs" || return 0
    while read -r test; do
        ! grep -qF -e "\"${1##*/}\"" -e "examples/$1\"" "$test" || return 0
    done < <(grep -rlF --include='test_*.py' "examples/${1%/*}" "$root/clients/python/tests")
    return 1
}

every_example_is_run() {
    local file status=0
    for file in $(example_files '*' | grep -vxF -e README.md -f <(files_run_here)); do
        if ! is_run_elsewhere "$file"; then
            echo "FAIL examples $file: no test runs it; a program needs a .out file beside it" && status=1
        fi
    done
    [ $status = 1 ] || echo "ok   examples every_file_is_run"
    return $status
}

# Cuts a page into its fenced blocks, named after their first lines and languages: DIR/12.js, DIR/40.text, …
blocks() { # blocks PAGE DIR
    mkdir -p "$2"
    awk -v dir="$2" '/^```$/ && open { open = 0; close(file); next }
        /^```[a-z]+$/ && !open { open = 1; file = sprintf("%s/%d.%s", dir, NR, substr($0, 4)); next }
        open { print > file }' "$1"
}

# Whether a file of examples/ has these whole lines. They may be indented further there.
is_excerpt() { # is_excerpt BLOCK
    local indent lines file
    for indent in '' '  ' '    ' '        ' $'\t' $'\t\t'; do
        lines=$(sed "s/^./$indent&/" "$1")
        for file in $(example_files '*/*'); do
            [[ $'\n'$(<"$root/examples/$file")$'\n' != *$'\n'"$lines"$'\n'* ]] || return 0
        done
    done
    return 1
}

# tests/manual and tests/integration/project/docs.rs check the commands and configurations.
every_excerpt_is_literal() {
    local page block name status=0
    for page in "${pages_with_excerpts[@]}"; do
        blocks "$root/$page" "$work/blocks/$page" || { echo "FAIL examples $page: it cannot be read" && status=1; }
        for block in "$work/blocks/$page"/*; do
            name=${block##*/}
            [[ -e $block && ! $name =~ \.(console|sh|toml)$ ]] || continue
            if ! is_excerpt "$block"; then
                echo "FAIL examples $page:${name%.*}: no file of examples/ has this block" && status=1
            fi
        done
    done
    [ $status = 1 ] || echo "ok   examples every_excerpt_is_literal"
    return $status
}
