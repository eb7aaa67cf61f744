# Part of ./test: narrows the steps and their tests to those that the changes since a revision can affect.

# Lines of tests/runner/affected. It stays empty unless --changed narrows the run.
affected=

# Committed, uncommitted and untracked changes. A renamed file counts under both names.
changed_files() { git diff --name-only --no-renames "$1" -- && git ls-files --others --exclude-standard; }

# The steps `clusters` and `slow_link` run tests of other steps' programs.
is_affected() {
    local step=$1
    [ "$step" != clusters ] || step=integration
    [ "$step" != slow_link ] || step=faults
    grep -qE "^$step(:|\$)" <<<"$affected"
}

# Prints nothing if the whole step is to run.
filters_of() { grep -qx "$1" <<<"$affected" || sed -n "s/^$1://p" <<<"$affected"; }

# Prints a list without the steps that are not affected, and without the waits for them.
narrow_list() {
    local word
    for word in $1; do
        if [[ $word == nice:* ]] || is_affected "${word#after:}"; then printf '%s ' "$word"; fi
    done
}

# choose_affected REVISION: sets `affected`, and narrows `lists`.
choose_affected() {
    local changed files index
    changed=$(changed_files "$1") || exit 2
    if [ -z "$changed" ]; then
        echo "Nothing has changed since $1. To test your commits, name an earlier revision: ./test --changed HEAD~1"
        exit 0
    fi
    mapfile -t files <<<"$changed"
    affected=$(tests/runner/affected "${files[@]}") || exit 2
    if grep -qx everything <<<"$affected"; then
        echo "The changes since $1 can affect every step."
        affected=
        return
    fi
    echo "The changes since $1 can affect: ${affected//$'\n'/ }"
    for index in "${!lists[@]}"; do lists[index]=$(narrow_list "${lists[index]}"); done
    # CI leaves the model out, but a change to the model affects it.
    if is_affected model && [[ ${lists[*]} != *model* ]]; then lists+=(model); fi
}
