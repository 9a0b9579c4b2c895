#!/usr/bin/env -S python3 -B
"""A keyspace that holds much: how fast it is filled, what that writes, who notices it, and how soon it is back.

    cargo build --release -p margay -p loadgen
    cargo build --release -p margay-client --example fill
    tuning/state.py --binaries target/release

Three nodes on loopback, each with one shard, and three more that stay empty. For each size of values:

  puts       a second into a `map` that holds little, and while `--mib` are put into another one
  written    bytes that a node wrote for each byte that was put, with the zeros that fill spare segments
  at rest    bytes that a node writes in three seconds when nobody asks for anything
  neighbour  p99 of `loadgen` on a keyspace of its own, beside all that and on the empty nodes in turns, once while a
             checkpoint is written (after the last put one may be under way) and once when none is
  flat out   throughput and p99 of that keyspace in a closed loop, against the empty nodes in turns
  restart    a node is killed and started again: seconds until `health` has nothing to say

All bounded, all in a temporary directory. The nodes need about four times `--mib` of disk each, and twice of memory.
"""

import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

from cluster import STEP_SECONDS_MAX, Cluster, keep, mib, parser_of, run_to_end
from harness import attempts, demand, output, verbs_of

FILL_SECONDS_MAX = 1800
# What a `map` takes that is called empty here.
LITTLE_MIB = 128
REST_SECONDS = 3
# p99 of one window is what the machine did in it as much as what the server did: there are many, in turns.
WINDOWS = 6
WINDOW_SECONDS = 3
FLAT_OUT_TURNS = 5
# A node that writes more than this is writing a checkpoint; the neighbour alone makes it write less than half.
CHECKPOINT_BYTES_PER_SECOND = 24 << 20
# What `map` counts for a key, beside its bytes and those of its value. `fill` has keys of 16 bytes.
ENTRY_OVERHEAD_BYTES = 160
KEY_BYTES = 16
# Puts under way: enough that the disk does not write blocks that are mostly empty.
UNDER_WAY_BYTES = 128 << 10
UNDER_WAY_MIN, UNDER_WAY_MAX = 8, 1024
# A checkpoint may be under way when the last put is done.
CALM_SECONDS_MAX = 120


def written_bytes(node):
    for line in Path(f"/proc/{node.process.pid}/io").read_text().splitlines():
        if line.startswith("write_bytes:"):
            return int(line.split()[1])
    sys.exit("the kernel does not count what a process writes")


