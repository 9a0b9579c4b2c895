# The bookkeeping of `.ci/slow`: which step had which result on which commit. To be sourced, with `set -euo pipefail`.
# shellcheck shell=bash

kept=$PWD/target/slow
# A line for each start and each end of a step: NAME RESULT COMMIT SECONDS. The last line of a step counts.
record=$kept/record
names=()
declare -A commands

# add_step NAME COMMAND...
add_step() {
    names+=("$1")
    commands[$1]=$(printf '%q ' "${@:2}")
}

this_commit() { git rev-parse --short=8 HEAD; }
is_clean() { [ -z "$(git status --porcelain)" ]; }
last_line() { sed -n "/^$1 /p" "$record" | tail -n 1; }
has_passed() { is_clean && [[ $(last_line "$1") = "$1 passed $(this_commit) "* ]]; }

# Never call this as a condition: that would turn off `set -e` inside the step.
run_step() {
    local name=$1 commit result=passed began=$SECONDS
    commit=$(this_commit)
    is_clean || result=dirty
    printf '\n== %s\n' "$name"
    # This line stays the last one if the run is killed.
    echo "$name unfinished $commit -" >>"$record"
    export MARGAY_SKIPPED=$kept/$name.skipped
    : >"$MARGAY_SKIPPED"

    # With a process group of its own, so that a signal can reach all of it. `tee` stays while the step cleans up.
    set -m
    (
        trap : INT TERM HUP
        (eval "${commands[$name]}") 2>&1 | (trap '' INT TERM HUP && exec tee "$kept/$name.log")
    ) </dev/null &
    running=$!
    set +m

    if ! wait "$running"; then
        result=FAILED
    elif [ -s "$MARGAY_SKIPPED" ]; then
        result=skipped
        .ci/skipped "$MARGAY_SKIPPED" || result=FAILED
    elif ! is_clean || [ "$commit" != "$(this_commit)" ]; then
        result=dirty
    fi
    running=
    echo "$name $result $commit $((SECONDS - began))" >>"$record"
}

interrupt() {
    if [ -n "${running-}" ]; then kill "-$1" -- "-$running" && wait "$running" || true; fi
    exit 130
}

print_table() {
    local name result commit seconds passed
    row() { printf '%-22s %-10s %-9s %7s  %s\n' "$@"; }
    printf '\n== this is %s%s; the logs are in target/slow\n' "$(this_commit)" "$(is_clean || echo ' with changes')"
    row STEP RESULT COMMIT SECONDS 'LAST PASSED ON'
    for name in "${names[@]}"; do
        read -r _ result commit seconds <<<"$(last_line "$name")"
        read -r _ _ passed _ <<<"$(last_line "$name passed")"
        if [ "$result" = passed ] && ! has_passed "$name"; then result=outdated; fi
        row "$name" "${result:--}" "${commit:--}" "${seconds:--}" "${passed:--}"
    done
}

# run_steps ARGUMENTS: those of `.ci/slow`.
run_steps() {
    local word name chosen=() count again=
    mkdir -p "$kept" && touch "$record"
    for word in "$@"; do
        case $word in
        --table) print_table && exit ;;
        --again) again=yes && continue ;;
        esac
        count=${#chosen[@]}
        for name in "${names[@]}"; do
            if [[ $name = "$word" || $name = "$word"-* ]]; then chosen+=("$name"); fi
        done
        if [ "$count" = "${#chosen[@]}" ]; then
            echo "usage: $0 [--table] [--again] [STEP...], where '$word' is none of: ${names[*]}" >&2
            exit 2
        fi
    done
    [ "${#chosen[@]}" -gt 0 ] || chosen=("${names[@]}")

    trap print_table EXIT
    trap 'interrupt INT' INT
    trap 'interrupt TERM' TERM HUP
    for name in "${chosen[@]}"; do
        if [ -n "$again" ] || ! has_passed "$name"; then run_step "$name"; fi
    done
    for name in "${chosen[@]}"; do has_passed "$name" || exit 1; done
}
