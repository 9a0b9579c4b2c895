#!/usr/bin/env -S python3 -B
"""Nodes that are far apart serve a load, and should keep their leaders.

    cargo build --release -p margay -p loadgen
    tuning/far_apart.py --binaries target/release

Three nodes run on loopback, each behind a proxy that delays all bytes by `--delay-ms` in each direction. So a round
trip takes twice that, also for clients. The proxies lose nothing. `loadgen run --check` runs for `--minutes`.

Printed: the throughput, the latencies, and how many terms have begun under the load. It fails if any has, or if a
command was lost or applied twice.
"""

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from cluster import STEP_SECONDS_MAX, Node, keep, parser_of, run_to_end
from harness import bootstrap, delayed, verbs_of

# Longer than a leader stays away from its group's home, so that no planned hand-over is counted.
SETTLING_SECONDS = 40


def experiment(options: argparse.Namespace, endpoints: str) -> dict[str, Any]:
    verb = verbs_of(options.binaries / "margay", endpoints, 60)

    def ask(*words: str) -> Any:
        return json.loads(verb(*words, "-o", "json").must())

    def terms() -> int:
        return sum(int(group["term"]) for group in ask("group", "list")["groups"])

    bootstrap(verb, "far", endpoints)
    ask("keyspace", "create", "bench", "--machine", "bench", "--groups", str(options.groups))
    time.sleep(SETTLING_SECONDS)
    before, seconds = terms(), round(options.minutes * 60)
    load = [options.binaries / "loadgen", "run", "-e", endpoints, "-o", "json", "--keyspace", "bench", "--check",
            "--groups", options.groups, "--clients", 64, "--in-flight", 16, "--duration", f"{seconds}s"]
    report = json.loads(run_to_end(load, timeout=seconds + STEP_SECONDS_MAX))
    return {"minutes": options.minutes, "delay_ms": options.delay_ms, "elections": terms() - before,
            "timing": ask("status")["timing"], "write": report["operations"]["write"], "check": report["check"]}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--delay-ms", type=float, default=100, help="in each direction")
    parser.add_argument("--profile", default="wan", help="of the nodes")
    parser.add_argument("--groups", type=int, default=8)
    options = parser.parse_args()
    options.binaries = Path(options.binaries)
    with tempfile.TemporaryDirectory(prefix="margay-far-apart-") as directory:
        nodes = [Node(options.binaries / "margay", Path(directory), name, None) for name in ("n1", "n2", "n3")]
        try:
            for node in nodes:
                node.profile = options.profile
                node.start()
            row = experiment(options, ",".join(delayed(node.address, options.delay_ms / 1000) for node in nodes))
        finally:
            for node in nodes:
                node.stop()
    keep(options, row)
    write = row["write"]
    print(f"{options.minutes:g} minutes with {options.delay_ms:g} ms each way and an election timeout of "
          f"{row['timing'][0]['election_timeout_ms']} ms: {write['per_s']:,.0f} commands a second, "
          f"p50 {write['latency_us']['p50'] / 1000:.0f} ms, p99 {write['latency_us']['p99'] / 1000:.0f} ms, "
          f"{row['elections']} elections")
    if not row["check"]["applied_exactly_once"]:
        sys.exit("a command was lost or applied twice")
    if row["elections"]:
        sys.exit("a group has changed its term")


if __name__ == "__main__":
    main()
