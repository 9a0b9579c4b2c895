# What `.ci/released` and `.ci/api` share: the newest release, and Cargo on its sources. To be sourced.
# shellcheck shell=bash

# shellcheck source=.ci/checks.sh
. .ci/checks.sh

# shellcheck disable=SC2034 # for the scripts that source this
newest_release=0a34877d
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

# has_history COMMIT WHAT: whether this clone has the commit. If not, WHAT is listed as skipped.
has_history() {
    git cat-file -e "$1^{commit}" 2>/dev/null && return
    skip history "$2" "there is no commit $1 here; a whole clone has it: git fetch --unshallow"
    return 1
}

# unpack_release COMMIT FOLDER: the sources of a commit, with today's profiles, so that today's dependencies fit them.
unpack_release() {
    rm -rf "$2" && mkdir -p "$2"
    git archive "$1" | tar -x -C "$2"
    local tables='/^\[/ { is_profile = /^\[profile\./ }'
    { git show "$1:Cargo.toml" | awk "$tables !is_profile" && awk "$tables is_profile" Cargo.toml; } >"$2/Cargo.toml"
}

# cargo_apart PLACE ARGUMENTS: Cargo, with its results in PLACE and with the dependencies that `target` has compiled.
#
# Cargo would give the crates of two source trees the same files, and take one for the other. The path of a workspace
# wrapper is part of those names, so each PLACE has its own. What it builds runs for seconds, and is not optimised.
cargo_apart() {
    local place=$1 wrapper=$1/rustc-wrapper
    shift
    mkdir -p "$place"
    # Not sh, which may drop variables such as CARGO_BIN_EXE_released-server.
    printf '#!/usr/bin/env bash\nexec "$@" -C opt-level=0 -C debuginfo=0\n' >"$wrapper" && chmod +x "$wrapper"
    RUSTC_WORKSPACE_WRAPPER=$wrapper CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$place \
        CARGO_INCREMENTAL=0 cargo "$@"
}
