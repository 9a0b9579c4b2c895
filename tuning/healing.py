#!/usr/bin/env -S python3 -B
"""A node whose disk was wiped gets everything back: how long that takes, and what the others notice.

    cargo build --release -p margay -p loadgen
    cargo build --release -p margay-client --example fill
    sudo tuning/healing.py --binaries target/release --faults

Three nodes on loopback hold a `map` of `--mib`. Others write to a keyspace of their own, in an open loop at half of
what they reach in a closed one. Then the data of a follower are removed, and `node replace` puts a blank node in its
place. With `--faults` the way back is hard, too: while the state is on its way,

  * all connections of the receiver are cut ten times,
  * it is killed twice, and the sender once; two nodes are never down at the same time,
  * its disk is full for some seconds: it has one of its own, in a file.

Printed: seconds until the node is whole again, p99 of the others before, meanwhile and afterwards (medians over the
seconds of that time), and the worst second. All commands are checked, and all replicas have to agree in the end. All
bounded, all in a temporary directory, which needs about five times `--mib` for each node. `--faults` takes root.
"""

import json
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from cluster import Cluster, Node, ended, keep, mib, p99_us_by_second, parser_of, run_to_end, started_at
from followers import median
from harness import output
from state import seconds_until_calm

FILL_SECONDS_MAX = 1800
CALM_SECONDS = 20
MAXIMUM_TRIES = 3
REST_SECONDS = 6
VALUE_BYTES = 4096
UNDER_WAY = 64
CUTS = 10
BETWEEN_FAULTS_SECONDS = 1.0
FULL_SECONDS = 4
# Room for segments and spares, however small the state is.
LOG_MIB = 2048


class Disk:
    """A file system of its own for one node."""

    def __init__(self, directory, mebibytes):
        self.point, image = directory / "disk", directory / "disk.img"
        run_to_end(["truncate", "-s", f"{mebibytes}M", image])
        run_to_end(["mkfs.ext4", "-q", "-F", "-m", "0", image])
        self.point.mkdir()
        # Through the page cache, each flush of this disk would write out all that waits in its file.
        device = run_to_end(["losetup", "--find", "--show", "--direct-io=on", image]).strip()
        try:
            run_to_end(["mount", device, self.point])
        finally:
            run_to_end(["losetup", "--detach", device])  # takes effect when it is unmounted

    def fill(self):
        ballast = self.point / "ballast"
        free = int(run_to_end(["stat", "-f", "-c", "%a", self.point])) * 4096
        subprocess.run(["fallocate", "-l", str(free - (1 << 20)), str(ballast)], capture_output=True, timeout=60)
        subprocess.run(["dd", "if=/dev/zero", f"of={ballast}2", "bs=4K"], capture_output=True, timeout=60)

    def make_room(self):
        for name in ("ballast", "ballast2"):
            (self.point / name).unlink(missing_ok=True)

    def unmount(self):
        subprocess.run(["umount", "--lazy", str(self.point)], capture_output=True)


class Healed(Cluster):
    """The last node lives on a disk of its own, if there is one."""

    def __init__(self, options, directory, disk):
        self.disk = disk
        super().__init__(options, directory)

    def node(self, directory, name):
        is_there = self.disk and name == "n3"
        return Node(self.margay, self.disk.point if is_there else directory, name, None, self.options.set)

    def leader_of(self, keyspace):
        """The node that leads its first group."""
        _, said = self.ask("group", "list")
        groups = [group for group in json.loads(said)["groups"] if group["keyspace"] == keyspace]
        address = groups[0]["leader_address"]
        return next(node for node in self.nodes if node.address == address)


def cut(node):
    """Resets all connections of this node's process, whoever dialed. Returns whether there were any."""
    listed = run_to_end(["ss", "-H", "-t", "-n", "-p", "state", "established"]).splitlines()
    own = [line.split()[2:4] for line in listed if f"pid={node.process.pid}," in line]
    killed = [run_to_end(["ss", "-K", "-H", "-t", "state", "established", "src", here, "dst", there])
              for here, there in own]
    return any(map(str.strip, killed))


def trouble(cluster, victim, is_over, done):
    """One fault after the other, while the state is on its way."""
    def pause(seconds=BETWEEN_FAULTS_SECONDS):
        return is_over.wait(seconds)

    def kill(node):
        node.stop()
        time.sleep(0.5)
        node.start()

    def wait_for(node):
        """Until its groups are back. Another kill before that would leave one node of three, and no quorum."""
        while not pause(0.5):
            nodes = (cluster.overview() or {}).get("nodes", [])
            if any(each["address"] == node.address and each["state"] != "down" and each["replicas"] for each in nodes):
                return

    for turn in range(CUTS):
        while not pause() and not cut(victim):
            pass
        if is_over.is_set():
            return
        done.append("cut")
        if turn in (3, 7):
            kill(victim)
            done.append("receiver killed")
        if turn == 5:
            sender = cluster.leader_of("much")
            kill(sender)
            wait_for(sender)
            done.append("leader killed")
    if not pause():
        cluster.disk.fill()
        pause(FULL_SECONDS)
        cluster.disk.make_room()
        done.append("disk full")


