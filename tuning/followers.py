#!/usr/bin/env -S python3 -B
"""A follower that is slow, stopped, or away: what the others notice of it.

    cargo build --release -p margay -p loadgen
    sudo tuning/followers.py --binaries target/release

Three nodes on loopback take an open loop at a fixed rate. One follower of the driven group is then

  slow      held to a small part of a core by a control group of its own
  stopped   stopped by SIGSTOP, and let go on
  away      killed, and started again

for some time, as often as `--times` says. A row is printed for each: p99 of the writes before, meanwhile, while it
catches up, and afterwards, each the median over the seconds of that time; the memory of the leader; how long the
follower took to have everything, and how much that was. All bounded, all in a temporary directory. A control group
needs root.
"""

import signal
import sys
import tempfile
import threading
import time
from pathlib import Path

from cluster import Cluster, Group, ended, keep, mib, p99_us_by_second, parser_of, started_at

CALM_SECONDS = 12
# Finding the follower takes a part of this.
MARGIN_SECONDS = 8
# Between one time and the next.
PAUSE_SECONDS = 8


def node_now(cluster, at):
    """What the nodes say of one of them."""
    seen = cluster.overview() or {"nodes": []}
    address = cluster.nodes[at].address
    return next((node for node in seen["nodes"] if node["address"] == address), None)


