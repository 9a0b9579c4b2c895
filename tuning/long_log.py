#!/usr/bin/env -S python3 -B
"""A member is away for long: what the others notice and keep, and how they start again.

    cargo build --release -p margay -p loadgen
    sudo tuning/long_log.py --binaries target/release

Three nodes on loopback, each with one shard. The third is killed, and the others go on:

  groups     `--items` small commands, spread over a thousand groups: the index of the log has an item for each group in
             each batch. How many leaders changed meanwhile, and p99 of the writes at the beginning and at the end
  bytes      `--gib` of commands of 100 bytes in one group. Then another node is killed, and started with little memory:
             the size of its log, how long the start takes, and how much it needs

All bounded, all in a temporary directory. A limit of memory needs root.
"""

import json
import sys
import tempfile
import time
from pathlib import Path

from cluster import STEP_SECONDS_MAX, Cluster, MemoryLimit, keep, mib, parser_of, run_to_end
from harness import attempts

LOAD_SECONDS = 10
COMMAND_BYTES = 100


def terms(cluster):
    """Sum over all groups: each new leader adds one at least."""
    listed = run_to_end([cluster.margay, "group", "list", "-o", "json", "-e", cluster.endpoints, "--timeout", "30s"])
    return sum(group["term"] for group in json.loads(listed)["groups"])


def load(cluster, arguments, wanted):
    """Writes so many; gives how many a second, and p99 in milliseconds, of the first and of the last stretch."""
    seen, done = [], 0
    while done < wanted:
        times = ["--duration", f"{LOAD_SECONDS}s", "--warmup", "0s"]
        report = cluster.run_load([*arguments, *times])["operations"]["write"]
        if not report["count"]:
            sys.exit("nothing was answered")
        done += report["count"]
        seen.append({"per_s": round(report["count"] / LOAD_SECONDS), "p99_ms": report["latency_us"]["p99"] / 1e3})
        print(f"    {done:,} of {wanted:,}: {seen[-1]['per_s']:,} a second, p99 {seen[-1]['p99_ms']:.1f} ms",
              flush=True)
    return seen


def many_groups(options, directory):
    options.groups, options.size = 1000, 16
    cluster = Cluster(options, directory)
    try:
        # One command under way for each group: none shares its batch with another one of its group.
        arguments = ["--clients", "1000", "--in-flight", "1"]
        cluster.run_load([*arguments, "--duration", "5s"])
        cluster.nodes[2].stop()
        # Groups that it led go to the others.
        cluster.run_load([*arguments, "--duration", "5s"])
        before = terms(cluster)
        seen = load(cluster, arguments, options.items)
        row = {"kind": "groups", "first": seen[0], "last": seen[-1], "leaders_changed": terms(cluster) - before,
               "resident_mib": round(mib(cluster.nodes[0].process.resident_bytes()))}
        print(f"groups: p99 {row['first']['p99_ms']:.1f} ms at first, {row['last']['p99_ms']:.1f} at last; "
              f"{row['leaders_changed']} leaders changed; {row['resident_mib']:,} MiB of memory", flush=True)
        return row
    finally:
        cluster.end()


def many_bytes(options, directory):
    options.groups, options.size = 1, COMMAND_BYTES
    cluster = Cluster(options, directory)
    limit = None
    try:
        cluster.nodes[2].stop()
        node = cluster.nodes[0]
        load(cluster, ["--clients", "64", "--in-flight", "128"], int(options.gib * 2**30) // COMMAND_BYTES)
        node.stop()
        used = node.disk_bytes()
        limit = MemoryLimit(options.memory_mib << 20)
        node.group = limit
        begun = time.monotonic()
        node.start()
        for _ in attempts(lambda: f"the node is not back:\n{node.log.read_text()[-2000:]}", 0.1, STEP_SECONDS_MAX):
            node.process.demand_running(node.name)
            status = cluster.overview() or {"nodes": []}
            own = [seen for seen in status["nodes"] if seen["address"] == node.address]
            if own and own[0]["state"] == "ok" and own[0]["lag_entries"] == 0:
                break
        row = {"kind": "bytes", "gib": options.gib, "log_mib": round(mib(used)), "memory_limit_mib": options.memory_mib,
               "restart_s": time.monotonic() - begun, "peak_mib": round(node.process.peak_mib())}
        print(f"bytes: {row['log_mib']:,} MiB of log, back after {row['restart_s']:.1f} s, with at most "
              f"{row['peak_mib']:,} MiB of memory", flush=True)
        return row
    finally:
        cluster.end()
        if limit:
            limit.remove()


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--items", type=int, default=10_000_000)
    parser.add_argument("--gib", type=float, default=4)
    parser.add_argument("--memory-mib", type=int, default=2048, help="what the node may take that starts again")
    parser.add_argument("--only", choices=["groups", "bytes"])
    parser.set_defaults(set=(), period_ms=100)
    options = parser.parse_args()
    rows = []
    with tempfile.TemporaryDirectory(prefix="margay-long-log-") as directory:
        for kind, measure in {"groups": many_groups, "bytes": many_bytes}.items():
            if options.only in (None, kind):
                (Path(directory) / kind).mkdir()
                rows.append(measure(options, Path(directory) / kind))
    keep(options, rows)


if __name__ == "__main__":
    main()
