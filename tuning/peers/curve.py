#!/usr/bin/env python3
"""The latency of puts at rising rates, through a door and in etcd: the picture of tuning/figures.md.

    cargo build --release -p margay -p loadgen
    tuning/peers/curve.py --binaries target/release --picture latency.svg

The clusters are those of same_api.py. Puts arrive at random times, and a latency counts from the time at which its put
was due. At each rate the two take turns. A side's curve ends before the first rate that it cannot keep up with.
"""

import argparse
import itertools
import json
import shutil
import sys
import tempfile
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from cluster import keep, parser_of, run_to_end  # noqa: E402
from peers.compare import ETCD, build, etcd_members, leader  # noqa: E402
from peers.same_api import LOAD_SECONDS_MAX, door  # noqa: E402

RATES = [1_000 * it for it in (1, 2, 4, 6, 8, 12, 16, 24, 32, 40, 48, 64, 96, 128)]
KEYS = 10_000
# Random arrivals miss their rate by a few percent in so short a round.
DONE_SHARE_MIN = 0.95


def once(options: argparse.Namespace, address: str, rate: int, out: Path) -> dict[str, float]:
    words = (f"etcd {address} --keys {KEYS} --rate {rate} --arrival poisson --warmup 500ms "
             f"--duration {options.seconds}s --check -o json")
    command = [Path(options.binaries) / "loadgen", *words.split(), "--out", out]
    report = json.loads(run_to_end(command, LOAD_SECONDS_MAX))
    puts = report["sides"][0]["rounds"][0]["operations"]
    return {"per_s": puts["per_s"], **{f"{rank}_us": puts["latency_us"][rank] for rank in ("p50", "p99")}}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="at each rate")
    parser.add_argument("--seconds", type=int, default=3, help="of each round")
    parser.add_argument("--picture", type=Path, help="file for the chart that `loadgen report` draws")
    options = parser.parse_args()
    build("etcd")
    with etcd_members() as members, door(options.binaries) as address, tempfile.TemporaryDirectory() as reports:
        sides = {"Margay": address, f"etcd {ETCD}": leader(members)}
        curves: dict[str, list[dict[str, float]]] = {name: [] for name in sides}
        for rate in RATES:
            rounds: dict[str, list[dict[str, float]]] = {name: [] for name in sides}
            for number, name in itertools.product(range(options.rounds), sides):
                rounds[name].append(once(options, sides[name], rate, Path(reports, name, str(rate), str(number))))
            for name, runs in rounds.items():
                point = {"rate": rate, **{key: median(it[key] for it in runs) for key in runs[0]}}
                print(name, json.dumps(point), flush=True)
                if point["per_s"] >= DONE_SHARE_MIN * rate:
                    curves[name].append(point)
                else:
                    del sides[name]
                    shutil.rmtree(Path(reports, name, str(rate)))
        if options.picture:
            folders = [Path(reports, name) for name, curve in curves.items() if curve]
            run_to_end([Path(options.binaries) / "loadgen", "report", *folders, "--out", Path(reports, "page.md")],
                       LOAD_SECONDS_MAX)
            shutil.copy(Path(reports, "page-all-rates.svg"), options.picture)
    keep(options, curves)


if __name__ == "__main__":
    main()