def median(numbers):
    numbers = sorted(numbers)
    return numbers[len(numbers) // 2] if numbers else float("nan")


class Fault:
    """What is done to the follower, and undone."""

    def __init__(self, kind, node, quota):
        self.kind, self.node, self.quota, self.group = kind, node, quota, None

    def begin(self):
        if self.kind == "slow":
            self.group = self.group or Group(self.quota, 200)
            self.group.set_quota(self.quota, 200)
            (self.group.path / "cgroup.procs").write_text(str(self.node.process.pid))
        elif self.kind == "stopped":
            self.node.process.send_signal(signal.SIGSTOP)
        else:
            self.node.stop()

    def remove(self):
        if self.group:
            self.group.remove()

    def end(self):
        if self.kind == "slow":
            self.group.set_quota(16, 200)
        elif self.kind == "stopped":
            self.node.process.send_signal(signal.SIGCONT)
        else:
            self.node.start()


class Memory(threading.Thread):
    """Resident memory of one node, each second."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.mib, self.is_over = node, [], threading.Event()

    def run(self):
        while not self.is_over.wait(1):
            self.mib.append(round(mib(self.node.process.resident_bytes())))

    def end(self):
        self.is_over.set()
        self.join()
        return self.mib


class Round:
    """One follower is disturbed, and left alone until it has caught up. Times are those of the clock."""

    def __init__(self, cluster, follower, fault, seconds, load):
        node = cluster.nodes[follower]
        used = node.process.cpu_seconds()
        self.begun = time.time()
        fault.begin()
        time.sleep(seconds)
        self.core = (node.process.cpu_seconds() - used) / seconds if node.process else 0
        is_served = fault.kind == "slow"
        self.lag = lag_of(cluster, follower) if is_served else int(cluster.options.rate * seconds)
        self.over = time.time()
        fault.end()
        self.has_caught_up = wait_until_caught_up(cluster, follower, load)
        self.caught = time.time()

    def took_s(self):
        return self.caught - self.over if self.has_caught_up else float("inf")


def measure(options, kind, seconds, directory):
    directory.mkdir()
    cluster = Cluster(options, directory)
    fault = None
    try:
        out = directory / "load"
        total = CALM_SECONDS + MARGIN_SECONDS + options.times * (seconds + options.catch_up_seconds + PAUSE_SECONDS)
        load = cluster.start_load(["--clients", str(options.clients), "--in-flight", str(options.in_flight), "--rate",
                                   str(options.rate), "--patience", "2s", "--warmup", "2s", "--duration", f"{total}s",
                                   "--check", "--out", str(out)])
        time.sleep(CALM_SECONDS)
        if load.poll() is not None:
            sys.exit(f"the load ended: {load.communicate()}")
        leader, follower = find(cluster)
        memory = Memory(cluster.nodes[leader])
        memory.start()
        leader_before = cluster.nodes[leader].process.resident_bytes()
        used = cluster.nodes[follower].process.cpu_seconds()
        time.sleep(3)
        core_before = (cluster.nodes[follower].process.cpu_seconds() - used) / 3
        fault, rounds = Fault(kind, cluster.nodes[follower], options.slow_quota), []
        while len(rounds) < options.times:
            rounds.append(Round(cluster, follower, fault, seconds, load))
            if len(rounds) < options.times:
                time.sleep(PAUSE_SECONDS)
        report = ended(load, "the load")
        leader_mib = memory.end()
        start = started_at(out)
        ends = start + len(report["per_second"])
        seconds_of = [(start + at, p99 / 1e3) for at, p99 in enumerate(p99_us_by_second(report))]

        def p99s(since, until):
            whole = [p99 for at, p99 in seconds_of if at >= since and at + 1 <= until]
            return whole or [p99 for at, p99 in seconds_of if at + 1 > since and at < until] or [float("nan")]

        begins = [it.begun for it in rounds[1:]] + [ends]
        times = {
            "before": p99s(start, rounds[0].begun),
            "meanwhile": [p99 for it in rounds for p99 in p99s(it.begun + 1, it.over)],
            "catching": [p99 for it in rounds for p99 in p99s(it.over, it.caught)],
            "after": [p99 for it, next_begun in zip(rounds, begins) for p99 in p99s(it.caught + 1, next_begun)],
        }
        row = {
            "kind": kind, "seconds": seconds, "rate_per_s": options.rate, "lag_entries": rounds[0].lag,
            "p99_ms": {name: median(values) for name, values in times.items()},
            "p99_ms_worst": {name: max(values) for name, values in times.items()},
            "p99_ms_by_second": [round(p99, 2) for _, p99 in seconds_of],
            "follower_core": {"before": core_before, "meanwhile": median([it.core for it in rounds])},
            "rounds_s": [[at - start for at in (it.begun, it.over, it.caught)] for it in rounds],
            "leader_mib_before": round(mib(leader_before)), "leader_mib_by_second": leader_mib,
            "caught_up_s": median([it.took_s() for it in rounds]),
            "done": report["operations"]["write"]["count"], "errors": report["operations"]["write"]["errors"],
            "unsent": report["generator"]["unsent_count"], "checked": report["check"]["applied_exactly_once"],
            "agree": report["check"]["replicas_agree"],
        }
        p99, worst, core = row["p99_ms"], row["p99_ms_worst"], row["follower_core"]
        print(f"{kind:<8} {seconds:>4} s at {options.rate:,}/s, {row['lag_entries']:,} entries behind, caught up in "
              f"{row['caught_up_s']:.1f} s; {row['unsent']} not sent, each applied once: {row['checked']}, replicas "
              f"agree: {row['agree']}; the follower used {core['before']:.3f} of a core before, "
              f"{core['meanwhile']:.3f} meanwhile")
        for name, values in times.items():
            print(f"         p99 {p99[name]:8.2f} ms, worst second {worst[name]:8.2f}   {name}, {len(values)} seconds")
        print(f"         leader {row['leader_mib_before']} MiB, then at most {max(leader_mib)}, at the end "
              f"{leader_mib[-1]}; catching up / before = {p99['catching'] / p99['before']:.2f}, meanwhile / before = "
              f"{p99['meanwhile'] / p99['before']:.2f}", flush=True)
        return row
    finally:
        cluster.end()
        if fault:
            fault.remove()


def find(cluster):
    """The node that leads what is driven works the most; a follower that leads nothing."""
    used = [node.process.cpu_seconds() for node in cluster.nodes]
    time.sleep(2)
    used = [node.process.cpu_seconds() - before for node, before in zip(cluster.nodes, used)]
    leads = [node_now(cluster, at)["leads"] for at in range(len(cluster.nodes))]
    leader = max((at for at, count in enumerate(leads) if count > 0), key=lambda at: used[at])
    return leader, leads.index(0)


def lag_of(cluster, follower):
    node = node_now(cluster, follower)
    return node["lag_entries"] if node else 0


def wait_until_caught_up(cluster, follower, load):
    """Within a fifth of a second of the others, while the load goes on."""
    while load.poll() is None:
        node = node_now(cluster, follower)
        if node and node["state"] == "ok" and node["lag_entries"] < cluster.options.rate / 5:
            return True
        time.sleep(0.2)
    return False


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--rate", type=int, default=10_000)
    parser.add_argument("--clients", type=int, default=64)
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--size", type=int, default=256)
    parser.add_argument("--groups", type=int, default=1)
    parser.add_argument("--slow-quota", type=float, default=0.005, help="of a core, for the slow follower")
    parser.add_argument("--slow-seconds", type=int, default=30)
    parser.add_argument("--stopped-seconds", type=int, default=30)
    parser.add_argument("--away-seconds", type=int, default=120)
    parser.add_argument("--catch-up-seconds", type=int, default=17, help="that the load allows for each time")
    parser.add_argument("--times", type=int, default=1, help="how often each is done")
    parser.add_argument("--only", choices=["slow", "stopped", "away"])
    parser.add_argument("--set", action="append", help="setting of the nodes, key=value")
    options = parser.parse_args()
    kinds = {"slow": options.slow_seconds, "stopped": options.stopped_seconds, "away": options.away_seconds}
    rows = []
    with tempfile.TemporaryDirectory(prefix="margay-followers-") as directory:
        for kind, seconds in kinds.items():
            if options.only in (None, kind):
                rows.append(measure(options, kind, seconds, Path(directory) / kind))
    keep(options, rows)


if __name__ == "__main__":
    main()
