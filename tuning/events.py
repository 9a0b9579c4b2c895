#!/usr/bin/env python3
"""What events cost, and what others notice when many timers fire or many sessions end at once.

    cargo build --release -p margay -p loadgen
    cargo build --release -p margay-client --example crowd
    tuning/events.py --binaries target/release

Three nodes on loopback. First, puts into a `map` with and without an event for each run in turns. Then others write in
an open loop at half of their maximum, while `--count` waiters of a `lock` on the same shard give up at one moment, and
then as many sessions expire. Printed: the p99 of the others in each second of these times, and when nothing happens.
"""

import json
import tempfile
import time
from pathlib import Path
from statistics import median

from cluster import Cluster, ended, keep, p99_us_by_second, parser_of, run_to_end, started_at

SHAPE = ["--clients", "64", "--in-flight", "16"]
ROUNDS = 7
CALM_SECONDS = 8
LOAD_SECONDS = 50


def create(cluster, machine):
    """The group of a new keyspace."""
    run_to_end([cluster.margay, "keyspace", "create", machine, "--machine", machine, "-e", cluster.endpoints])
    groups = json.loads(cluster.ask("group", "list")[1])["groups"]
    return next(group["group"] for group in groups if group["keyspace"] == machine)


def crowd(cluster, *arguments):
    program = Path(cluster.options.binaries) / "examples" / "crowd"
    return int(run_to_end([program, *arguments], env={"MARGAY_ENDPOINTS": cluster.endpoints}))


def expiry(cluster, count):
    """When the sessions began to end, and when nearly all had."""
    begun = time.time()
    for _ in range(LOAD_SECONDS * 2):
        left = sum(node["sessions"] for node in cluster.overview()["nodes"])
        if left >= count:
            begun = time.time()
        elif left < count / 10:
            break
        time.sleep(0.5)
    return begun, time.time()


def experiment(options, cluster):
    keys, locks = create(cluster, "map"), create(cluster, "lock")
    most = cluster.run_load([*SHAPE, "--warmup", "12s", "--duration", "4s"])["operations"]["write"]["per_s"]
    turns = [(crowd(cluster, "puts", keys, 2), crowd(cluster, "events", keys, 2)) for _ in range(ROUNDS)]
    row = {"count": options.count, "share": median(events / puts for puts, events in turns), "rate": int(most / 2)}
    print(f"puts a second without and with an event: {turns}, share {row['share']:.2f}", flush=True)
    report = cluster.directory / "report"
    load = cluster.start_load([*SHAPE, "--rate", str(row["rate"]), "--duration", f"{LOAD_SECONDS}s", "--out", str(report)])
    time.sleep(CALM_SECONDS + 3)
    times = {"calm": (time.time() - CALM_SECONDS, time.time() - 1)}
    row["timers_s"] = crowd(cluster, "timers", locks, options.count) / 1e3
    times["timers"] = time.time() - row["timers_s"], time.time()
    times["sessions"] = expiry(cluster, crowd(cluster, "sessions", locks, options.count))
    p99s, start = p99_us_by_second(ended(load, "the load")), started_at(report)
    row["p99_ms"] = {name: [round(p99 / 1e3, 1) for p99 in p99s[max(0, int(first - start)):int(last - start) + 1]]
                     for name, (first, last) in times.items()}
    print(f"all timers have fired after {row['timers_s']:.2f} s; p99 of {row['rate']:,} commands a second, in ms: "
          f"{row['p99_ms']}")
    return row


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--count", type=int, default=100_000)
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
