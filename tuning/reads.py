#!/usr/bin/env -S python3 -B
"""What reads cost at followers and by lease, compared with the leader.

    cargo build --release -p margay -p loadgen
    cargo build --release -p margay-client --example reads
    tuning/reads.py --binaries target/release

Three nodes on loopback with `leases on`, one group of `map`, and a value of 256 bytes. A round runs both sides of each
comparison, one after the other and each with a new client; the side that goes first alternates. Printed: the medians
over the rounds, and the median, least and greatest of the rounds' ratios. Ends with 1 if a median misses its target.

Processor time is what the scheduler has counted for all threads of the leader's process while the client runs. Nothing
is subtracted: it includes ticks, heartbeats and the opening and closing of sessions. What the same process takes when
idle is printed beside it.
"""

import json
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import NamedTuple

from cluster import Cluster, Node, keep, parser_of, run_to_end

IDLE_SECONDS = 2


class Comparison(NamedTuple):
    """Two measurements in microseconds, and the greatest ratio of the first to the second that meets the target."""

    what: str
    first: Callable[[], float]
    second: Callable[[], float]
    target: float | None


def processor_us(node: Node) -> float:
    """`stat` counts in hundredths of a second, which is more than a leader may take here."""
    threads = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e3


def margay(cluster: Cluster, *words: str) -> str:
    return str(run_to_end([cluster.margay, *words, "-e", cluster.endpoints]))


def leader(cluster: Cluster) -> Node:
    groups = json.loads(margay(cluster, "group", "list", "-o", "json"))["groups"]
    number = next(group["leader"] for group in groups if group["keyspace"] == "kv")
    # Nodes are numbered in the order of the list that formed the cluster.
    return cluster.nodes[number - 1]


def reads_us(cluster: Cluster, kind: str, place: str, count: int) -> float:
    program = Path(cluster.options.binaries) / "examples" / "reads"
    return int(run_to_end([program, kind, place, count], env={"MARGAY_ENDPOINTS": cluster.endpoints})) / 1e3


def leader_us(cluster: Cluster, place: str, count: int) -> float:
    """The leader's processor time for each of so many reads."""
    node = leader(cluster)
    before_us = processor_us(node)
    reads_us(cluster, "many", place, count)
    took_us = processor_us(node) - before_us
    if leader(cluster) is not node:
        sys.exit("the leader has changed during a measurement")
    return took_us / count


def comparisons(cluster: Cluster, options: Namespace) -> list[Comparison]:
    def latency(kind: str, place: str) -> Callable[[], float]:
        return lambda: reads_us(cluster, kind, place, options.samples)

    def processor(place: str) -> Callable[[], float]:
        return lambda: leader_us(cluster, place, options.reads)

    return [
        Comparison("sequential read after one's own write, at a follower / at the leader",
                   latency("own", "follower"), latency("own", "leader"), 2),
        Comparison("leader's processor time for a sequential read, at followers / at the leader",
                   processor("follower"), processor("leader"), 0.2),
        Comparison("read by lease / with a round",
                   latency("bounded", "leader"), latency("linearizable", "leader"), 0.7),
        Comparison("from a command's answer to its event, at a follower / at the leader",
                   latency("event", "follower"), latency("event", "leader"), None),
    ]


def experiment(cluster: Cluster, options: Namespace) -> bool:
    """Whether all targets are met."""
    margay(cluster, "keyspace", "create", "kv", "--machine", "map")
    margay(cluster, "config", "set", "leases", "on")
    margay(cluster, "health", "--wait")
    node = leader(cluster)
    before_us = processor_us(node)
    time.sleep(IDLE_SECONDS)
    print(f"the idle leader takes {(processor_us(node) - before_us) / IDLE_SECONDS / 1e6:.1%} of a core", flush=True)
    compared = comparisons(cluster, options)
    pairs: dict[str, list[list[float]]] = {it.what: [] for it in compared}
    for number in range(options.rounds):
        order = -1 if number % 2 else 1
        for it in compared:
            pairs[it.what].append([side() for side in (it.first, it.second)[::order]][::order])
    keep(options, pairs)
    is_met = True
    for it in compared:
        first_us, second_us = (median(side) for side in zip(*pairs[it.what]))
        line = f"{it.what}: {first_us:.2f} / {second_us:.2f} µs"
        if it.target is not None:
            ratios = [first / second for first, second in pairs[it.what]]
            is_met &= median(ratios) <= it.target
            line += f", ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}), target {it.target}"
        print(line)
    return is_met


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--samples", type=int, default=1_000, help="for each median of a latency")
    parser.add_argument("--reads", type=int, default=100_000, help="for each processor time")
    parser.set_defaults(set=(), size=256, groups=1, period_ms=100)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="margay-reads-") as directory:
        cluster = Cluster(options, Path(directory))
        try:
            sys.exit(0 if experiment(cluster, options) else 1)
        finally:
            cluster.end()


if __name__ == "__main__":
    main()
