# shellcheck shell=bash
# Sourced by each recipe. $1 is the endpoint, 127.0.0.1:PORT or http://127.0.0.1:PORT.
# TOOLS: where ../install has put the programs. PORT: the first of ten free ports for the judge itself.
set -euo pipefail
TOOLS=${TOOLS:-${TMPDIR:-/tmp}/margay-judges}
PORT=${PORT:-23600}
ADDRESS=${1:?usage: $0 127.0.0.1:PORT}; ADDRESS=${ADDRESS#http://}
[[ $ADDRESS =~ ^127\.[0-9.]+:[0-9]+$ ]] || { echo "the endpoint must be on loopback" >&2; exit 2; }
URL=http://$ADDRESS
WORK=$(mktemp -d "${SCRATCH:-/tmp}/judge.XXXXXX")
STARTED=()
finish() {
    local code=$? pid
    for pid in "${STARTED[@]}"; do kill "$pid" 2>/dev/null || true; done
    for pid in "${STARTED[@]}"; do wait "$pid" 2>/dev/null || true; done
    if [ $code = 0 ]; then echo "PASS $(basename "$0")"; else tail -n 15 "$WORK"/*.log 2>/dev/null || true; echo "FAIL $(basename "$0")"; fi
    rm -rf "$WORK"
    exit $code
}
trap finish EXIT
start() { local name=$1; shift; "$@" >"$WORK/$name.log" 2>&1 & STARTED+=($!); }
within() { local end=$((SECONDS + $1)); shift; until "$@" >/dev/null 2>&1; do [ $SECONDS -lt $end ] || { echo "never: $*" >&2; return 1; }; sleep 0.3; done; }
same() { [ "$1" = "$2" ] || { echo "got '$1', wanted '$2'" >&2; return 1; }; }
CTL=("$TOOLS/judge" etcdctl); [ -z "${ETCDCTL:-}" ] || CTL=("$ETCDCTL"); CTL+=(--endpoints "$URL")
ctl() { "${CTL[@]}" "$@"; }
