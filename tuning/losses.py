#!/usr/bin/env -S python3 -B
"""Nodes are killed and wiped for a long time, under a load that checks every answer.

    cargo build --release -p margay -p loadgen
    tuning/losses.py --binaries target/release

Three nodes on loopback serve `loadgen run --check` for `--minutes`. One of them is killed every 20 seconds, and starts
again. Every 3 minutes the killed one loses its data, too, and `node replace` puts a blank node in its place.

Printed: each replacement, then memory and disk of the largest node in each quarter of the time. It fails if a command
was lost or applied twice, a node ended by itself, or the replicas differ in the end.
"""

import random
import sys
import tempfile
import time
from pathlib import Path

from cluster import Cluster, by_quarters, ended, keep, mib, parser_of

KILL_SECONDS = 20
KILLS_FOR_A_WIPE = 9
DOWN_SECONDS_MAX = 5


def lose(cluster, victim, is_wiped, draw):
    """Kills a node and brings it back; the seconds that its replacement took, if it was wiped."""
    victim.stop()
    time.sleep(draw.uniform(0, DOWN_SECONDS_MAX))
    if is_wiped:
        victim.wipe()
    victim.start()
    return cluster.replace(victim, KILL_SECONDS * KILLS_FOR_A_WIPE) if is_wiped else None


def experiment(options, cluster):
    seconds, draw = round(options.minutes * 60), random.Random(options.seed)
    rate = ["--rate", str(options.rate)] if options.rate else []
    load = cluster.start_load(["--clients", "64", "--in-flight", "16", *rate, "--duration", f"{seconds}s", "--check"])
    begun, kills, replacements, resident, disk = time.monotonic(), 0, [], [], []
    try:
        while load.poll() is None and time.monotonic() - begun < seconds - KILL_SECONDS / 2:
            time.sleep(1)
            for node in cluster.nodes:
                node.process.demand_running(node.name)
            resident.append(max(mib(node.process.resident_bytes()) for node in cluster.nodes))
            disk.append(max(mib(node.disk_bytes()) for node in cluster.nodes))
            if time.monotonic() - begun < (kills + 1) * KILL_SECONDS:
                continue
            kills += 1
            victim = draw.choice(cluster.nodes)
            if took := lose(cluster, victim, kills % KILLS_FOR_A_WIPE == 0, draw):
                replacements.append(took)
                print(f"{time.monotonic() - begun:5.0f} s  {victim.name} was wiped, and is whole after {took:.1f} s",
                      flush=True)
        report = ended(load, "the load")
    finally:
        load.kill()
    if not report["check"]["applied_exactly_once"]:
        sys.exit("a command was lost or applied twice")
    row = {"minutes": options.minutes, "kills": kills, "replacements_s": replacements,
           "per_s": report["operations"]["write"]["per_s"], "check": report["check"],
           "resident_mib": by_quarters(resident), "disk_mib": by_quarters(disk)}
    print(f"{kills} kills, {len(replacements)} of them with the data, at {row['per_s']:,.0f} commands a second: "
          "each was applied exactly once")
    for name, quarters in (("memory", row["resident_mib"]), ("disk", row["disk_mib"])):
        print(f"{name:7} at most " + ", ".join(f"{number:,.0f}" for number in quarters) + " MiB in the four quarters")
    return row


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--minutes", type=float, default=30)
    parser.add_argument("--rate", type=int, help="commands a second [default: as many as possible]")
    parser.add_argument("--seed", type=int, default=1, help="decides who is killed, and for how long")
    parser.set_defaults(set=(), size=256, groups=8, period_ms=100)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="margay-losses-") as directory:
        cluster = Cluster(options, Path(directory))
        try:
            keep(options, experiment(options, cluster))
        finally:
            cluster.end()


if __name__ == "__main__":
    main()
