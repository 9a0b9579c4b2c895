#!/usr/bin/env python3
"""Durable puts into a million keys: Margay's `map` and etcd in turns, each through its own client.

    cargo build --release -p margay -p loadgen
    tuning/peers/same_keys.py --binaries target/release

Both have three nodes on loopback with their default settings, and hold the same keys of 16 bytes before anything is
measured. 1,000 callers share one connection to the leader. Each overwrites a key, drawn evenly, with 256 bytes, and
waits for the answer. Margay's callers are sessions of `loadgen`; etcd's are goroutines on its Go client (etcd.go).

Margay gets new nodes for each round. etcd takes long to fill, so it stays, and is idle during Margay's runs.
"""

import argparse
import json
import sys
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from cluster import keep, parser_of, run_to_end  # noqa: E402
from peers.compare import BUILT, ETCD, build, etcd_members, leader  # noqa: E402

OUTSTANDING = 1000
FILL_SECONDS_MAX = 660

Figures = dict[str, float]


def common(options: argparse.Namespace) -> list[str]:
    return ["--keys", str(options.keys), "--warmup", "2s", "--duration", f"{options.seconds}s"]


def margay(options: argparse.Namespace) -> Figures:
    shape = f"--machine map --key-size 16 --size 256 --groups 1 --clients {OUTSTANDING} --in-flight 1 --connections 1"
    command = [Path(options.binaries) / "loadgen", "run", "-o", "json", "--check", *shape.split(), *common(options)]
    report = json.loads(run_to_end(command))
    puts = report["operations"]["write"]
    if puts["errors"] or not report["verdict"]["valid"]:
        sys.exit(report["verdict"]["text"])
    return {"per_s": puts["per_s"], "p50_us": puts["latency_us"]["p50"], "p99_us": puts["latency_us"]["p99"],
            "server_cpu_us": report["server_cpu_us_per_operation"]}


def etcd(options: argparse.Namespace, served: list[str]) -> Figures:
    command = [BUILT / "etcd", "overwrite", "--outstanding", OUTSTANDING, *common(options), "--endpoint"]
    try:
        said = run_to_end([*command, leader(served)])
    except SystemExit as error:
        # A stall of the shared disk can cost etcd its leader, and with it the puts that are under way.
        print(f"{error}\nthis run of etcd is repeated", flush=True)
        said = run_to_end([*command, leader(served)])
    figures: Figures = json.loads(said)
    return figures


def medians(runs: list[Figures]) -> Figures:
    return {name: median(run[name] for run in runs) for name in runs[0]}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=10, help="of each run; a short one may see no checkpoint")
    options = parser.parse_args()
    build("etcd")
    ours, theirs = [], []
    with etcd_members() as served:
        run_to_end([BUILT / "etcd", "fill", "--keys", options.keys, "--endpoint", leader(served)], FILL_SECONDS_MAX)
        for _ in range(options.rounds):
            # Its followers must not be catching up meanwhile.
            leader(served)
            ours.append(margay(options))
            theirs.append(etcd(options, served))
            print(f"puts a second: Margay {ours[-1]['per_s']:,.0f}, etcd {theirs[-1]['per_s']:,.0f}", flush=True)
    keep(options, {"etcd": ETCD, "keys": options.keys, "margay": medians(ours), "peer": medians(theirs),
                   "ratios": [our["per_s"] / their["per_s"] for our, their in zip(ours, theirs)]})


if __name__ == "__main__":
    main()
