#!/usr/bin/env python3
"""What `disk.iops` and `disk.bandwidth` gain on volumes with limits. It needs root.

    tuning/limited_disk.py --binaries target/release calm busy
    tuning/limited_disk.py --binaries target/release -- target/release/loadgen tune --data /var/tmp --goal latency

Each node gets a control group that limits its writes. `calm` compares p99 with and without the settings, in turns.
`busy` then wipes a follower of 500 MiB, and measures while that is refilled and the others write a checkpoint. Any
other words are a command, which runs under one such limit.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cluster import Cluster, ControlGroup, keep, parser_of, run_to_end
from harness import Process, demand

ROUNDS = 5
# New nodes first fill their spare segments.
SETTLE_SECONDS = 20


def limited(stack: ExitStack, options: Namespace, name: str) -> Any:
    """A control group with the limits, on the disk of the temporary files."""
    group = ControlGroup("blkio" if Path("/sys/fs/cgroup/blkio").is_dir() else "io", name)
    stack.callback(group.remove)
    number = os.stat(tempfile.gettempdir()).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    disk = ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
    if group.is_unified:
        (group.path / "io.max").write_text(f"{disk} wiops={options.iops} wbps={options.bandwidth}")
    else:
        (group.path / "blkio.throttle.write_iops_device").write_text(f"{disk} {options.iops}")
        (group.path / "blkio.throttle.write_bps_device").write_text(f"{disk} {options.bandwidth}")
    return group


def start(stack: ExitStack, options: Namespace, side: str, settings: list[str]) -> Any:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="margay-limited-")))
    groups = [limited(stack, options, f"{side}{at}") for at in range(3)]
    cluster = Cluster(Namespace(binaries=options.binaries, size=256, groups=1, set=settings), directory)
    stack.callback(cluster.end)
    for node, group in zip(cluster.nodes, groups):
        node.stop()
        node.group = group
        node.start()
    return cluster


def p99_ms(cluster: Any, rate: int, seconds: int) -> float:
    load = f"--machine map --keys 1000 --rate {rate} --arrival poisson --warmup 500ms --duration {seconds}s"
    report = cluster.run_load(load.split())
    latency = report["operations"]["write"]["latency_us"]
    print(f"    p50 {latency['p50'] / 1e3:.1f} ms, p99 {latency['p99'] / 1e3:.1f} ms: {report['verdict']['text']}")
    return float(latency["p99"] / 1e3)


def busy(stack: ExitStack, cluster: Any, rate: int) -> list[float]:
    fill = "--machine map --keyspace large --groups 1 --keys 32000 --size 16KiB --clients 4 --rate 10 --duration 1s"
    run_to_end([cluster.loadgen, "run", "-e", cluster.endpoints, "-o", "json", *fill.split()])
    time.sleep(SETTLE_SECONDS)
    groups = json.loads(cluster.ask("group", "list")[1])["groups"]
    leaders = {it["leader_address"] for it in groups if it["keyspace"] in ("large", "bench-map")}
    follower = next(it for it in cluster.nodes if it.address not in leaders)
    follower.stop()
    follower.wipe()
    follower.start()
    time.sleep(2)
    verb = [cluster.margay, "-e", cluster.endpoints, "--timeout", "180s"]
    refill = stack.enter_context(Process([*verb, "node", "replace", follower.address, follower.address]))
    # A backup begins with a checkpoint. It is ended before it reads that.
    with Process([*verb, "backup", "create", "--to", cluster.directory / "backup"]) as backup:
        time.sleep(2)
        backup.demand_running("the backup")
    found = [p99_ms(cluster, rate, 2) for _ in range(ROUNDS)]
    demand(refill.poll() is None, "the refill has ended before the measurement")
    refill.answer(200).must()
    return found


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("words", nargs="+", help="calm, calm busy, or a command")
    parser.add_argument("--iops", type=int, default=500)
    parser.add_argument("--bandwidth", type=int, default=60_000_000, help="bytes a second")
    parser.add_argument("--rate", type=int, default=1500, help="puts a second")
    parser.add_argument("--error", type=float, default=1, help="the nodes are told the limits times this")
    options = parser.parse_args()
    with ExitStack() as stack:
        if options.words[0] != "calm":
            sys.exit(subprocess.call(options.words, preexec_fn=limited(stack, options, "all").join))
        settings = [f"disk.{key}={int(vars(options)[key] * options.error)}" for key in ("iops", "bandwidth")]
        base, told = start(stack, options, "base", []), start(stack, options, "told", settings)
        time.sleep(SETTLE_SECONDS)
        rounds = [[p99_ms(it, options.rate, 5) for it in (base, told)] for _ in range(ROUNDS)]
        found = {"base": [it[0] for it in rounds], "told": [it[1] for it in rounds]}
        base.end()
        if "busy" in options.words:
            found["busy"] = busy(stack, told, options.rate)
        print("p99:", ", ".join(f"{name} {statistics.median(it):.1f} ms" for name, it in found.items()))
        print(*(line for it in told.nodes for line in it.log.read_text().splitlines() if "M263" in line), sep="\n")
        keep(options, found)


if __name__ == "__main__":
    main()