def heal(cluster, victim, faults):
    """Wipes a node and puts a blank one there; seconds until it is whole."""
    victim.stop()
    victim.wipe()
    victim.start()
    done, is_over = [], threading.Event()
    troubles = threading.Thread(target=trouble, args=(cluster, victim, is_over, done))
    if faults:
        troubles.start()
    seconds = cluster.replace(victim, cluster.options.seconds)
    is_over.set()
    if faults:
        troubles.join()
    return seconds, done


def fill(cluster, options):
    run_to_end([cluster.margay, "keyspace", "create", "much", "--machine", "map", "-e", cluster.endpoints])
    command = [Path(options.binaries) / "examples" / "fill", "much", options.mib, VALUE_BYTES, UNDER_WAY]
    output(command, FILL_SECONDS_MAX, env={"MARGAY_ENDPOINTS": cluster.endpoints})


def maximum(cluster, shape):
    """The best of some tries. After the fill, a disk may be slow for a while, and half of that would be no load."""
    rates = []
    for _ in range(MAXIMUM_TRIES):
        rates.append(cluster.run_load([*shape, "--warmup", "2s", "--duration", "4s"])["operations"]["write"]["per_s"])
        time.sleep(REST_SECONDS)
    return max(rates)


def experiment(options, directory, disk):
    cluster = Healed(options, directory, disk)
    try:
        fill(cluster, options)
        # Its checkpoints are still being written.
        for node in cluster.nodes:
            seconds_until_calm(node)
        victim = cluster.nodes[2]
        shape = ["--clients", "64", "--in-flight", "16"]
        most = maximum(cluster, shape)
        rate = options.rate or int(most / 2)
        print(f"{options.mib} MiB are there; the others reach {most:,.0f} writes/s, and do {rate:,} from now on",
              flush=True)
        report = directory / "report"
        load = cluster.start_load([*shape, "--rate", str(rate), "--duration", f"{options.seconds}s", "--check",
                                   "--out", str(report)])
        time.sleep(CALM_SECONDS + 2)
        begun = time.time()
        seconds, faults = heal(cluster, victim, options.faults)
        healed = time.time()
        print(f"whole again after {seconds:.1f} s; on the way: {', '.join(faults) or 'nothing'}", flush=True)
        p99s = p99_us_by_second(ended(load, "loadgen"))
        start = started_at(report)
        first, last = int(begun - start), int(healed - start) + 1
        row = {"mib": options.mib, "rate": rate, "seconds": seconds, "faults": faults,
               "p99_ms": {"before": median(p99s[2:first]) / 1e3, "meanwhile": median(p99s[first:last]) / 1e3,
                          "after": median(p99s[last + 2:]) / 1e3},
               "p99_ms_by_second": [round(p99 / 1e3, 2) for p99 in p99s], "wiped_at": first, "whole_at": last,
               "worst_ms": max(p99s[first:last]) / 1e3, "resident_mib": round(mib(victim.process.resident_bytes()))}
        # The better of the two calm times, so that a disturbed one does not flatter the result.
        row["times"] = row["p99_ms"]["meanwhile"] / min(row["p99_ms"]["before"], row["p99_ms"]["after"])
        print(f"p99 before {row['p99_ms']['before']:.2f} ms, meanwhile {row['p99_ms']['meanwhile']:.2f} ms "
              f"({row['times']:.2f} times), after {row['p99_ms']['after']:.2f} ms; "
              f"worst second {row['worst_ms']:.0f} ms",
              flush=True)
        code, said = cluster.ask("health", "--wait", "--timeout", "60s")
        print(f"health ends with {code}")
        _, shown = cluster.ask("group", "list")
        row["groups"] = json.loads(shown)["groups"]
        return row
    finally:
        cluster.end()


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--mib", type=int, default=1950, help="size of the state; a `map` has 2 GiB at most")
    parser.add_argument("--rate", type=int, help="writes a second of the others [default: half of their maximum]")
    parser.add_argument("--seconds", type=int, default=150, help="of the others' load: longer than all the rest")
    parser.add_argument("--faults", action="store_true", help="make the way back hard")
    parser.add_argument("--size", type=int, default=256, help="bytes of a command of the others")
    parser.set_defaults(set=(), groups=4, period_ms=100)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="margay-healing-") as directory:
        directory = Path(directory)
        disk = Disk(directory, options.mib * 5 + LOG_MIB) if options.faults else None
        try:
            keep(options, experiment(options, directory, disk))
        finally:
            if disk:
                disk.unmount()


if __name__ == "__main__":
    main()
