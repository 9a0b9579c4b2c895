#!/usr/bin/env -S python3 -B
"""What events cost, and what others notice when many timers fire or many sessions end at once.

    cargo build --release -p margay -p loadgen
    cargo build --release -p margay-client --example crowd
    tuning/events.py --binaries target/release

Three nodes on loopback. First, others write in an open loop at half of their maximum, while `--count` waiters of a
`lock` on the same shard give up at one moment, and then as many sessions expire. Printed: the p99 of the others over
each of these times, and when nothing happens. Each round measures the maximum again, because a shared machine drifts.
Then puts into a `map` with and without an event for each run in turns.
"""

import json
import math
import sys
import tempfile
from pathlib import Path
from statistics import median

from cluster import Cluster, ended, keep, parser_of, run_to_end

SHAPE = ["--clients", "64", "--in-flight", "16"]
# A disk may allow for some seconds what it does not for a whole burst, so the maximum is taken over as long.
MAXIMUM_SECONDS = 20
# `crowd` lets its timers fire, and its sessions expire, so long after it has asked for them.
DUE_SECONDS = 10
# The others are measured for about as long as a burst lasts. A longer time would hide it among calm seconds.
TIMERS_SECONDS = 6
SESSIONS_SECONDS = 4


def create(cluster, machine):
    """The group of a new keyspace."""
    run_to_end([cluster.margay, "keyspace", "create", machine, "--machine", machine, "-e", cluster.endpoints])
    groups = json.loads(cluster.ask("group", "list")[1])["groups"]
    return next(group["group"] for group in groups if group["keyspace"] == machine)


def crowd(cluster, *arguments):
    program = Path(cluster.options.binaries) / "examples" / "crowd"
    return int(run_to_end([program, *arguments], env={"MARGAY_ENDPOINTS": cluster.endpoints}))


def others(cluster, rate, after_seconds, seconds):
    """Starts the load of the others, which is measured from so many seconds on."""
    times = ["--warmup", f"{after_seconds * 1000:.0f}ms", "--duration", f"{seconds}s"]
    return cluster.start_load([*SHAPE, "--rate", str(rate), *times])


def p99_ms(load):
    writes = ended(load, "the load")["operations"]["write"]
    if writes["errors"] or writes["unanswered"]:
        sys.exit(f"some commands of the others are missing from their latencies: {writes}")
    return round(writes["latency_us"]["p99"] / 1e3, 1)


def burst(cluster, locks, count):
    most = cluster.run_load([*SHAPE, "--duration", f"{MAXIMUM_SECONDS}s"])["operations"]["write"]["per_s"]
    rate = int(most / 2)
    row = {"rate": rate, "calm_ms": p99_ms(others(cluster, rate, 1, 3))}
    load = others(cluster, rate, DUE_SECONDS, TIMERS_SECONDS)
    row["timers_s"] = crowd(cluster, "timers", locks, count) / 1e3
    row["timers_ms"] = p99_ms(load)
    crowd(cluster, "sessions", locks, count)
    # Their last keep-alives came a little before the client ended.
    row["sessions_ms"] = p99_ms(others(cluster, rate, DUE_SECONDS - 1, SESSIONS_SECONDS))
    row["sessions_left"] = sum(node["sessions"] for node in cluster.overview()["nodes"])
    if row["sessions_left"] > count / 2:
        # Most did not expire while the others were measured, so this burst counts as a miss.
        row["sessions_ms"] = math.inf
    print(row, flush=True)
    return row


def experiment(options, cluster):
    keys, locks = create(cluster, "map"), create(cluster, "lock")
    cluster.run_load([*SHAPE, "--warmup", "8s", "--duration", "1s"])
    # The latencies come first, because a shared disk may slow down after minutes of full load.
    bursts = [burst(cluster, locks, options.count) for _ in range(options.bursts)]
    row = {"count": options.count} | {name: median(each[name] for each in bursts) for name in bursts[0]}
    print(f"p99 of {row['rate']:,} commands a second: {row['calm_ms']} ms, {row['timers_ms']} ms while timers fire, "
          f"{row['sessions_ms']} ms while the sessions expire")
    turns = [(crowd(cluster, "puts", keys, 1), crowd(cluster, "events", keys, 1)) for _ in range(options.rounds)]
    row["share"] = median(events / puts for puts, events in turns)
    print(f"puts a second without and with an event: {turns}, share {row['share']:.2f}")
    return row


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--count", type=int, default=100_000)
    parser.add_argument("--bursts", type=int, default=3, help="of timers and of sessions; the medians count")
    parser.add_argument("--rounds", type=int, default=21, help="of puts; one can be off by a fifth on a shared machine")
    parser.set_defaults(set=(), size=256, groups=1, period_ms=100)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="margay-events-") as directory:
        cluster = Cluster(options, Path(directory))
        try:
            keep(options, experiment(options, cluster))
        finally:
            cluster.end()


if __name__ == "__main__":
    main()
