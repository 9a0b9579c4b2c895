#!/usr/bin/env -S python3 -B
"""A large backup under load: how long it takes, and how much memory the command and the nodes need.

    cargo build --release -p margay -p loadgen
    tuning/backup.py --binaries target/release --mib 2048

Three nodes on loopback, each with one shard. A `map` and a `queue` get half of `--mib` each: the first is all in its
checkpoint, and the second all in kept entries. Then, for each step, the seconds and the peak of resident memory:

  backup     while `loadgen run --check` writes, and the node that sends the first group is killed
  verify     without a cluster
  restore    into three new nodes; then some values and the number of items are compared

Run it with two sizes: the memory of the command must not grow. Nodes hold the map in memory, with or without a backup.
All bounded, all in a temporary directory. It needs about eight times `--mib` of disk, and three times of memory.
"""

import argparse
import json
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster import Cluster, keep, mib, parser_of
from harness import Process, memory_mib

STEP_SECONDS_MAX = 1800
VALUE_BYTES = 250_000
LOAD_SECONDS = 20
TIMEOUT = ["--timeout", "60s"]


def ask(cluster: Any, *words: str) -> Any:
    code, said = cluster.ask(*words, *TIMEOUT)
    if code != 0:
        sys.exit(f"{' '.join(words[:3])} ended {code}\n{said}")
    return json.JSONDecoder().raw_decode(said)[0]


def fill(cluster: Any, mebibytes: int) -> int:
    """Returns the number of values, which is also that of items."""
    room = f"bytes_max={2 * mebibytes + 64}MiB"
    ask(cluster, "keyspace", "create", "a-map", "--machine", "map", "--options", f"state_{room}")
    ask(cluster, "keyspace", "create", "queues", "--machine", "queue", "--options", f"queue_{room}")
    count, file = (mebibytes << 19) // VALUE_BYTES, cluster.directory / "value"
    for number in range(count):
        file.write_bytes(os.urandom(VALUE_BYTES))
        ask(cluster, "kv", "put", "a-map", str(number), "--file", str(file))
        ask(cluster, "queue", "push", "jobs", "--file", str(file))
    return count


def contents(cluster: Any, count: int) -> list[Any]:
    keys = range(0, count, max(1, count // 20))
    values = [ask(cluster, "kv", "get", "a-map", str(key)) for key in keys]
    return [[(value["version"], value["value_hex"]) for value in values], ask(cluster, "queue", "list")["queues"]]


def measure(cluster: Any, words: list[str], meanwhile: Callable[[], None] = lambda: None) -> dict[str, Any]:
    before = [round(mib(node.process.resident_bytes())) for node in cluster.nodes]
    for node in cluster.nodes:
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # the peak begins again
    begun, peak = time.monotonic(), 0.0
    with Process([cluster.margay, *words, "-e", cluster.endpoints, *TIMEOUT], stdout=None, stderr=None) as command:
        while command.poll() is None:
            if time.monotonic() - begun > STEP_SECONDS_MAX:
                command.kill()
            peak = max(peak, memory_mib(command.pid, "VmHWM", 0))
            meanwhile()
            time.sleep(0.01)
    if command.returncode != 0:
        sys.exit(f"{words[0]} ended {command.returncode}")
    numbers = {"seconds": round(time.monotonic() - begun, 1), "command_peak_mib": round(peak),
               "nodes_before_mib": before,
               "nodes_peak_mib": [round(memory_mib(it.process.pid, "VmHWM", 0)) for it in cluster.nodes]}
    print(f"    {numbers}", flush=True)
    return numbers


def back_up(cluster: Any, to: Path) -> dict[str, Any]:
    group = ask(cluster, "keyspace", "show", "a-map")["groups"][0]["group"]
    leader = next(it["leader"] for it in ask(cluster, "group", "list")["groups"] if it["group"] == group)
    victim, first_file = cluster.nodes[leader - 1], to.with_suffix(".partial") / f"group-{group}.state.zst"

    def kill_sender() -> None:
        if victim.process.poll() is None and first_file.exists():
            victim.process.send_signal(signal.SIGKILL)

    with cluster.start_load(["--check", "--rate", "500", "--warmup", "0s", "--duration", f"{LOAD_SECONDS}s"]) as load:
        time.sleep(2)  # until it writes
        numbers = measure(cluster, ["backup", "create", "--to", str(to)], kill_sender)
        if victim.process.poll() is None:
            sys.exit("the backup was over before its leader was killed: raise --mib")
        victim.start()
        report, said = load.communicate(timeout=STEP_SECONDS_MAX)
    if not report or not json.loads(report).get("check", {}).get("applied_exactly_once"):
        sys.exit(f"loadgen ended {load.returncode}\n{report}{said}")
    return numbers


def experiment(options: argparse.Namespace, directory: Path) -> dict[str, Any]:
    to, numbers = directory / "backup", {}
    with tempfile.TemporaryDirectory(dir=directory) as nodes:
        old = Cluster(options, Path(nodes))
        try:
            count = fill(old, options.mib)
            had = contents(old, count)
            numbers["backup"] = back_up(old, to)
            numbers["verify"] = measure(old, ["backup", "verify", str(to)])
        finally:
            old.end()
    new = Cluster(options, directory)
    try:
        numbers["restore"] = measure(new, ["restore", "--from", str(to), "--above", "0",
                                           "--keyspace", "a-map", "--keyspace", "queues"])
        if contents(new, count) != had:
            sys.exit("the restored keyspaces differ")
    finally:
        new.end()
    return numbers


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--mib", type=int, default=2048, help="size of the data")
    parser.add_argument("--directory", type=Path, help="where the temporary directory is made")
    parser.set_defaults(size=100, groups=1, set=None)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.directory) as directory:
        keep(options, experiment(options, Path(directory)))


if __name__ == "__main__":
    main()
