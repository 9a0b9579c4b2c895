#!/usr/bin/env -S python3 -B
"""Where the time of the machine goes, for the shapes of load that are furthest from their targets.

    cargo build --release -p margay -p loadgen
    sudo tuning/shares.py --binaries target/release

For each shape, three new nodes on loopback take a closed loop, and `perf` samples all cores for some seconds. Printed:
the shares of the servers, of the load, of the rest of the kernel and of idle cores, and the functions in which the
servers spend most. It needs `perf`, and a machine that does nothing else.
"""

import re
import shutil
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from cluster import Cluster, ended, keep, parser_of, run_to_end

# Groups, and options of `loadgen`.
SHAPES = {
    "1 outstanding": (1, "--clients 1 --in-flight 1"),
    "64 outstanding": (1, "--clients 8 --in-flight 8"),
    "1,024 outstanding": (1, "--clients 64 --in-flight 16"),
    "1,000 groups": (1000, "--clients 1000 --in-flight 1"),
    "1,000 connections": (1, "--clients 1000 --in-flight 1 --connections 1000"),
}
OWNERS = ["servers", "servers_kernel", "load", "load_kernel", "other", "idle"]
FUNCTIONS = 4
# From the end of the warm-up to the first sample. Opening the sessions takes a part of it.
MARGIN_SECONDS = 2


def owner_of(pid, function, is_kernel, owners):
    if pid in owners:
        return owners[pid] + ("_kernel" if is_kernel else "")
    # The idle task also serves interrupts, and that is work.
    return "idle" if pid == 0 and re.search("halt|idle", function) else "other"


def function_name(symbol: str) -> str:
    """Returns the last part of a demangled symbol, without type arguments. A closure counts as its function."""
    path, removed = symbol.replace("->", ""), 1
    while removed:
        path, removed = re.subn("<[^<>]*>", "", path)
    parts = [part for part in path.split("::") if part and not part.startswith("{")]
    return parts[-1].strip("_") if parts else symbol


def shares_of(samples, owners):
    by_owner, by_function = Counter(), Counter()
    for line in samples.splitlines():
        pid, address, function = line.split(maxsplit=2)
        owner = owner_of(int(pid), function, address.startswith("ffff"), owners)
        by_owner[owner] += 1
        if owner.startswith("servers"):
            by_function[function_name(function)] += 1
    total = sum(by_owner.values())
    return {"shares": {owner: by_owner[owner] / total for owner in OWNERS},
            "functions": {name: count / total for name, count in by_function.most_common(FUNCTIONS)}}


def sample(options, directory, shape):
    cluster = Cluster(options, directory)
    try:
        times = ["--warmup", f"{options.seconds}s", "--duration", f"{options.seconds + MARGIN_SECONDS}s"]
        load = cluster.start_load([*shape.split(), *times])
        time.sleep(options.seconds + MARGIN_SECONDS)
        data = directory / "perf.data"
        run_to_end(["perf", "record", "-qa", "-e", "cpu-clock", "-F", 2000, "-o", data, "sleep", options.seconds])
        per_s = sum(kind["per_s"] for kind in ended(load, "the load")["operations"].values())
        owners = {node.process.pid: "servers" for node in cluster.nodes} | {load.pid: "load"}
        return {"per_s": per_s} | shares_of(run_to_end(["perf", "script", "-i", data, "-F", "pid,ip,sym"]), owners)
    finally:
        cluster.end()


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--seconds", type=int, default=3, help="of the warm-up, and of the samples")
    parser.set_defaults(set=(), size=256, period_ms=100)
    options = parser.parse_args()
    if not shutil.which("perf"):
        sys.exit("perf is not installed; Debian has it in the package linux-perf")
    rows = {}
    for name, (options.groups, shape) in SHAPES.items():
        with tempfile.TemporaryDirectory(prefix="margay-shares-") as directory:
            row = rows[name] = sample(options, Path(directory), shape)
        print(f"{name}: {row['per_s']:,.0f} operations a second")
        for part in row["shares"], row["functions"]:
            print("   ", ", ".join(f"{what} {share:.0%}" for what, share in part.items()), flush=True)
    keep(options, rows)


if __name__ == "__main__":
    main()
