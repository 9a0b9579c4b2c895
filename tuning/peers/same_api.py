#!/usr/bin/env python3
"""etcd's API on both sides: `loadgen etcd` asks a door and etcd in turns, with `--check`.

    cargo build --release -p margay -p loadgen
    tuning/peers/same_api.py --binaries target/release

Both have three nodes on loopback with their default settings, and stay for all loads. etcd is asked at its leader,
which spares it forwarding. The first run builds etcd in target/peers, which needs Go and its module registry.
"""

import argparse
import json
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from types import SimpleNamespace

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from cluster import Cluster, keep, parser_of, run_to_end  # noqa: E402
from peers.compare import ETCD, addresses, ask, build, etcd_members, leader, running  # noqa: E402

WATCH = "--op watch --watchers 100 --rate 100 --keys 1000"
LOADS = {
    "put": "--op put --keys {keys}",
    "get": "--op get --keys {keys}",
    "txn": "--op txn --keys 10000 --kubernetes",
    "lease": "--op lease --keys 10000",
    "alone": "--op put --keys 1000 --connections 1 --in-flight 1",
    "watch": WATCH,
    "long_watch": f"{WATCH} --size 4KiB",
}
LOAD_SECONDS_MAX = 600


@contextmanager
def door(binaries: str) -> Iterator[str]:
    """The address of a door to three new nodes."""
    options = SimpleNamespace(binaries=binaries, size=256, groups=1, set=())
    with tempfile.TemporaryDirectory(prefix="margay-peers-") as directory:
        cluster, [address] = Cluster(options, Path(directory)), addresses(1)
        try:
            words = [cluster.margay, "etcd", "--create", "--listen", address, "-e", cluster.endpoints]
            with running(lambda _: [words]):
                ask(address, "maintenance/status", {})
                yield address
        finally:
            cluster.end()


def measure(options: argparse.Namespace, sides: tuple[str, str], load: str) -> dict[str, object]:
    times = f"--rounds {options.rounds} --warmup 1s --duration {options.seconds}s"
    words = f"etcd {sides[0]} --against {sides[1]} {load.format(keys=options.keys)} {times} --check -o json"
    report = json.loads(run_to_end([Path(options.binaries) / "loadgen", *words.split()], LOAD_SECONDS_MAX))
    found: dict[str, object] = {}
    for name, side in zip(("margay", "etcd"), report["sides"], strict=True):
        if failures := [it["failure"] for it in side["rounds"] if "failure" in it]:
            sys.exit(f"{name} has failed calls of `{load}`: {failures[0]}")
        rounds = [it.get("events") or it["operations"] for it in side["rounds"]]
        found[name] = {"per_s": median(it["per_s"] for it in rounds),
                       **{f"{rank}_us": median(it["latency_us"][rank] for it in rounds) for rank in ("p50", "p99")}}
    return found | {it["metric"]: [it["median"], it["min"], it["max"]] for it in report["ratios"]}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("loads", nargs="*", metavar="LOAD", help=f"default: all of {', '.join(LOADS)}")
    parser.add_argument("--keys", type=int, default=200_000, help="of puts and gets")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=4, help="of each round")
    options = parser.parse_args()
    if unknown := [name for name in options.loads if name not in LOADS]:
        parser.error(f"no load is called {unknown[0]}")
    build("etcd")
    loads = {}
    with etcd_members() as members, door(options.binaries) as address:
        for name in options.loads or LOADS:
            loads[name] = measure(options, (address, leader(members)), LOADS[name])
            print(name, json.dumps(loads[name]), flush=True)
    keep(options, {"etcd": ETCD, "keys": options.keys, "rounds": options.rounds, "loads": loads})


if __name__ == "__main__":
    main()
