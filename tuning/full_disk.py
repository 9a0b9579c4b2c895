#!/usr/bin/env -S python3 -B
"""A disk that is full: what goes on, and how a cluster recovers.

    cargo build --release -p margay -p loadgen
    sudo tuning/full_disk.py --binaries target/release

Each of three nodes lives on a small ext4 of its own, in a file, mounted by a loop device: this needs root. In turn

  1  a file takes all that is left of each disk: the log goes round in the segments that it has
  2  a follower is killed and stays away: the others must free what it still needs
  3  meanwhile: reads, sessions, and a restart of a node on its full disk
  4  the follower comes back to its disk, which is full, too, and catches up
  5  the files are removed

A writer in an open loop runs from the start to the end, and checks that every command is applied exactly once. The
marks of every node are looked at three times a second, all along.
"""

import json
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from cluster import Cluster, Node, ended, keep, parser_of, run_to_end, started_at
from harness import attempts

STEP_SECONDS_MAX = 20
# In this time the writer sends more than the logs can hold.
AWAY_SECONDS = 25


def mount(image, point, mebibytes):
    run_to_end(["truncate", "-s", f"{mebibytes}M", image])
    run_to_end(["mkfs.ext4", "-q", "-F", "-m", "0", image])
    point.mkdir()
    run_to_end(["mount", "-o", "loop", image, point])


def fill(point):
    """Takes what is left, to the last block."""
    ballast = point / "ballast"
    subprocess.run(["dd", "if=/dev/zero", f"of={ballast}", "bs=64K"], capture_output=True, timeout=120)
    subprocess.run(["dd", "if=/dev/zero", f"of={ballast}2", "bs=4K"], capture_output=True, timeout=120)
    return ballast.stat().st_size + (point / "ballast2").stat().st_size


def make_room(point):
    for name in ("ballast", "ballast2"):
        (point / name).unlink()


class Watched(threading.Thread):
    """What the nodes say of themselves, and how their marks changed."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.marks, self.is_over, self.begun = cluster, [], threading.Event(), time.time()

    def run(self):
        while not self.is_over.wait(0.3):
            seen = self.cluster.overview()
            if seen:
                spaces = self.spaces(seen)
                now = [spaces[node.address] or "down" for node in self.cluster.nodes]
                if not self.marks or self.marks[-1][1] != now:
                    self.marks.append((round(time.time() - self.begun, 1), now))

    def until(self, what, is_true):
        def complaint():
            for node in self.cluster.nodes:
                print(f"--- {node.name}", node.log.read_text()[-3000:], sep="\n")
            return f"not in {STEP_SECONDS_MAX} s: {what}\n{json.dumps(last)}\n{self.marks}"

        begun = time.monotonic()
        for _ in attempts(complaint, 0.1, STEP_SECONDS_MAX):
            if (last := self.cluster.overview()) and is_true(last):
                return last, time.monotonic() - begun

    def spaces(self, seen):
        return {node["address"]: node["space"] for node in seen["nodes"]}

    def end(self):
        self.is_over.set()
        self.join()


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--mebibytes", type=int, default=128, help="of each disk")
    parser.add_argument("--seconds", type=int, default=65, help="of the writer: longer than everything else takes")
    parser.add_argument("--rate", type=int, default=100)
    parser.add_argument("--size", type=int, default=16384)
    parser.add_argument("--groups", type=int, default=1)
    options = parser.parse_args()
    options.set, options.period_ms = ["log.segment_bytes=4MiB"], 10
    with tempfile.TemporaryDirectory(prefix="margay-full-disk-") as directory:
        directory = Path(directory)
        points = [directory / name for name in ("n1", "n2", "n3")]
        try:
            for point in points:
                mount(directory / f"{point.name}.img", point, options.mebibytes)
            rows = experiment(options, directory, points)
        finally:
            for point in points:
                subprocess.run(["umount", "--lazy", str(point)], capture_output=True)
    keep(options, rows)


class OnSmallDisks(Cluster):
    """Nodes whose data lie below mount points."""

    def node(self, directory, name):
        return Node(self.margay, directory / name, "data", None, self.options.set)


def experiment(options, directory, points):
    cluster = OnSmallDisks(options, directory)
    rows = []

    def tell(step, text, seconds=None):
        rows.append({"step": step, "text": text, "seconds": seconds})
        print(f"{step:<12} {text}", flush=True)

    watched = Watched(cluster)
    try:
        watched.start()
        out = directory / "writer"
        writer = cluster.start_load(["--clients", "16", "--in-flight", "4", "--rate", str(options.rate), "--patience",
                                     "1s", "--warmup", "0s", "--duration", f"{options.seconds}s",
                                     "--check", "--out", str(out)])
        time.sleep(4)
        if writer.poll() is not None:
            sys.exit(f"the writer ended: {writer.communicate()}")
        taken = [fill(point) for point in points]
        time.sleep(8)
        seen = cluster.overview()
        tell("disk full", f"{sum(taken) >> 20} MiB taken, nothing left; 8 s later space is "
             f"{sorted(watched.spaces(seen).values())}: the log goes round in what it has")
        leads = {node["address"]: node["leads"] for node in seen["nodes"]}
        away = next(node for node in cluster.nodes if leads[node.address] == 0)
        away.stop()
        killed = time.time()
        time.sleep(AWAY_SECONDS)
        reads = cluster.run_load(["--clients", "4", "--in-flight", "4", "--reads", "1", "--rate", "200",
                                  "--warmup", "0s", "--duration", "3s"])["operations"]["read"]
        tell("reads", f"{reads['count']} of 600 answered, {reads['errors']} errors, p99 "
             f"{reads['latency_us']['p99'] / 1e3:.1f} ms, by sessions that were opened for them")
        restarted = next(node for node in cluster.nodes if node is not away)
        restarted.stop()
        restarted.start()
        _, took = watched.until("an answer of the restarted node", lambda seen: all(
            node["state"] != "down" for node in seen["nodes"] if node["address"] == restarted.address))
        tell("restart", f"a node was killed and started again on its full disk: it answers after {took:.1f} s", took)
        away.start()
        _, took = watched.until("free again", lambda seen: all(
            node["state"] == "ok" and node["space"] == "free" and node["lag_entries"] < options.rate
            for node in seen["nodes"]))
        tell("back", f"the follower is back on a full disk of its own: free everywhere, and caught up, {took:.1f} s "
             "later", took)
        for point in points:
            make_room(point)
        report = ended(writer, "the writer")
        start = started_at(out)
        per_second = [second["per_s"] for second in report["per_second"]]
        first = int(killed - start)
        share = sum(per_second[first:first + AWAY_SECONDS]) / (AWAY_SECONDS * options.rate)
        tell("writer", f"{report['operations']['write']['count']} done, {report['generator']['unsent_count']} never "
             f"left, {report['generator']['refused_count']} refusals; each applied once: "
             f"{report['check']['applied_exactly_once']}, replicas agree: {report['check']['replicas_agree']}; "
             f"{share:.0%} of its rate while the follower was away")
        watched.end()
        rows.append({"per_second": per_second, "killed": killed - start, "share": share, "marks": watched.marks,
                     "offered": f"{options.rate} a second with {options.size:,} bytes"})
        print("marks       ", ", ".join(f"{at} s {'/'.join(marks)}" for at, marks in watched.marks), flush=True)
        return rows
    finally:
        watched.is_over.set()
        cluster.end()


if __name__ == "__main__":
    main()
