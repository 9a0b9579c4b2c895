#!/usr/bin/env -S python3 -B
"""Two generators in separate network namespaces share one load, and `loadgen merge` joins their reports.

The merged counts must be the exact sums. The merged percentiles must equal those that HdrHistogram's Python library
computes from both raw logs. A command that one part has lost must fail the merged check.
"""

import argparse
import json
import math
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from hdrh.histogram import HdrHistogram  # type: ignore[import-not-found]
from hdrh.log import HistogramLogReader  # type: ignore[import-not-found]

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import (
    Children, Process, Words, bootstrap, demand, eventually, format_node, isolate, node_words, output, verbs_of,
)

# The address of the nodes in this script's namespace. Each generator reaches it through a link of its own.
NODES_HOST = "10.74.0.1"
PERCENTILES = {"p50": 50, "p90": 90, "p99": 99, "p999": 99.9, "p9999": 99.99}
LATENCY_NS_MAX = 3_600_000_000_000
# Exit code 11 says only that the host was too slow for a valid measurement.
MEASURED = (0, 11)
CHECK_FAILED = (10,)
# A run that the host was too slow for is invalid, and that exit code takes precedence.
LIMIT_MISSED = (10, 11)


def add_host(number: int) -> tuple[Process, Words]:
    """Makes a namespace with a link to this one. Returns its process, and words that run a program there."""
    holder = Process(["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "sleep", "600"])
    own = Path("/proc/self/ns/net").readlink()
    eventually("a namespace", lambda: Path(f"/proc/{holder.pid}/ns/net").readlink() != own)
    inside: Words = ["nsenter", "--net", "--target", holder.pid]
    output(["ip", "link", "add", f"host{number}", "up", "type", "veth", "peer", "eth0", "netns", holder.pid])
    output(["ip", "address", "add", f"10.74.{number}.1/24", "dev", f"host{number}"])
    for words in f"address add 10.74.{number}.2/24 dev eth0", "link set eth0 up", f"route add {NODES_HOST} dev eth0":
        output([*inside, "ip", *words.split()])
    return holder, inside


def read_report(folder: Path) -> dict[str, Any]:
    report: dict[str, Any] = json.loads((folder / "run.json").read_text())
    return report


def compare_with_raw_logs(merged: dict[str, Any], parts: list[Path], kind: str) -> None:
    total = HdrHistogram(1, LATENCY_NS_MAX, 3)
    for part in parts:
        reader = HistogramLogReader(str(part / f"{kind}.hlog"), total)
        while reader.add_next_interval_histogram() is not None:
            pass
    found = merged["operations"][kind]
    for key in "count", "errors", "unanswered", "per_s":
        expected = sum(read_report(it)["operations"][kind][key] for it in parts)
        demand(found[key] == expected, f"the {key} of {kind} is {found[key]}, and not the sum {expected}")
    demand(total.get_total_count() == found["count"] > 1000, f"the logs have {total.get_total_count()}: {found}")
    for name, percentile in PERCENTILES.items():
        # A percentile can fall between two samples. loadgen takes the higher one, and this library the nearer one.
        rank = math.ceil(found["count"] * percentile / 100)
        expected_ns = total.get_value_at_percentile(100 * rank / found["count"])
        demand(round(found["latency_us"][name] * 1000) == expected_ns, f"{name} is not {expected_ns} ns: {found}")
    print(f"{kind}: {found['count']} latencies, and each percentile agrees: {found['latency_us']}")


def start_parts(loadgen: Path, hosts: list[Words], endpoints: str, folder: Path) -> list[Process]:
    """Each part has one client, and each client has a group of its own."""
    load = f"--groups 2 --clients 2 --rate 2000 --reads 0.5 --duration 5s --check --start-at {int(time.time()) + 8}"
    # Each part alone would miss this limit, and the whole load meets it.
    load += " --fail-if done/s<1500"
    return [Process([*host, loadgen, "run", "-e", endpoints, *load.split(), "--part", f"{number}/2", "--out",
                     folder / str(number)]) for number, host in enumerate(hosts, 1)]


def prove(margay: Path, folder: Path, children: Children) -> None:
    loadgen, addresses = margay.with_name("loadgen"), [f"{NODES_HOST}:{7400 + it}" for it in range(3)]
    endpoints = ",".join(addresses)
    verb = verbs_of(margay, endpoints, 60)
    output(["ip", "address", "add", NODES_HOST, "dev", "lo"])
    holders, hosts = zip(*map(add_host, (1, 2)))
    for number, address in enumerate(addresses):
        format_node(verb, folder / f"n{number}")
        words = node_words(folder / f"n{number}", address, ["security.mode=off"], "laptop")
        children.start(margay, words, folder / f"n{number}.log")
    eventually("the cluster is formed", lambda: bootstrap(verb, "parts", endpoints))

    for generator in start_parts(loadgen, list(hosts), endpoints, folder / "whole"):
        generator.answer(120).must(MEASURED)
    print(Process([loadgen, "merge", folder / "whole", "--out", folder / "merged"]).answer(60).must(MEASURED))
    merged, parts = read_report(folder / "merged"), [folder / "whole" / it for it in "12"]
    demand(merged["check"]["commands"] == sum(read_report(it)["check"]["commands"] for it in parts), str(merged))
    demand(not merged["merged"]["warnings"], f"one clock must not cause a warning: {merged['merged']}")
    for kind in "write", "read":
        compare_with_raw_logs(merged, parts, kind)

    # A limit that a part has recorded fails the merge.
    saved = (parts[0] / "run.json").read_text()
    (parts[0] / "run.json").write_text(saved.replace("done/s<1500", "done/s<2500"))
    missed = Process([loadgen, "merge", *parts]).answer(60)
    demand("done/s<2500" in missed.must(LIMIT_MISSED) + missed.err, f"the limit is not named: {missed}")
    (parts[0] / "run.json").write_text(saved)

    # The second part has counted one more command than its group has applied.
    report = read_report(parts[1])
    max(report["part"]["totals"].values(), key=lambda it: int(it["counted"]))["counted"] += 1
    (parts[1] / "run.json").write_text(json.dumps(report))
    Process([loadgen, "merge", *parts, "-o", "json"]).answer(60).must(CHECK_FAILED)
    for holder in holders:
        holder.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, default=Path("target/debug/margay"), help="loadgen lies beside it")
    options = parser.parse_args()
    isolate(*(["--map-root-user"] if os.getuid() else []))
    children = Children()
    with tempfile.TemporaryDirectory(prefix="margay-parts-") as folder:
        try:
            prove(options.margay.resolve(), Path(folder), children)
        finally:
            children.end()
    print("the merged report is exact, and a lost command fails its check")


if __name__ == "__main__":
    main()