def fill(cluster, keyspace, mebibytes, value_bytes):
    """Puts a second, the longest in milliseconds, and the bytes of keys and values that make up such a state."""
    put_bytes = value_bytes + KEY_BYTES
    mebibytes = mebibytes * put_bytes // (put_bytes + ENTRY_OVERHEAD_BYTES)
    under_way = min(max(UNDER_WAY_BYTES // value_bytes, UNDER_WAY_MIN), UNDER_WAY_MAX)
    command = [Path(cluster.options.binaries) / "examples" / "fill", keyspace, mebibytes, value_bytes, under_way]
    out = output(command, FILL_SECONDS_MAX, env={"MARGAY_ENDPOINTS": cluster.endpoints})
    said = re.search(r": (\d+) a second, .* the longest took ([\d.]+)(µs|ms|s)$", out.strip())
    demand(said, f"fill says {out}")
    unit = {"µs": 1e-3, "ms": 1, "s": 1e3}[said[3]]
    return int(said[1]), float(said[2]) * unit, mebibytes << 20


def neighbour(cluster):
    """p99 of writes to another keyspace, in milliseconds."""
    load = ["--clients", "8", "--in-flight", "4", "--rate", str(cluster.options.rate), "--warmup", "1s",
            "--duration", f"{WINDOW_SECONDS}s"]
    return cluster.run_load(load)["operations"]["write"]["latency_us"]["p99"] / 1e3


def neighbours(full, empty):
    """Medians of p99 beside much and beside nothing, looked at in turns: while a checkpoint is written, and at rest."""
    seen = {"checkpoint": [], "rest": []}
    for _ in range(WINDOWS):
        before = written_bytes(full.nodes[0])
        beside_much = neighbour(full)
        wrote = written_bytes(full.nodes[0]) - before
        when = "checkpoint" if wrote > CHECKPOINT_BYTES_PER_SECOND * WINDOW_SECONDS else "rest"
        seen[when].append((beside_much, neighbour(empty)))
    medians = {}
    for when, pairs in seen.items():
        if pairs:
            much, nothing = (statistics.median(side) for side in zip(*pairs))
            medians[when] = {"full": much, "empty": nothing, "windows": len(pairs)}
    return medians


def flat_out(full, empty):
    """Medians of the ratios between the two, each at its highest throughput."""
    load = ["--clients", "64", "--in-flight", "16", "--warmup", "1s", "--duration", "2s"]
    turns = [[cluster.run_load(load)["operations"]["write"] for cluster in (full, empty)]
             for _ in range(FLAT_OUT_TURNS)]
    return {"share": statistics.median(much["per_s"] / nothing["per_s"] for much, nothing in turns),
            "p99_times": statistics.median(much["latency_us"]["p99"] / nothing["latency_us"]["p99"]
                                           for much, nothing in turns)}


def create(cluster, keyspace):
    run_to_end([cluster.margay, "keyspace", "create", keyspace, "--machine", "map", "-e", cluster.endpoints])


def seconds_until_calm(node):
    """Until a second passes in which next to nothing is written."""
    begun = time.monotonic()
    while time.monotonic() - begun < CALM_SECONDS_MAX:
        before = written_bytes(node)
        time.sleep(1)
        if written_bytes(node) - before < 1 << 20:
            return time.monotonic() - begun
    return float("inf")


def restart(cluster, node):
    node.stop()
    begun = time.monotonic()
    node.start()
    for _ in attempts(lambda: f"{node.name} did not come back\n{seen.out}{seen.err}", 0.1, STEP_SECONDS_MAX):
        if (seen := verbs_of(cluster.margay, node.address, 1)("health")).is_done:
            return time.monotonic() - begun


def measure(options, value_bytes, directory):
    (directory / "empty").mkdir()
    cluster = Cluster(options, directory)
    empty = Cluster(options, directory / "empty")
    try:
        create(cluster, "little")
        create(cluster, "much")
        node, idle = cluster.nodes[0], empty.nodes[0]
        seconds_until_calm(node)
        little, _, _ = fill(cluster, "little", LITTLE_MIB, value_bytes)
        seconds_until_calm(node)
        # The empty nodes write what the neighbour asks for, and nothing else.
        logged = written_bytes(node) - written_bytes(idle)
        much, longest, put_bytes = fill(cluster, "much", options.mib, value_bytes)
        neighbour_p99 = neighbours(cluster, empty)
        seconds_until_calm(node)
        logged = written_bytes(node) - written_bytes(idle) - logged
        at_rest = written_bytes(node)
        time.sleep(REST_SECONDS)
        at_rest = written_bytes(node) - at_rest
        row = {
            "value_bytes": value_bytes, "mib": options.mib, "puts_per_s": {"little": little, "much": much},
            "longest_put_ms": longest, "written_for_each_byte": logged / put_bytes,
            "written_at_rest_bytes": at_rest, "neighbour_p99_ms": neighbour_p99,
            "resident_mib": round(mib(node.process.resident_bytes())), "flat_out": flat_out(cluster, empty),
            "restart_s": restart(cluster, node),
        }
        print(f"{value_bytes:,} bytes: {much:,} puts/s, {much / little:.2f} of those into little; longest "
              f"{longest:.0f} ms; {row['written_for_each_byte']:.2f} bytes written for each, {at_rest:,} at rest; "
              f"{row['resident_mib']:,} MiB of memory; back after {row['restart_s']:.1f} s")
        for when, p99 in neighbour_p99.items():
            print(f"    neighbour, {when}: p99 {p99['full']:.2f} ms, {p99['full'] / p99['empty']:.2f} of that on empty "
                  f"nodes ({p99['windows']} windows)", flush=True)
        print(f"    flat out: {row['flat_out']['share']:.2f} of the throughput on empty nodes, and "
              f"{row['flat_out']['p99_times']:.2f} times their p99", flush=True)
        return row
    finally:
        cluster.end()
        empty.end()


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--mib", type=int, default=1536, help="size of the state, as `map` counts it")
    parser.add_argument("--values", type=int, nargs="+", default=[100, 1 << 10, 1_000_000], help="bytes of a value")
    parser.add_argument("--rate", type=int, default=2_000, help="writes a second of the neighbour")
    parser.set_defaults(set=(), size=256, groups=1, period_ms=100)
    options = parser.parse_args()
    rows = []
    for size in options.values:
        with tempfile.TemporaryDirectory(prefix="margay-state-") as directory:
            rows.append(measure(options, size, Path(directory)))
    keep(options, rows)


if __name__ == "__main__":
    main()
