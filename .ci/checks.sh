# What the scripts of this folder share, so that no check passes without having run. To be sourced.
# shellcheck shell=bash

# skip NEED WHAT WHY: says that a check cannot run on this host. NEED is one word for what is lacking; `could_meet` in
# `.ci/skipped` must know it.
skip() {
    echo "SKIPPED $2: $3" >&2
    if [ -n "${MARGAY_SKIPPED-}" ]; then printf '%s\t%s\t%s\n' "$1" "$2" "$3" >>"$MARGAY_SKIPPED"; fi
}

# some_tests ARGUMENTS: `cargo test ARGUMENTS`, which also fails if no test ran. Give it one name to look for: of
# several, one could match nothing unseen.
some_tests() {
    local output status=0
    output=$(mktemp)
    (set -o pipefail && cargo test "$@" | tee "$output") || status=$?
    if [ "$status" = 0 ] && ! grep -q '^test result: .* [1-9][0-9]* passed' "$output"; then
        echo "no test ran: cargo test $*" >&2
        status=1
    fi
    rm "$output"
    return "$status"
}

# step NAME: ends the step before this one, and starts the next.
step_names=() step_starts=()
step() {
    printf '\n== %s (at %d s)\n' "$1" "$SECONDS"
    step_names+=("$1") step_starts+=("$SECONDS")
}

# Prints how long each step took.
step_times() {
    local place
    printf '\n== times\n'
    for place in "${!step_names[@]}"; do
        printf '%6d s  %s\n' $((${step_starts[place + 1]-$SECONDS} - step_starts[place])) "${step_names[place]}"
    done
    printf '%6d s  in all\n' "$SECONDS"
}
