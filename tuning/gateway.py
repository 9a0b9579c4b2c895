#!/usr/bin/env -S python3 -B
"""How many small commands a gateway carries on one core.

    cargo build --release -p margay -p loadgen
    tuning/gateway.py --binaries target/release

It needs `wrk`, and two cores. The gateway has the last core to itself. Three nodes on loopback and `wrk` share the
others. Each connection posts one command of 16 bytes to `bench` at a time. The commands are counted by the machine.
Printed: each round, and the medians. Ends with 1 if the rate misses its target, or if a request failed.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from cluster import Cluster, keep, parser_of, run_to_end
from harness import Process, demand, new_address

TARGET_PER_S = 20_000
ROUNDS = 5
SECONDS = 8
CONNECTIONS = 256
SCRIPT = """wrk.method = "POST"\nwrk.body = '{"payload": "0123456789abcdef"}'\n"""


def processor_us(process: int) -> float:
    threads = Path(f"/proc/{process}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e3


def applied(cluster: Cluster) -> int:
    return int(json.loads(cluster.ask("query", "posts", "Total")[1])["output"]["total"])


def measure(cluster: Cluster, gateway: int, load: list[str]) -> dict[str, float]:
    count, used_us, begun = applied(cluster), processor_us(gateway), time.monotonic()
    said = run_to_end(load)
    seconds, used_us = time.monotonic() - begun, processor_us(gateway) - used_us
    if "Non-2xx" in said or "Socket errors" in said:
        sys.exit(f"requests failed:\n{said}")
    count = applied(cluster) - count
    row = {"per_s": round(count / seconds), "gateway_us": round(used_us / count, 1)}
    print(row, flush=True)
    return row


def experiment(cluster: Cluster, folder: Path, core: int) -> list[dict[str, float]]:
    run_to_end([cluster.margay, "keyspace", "create", "posts", "--machine", "bench", "-e", cluster.endpoints])
    address, script = new_address(), folder / "post.lua"
    script.write_text(SCRIPT)
    command = ["taskset", "-c", str(core), cluster.margay, "gateway", "--listen", address, "-e", cluster.endpoints]
    load = ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}s", "--timeout=10s", f"-s{script}"]
    load.append(f"http://{address}/v1/posts/commands/Append")
    with Process(command, stderr=subprocess.STDOUT) as gateway:
        demand(any("serving" in line for line in gateway.stdout or ()), "the gateway did not start")
        return [measure(cluster, gateway.pid, load) for _ in range(ROUNDS)]


def main() -> int:
    parser = parser_of(__doc__)
    parser.set_defaults(set=None, size=16, groups=1)
    options = parser.parse_args()
    *others, core = sorted(os.sched_getaffinity(0))
    if not others:
        sys.exit("this needs two cores")
    os.sched_setaffinity(0, others)
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(options, Path(folder))
        try:
            rounds = experiment(cluster, Path(folder), core)
        finally:
            cluster.end()
    medians = {name: median(each[name] for each in rounds) for name in rounds[0]}
    print(f"{medians['per_s']:,} commands a second, each for {medians['gateway_us']} µs of the gateway's core")
    keep(options, medians | {"rounds": rounds})
    return 0 if medians["per_s"] >= TARGET_PER_S else 1


if __name__ == "__main__":
    sys.exit(main())
