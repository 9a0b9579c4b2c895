#!/bin/bash
# etcd's own benchmark tool, briefly. TOTAL sets the number of requests.
. "$(dirname "$0")/lib.sh"
run() { "$TOOLS/judge" benchmark --endpoints "$ADDRESS" --conns 4 --clients 32 "$@" >"$WORK/run.log" 2>&1
    echo "$1: $(grep -m1 Requests/sec "$WORK/run.log")"; grep -q Requests/sec "$WORK/run.log" && ! grep -q 'Error distribution' "$WORK/run.log"; }
n=${TOTAL:-2000}
run put --total "$n" --key-size 8 --val-size 256 --sequential-keys --key-space-size "$n"
run range a z --total "$n" --consistency l
run txn-put --total "$n" --txn-ops 4 --key-space-size 1000
run lease-keepalive --total "$n"
run watch-latency --put-total 100 --put-rate 200
