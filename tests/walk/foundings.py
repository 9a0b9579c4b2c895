#!/usr/bin/env -S python3 -B
"""Nodes with empty directories found their cluster while they are killed, paused and cut off. See ../README.md."""

import argparse
import json
import os
import random
import signal
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import (
    Process, Wrong, demand, eventually, exchange, founding_settings, isolate, node_words, output, tied, verbs_of,
)

# A founding takes about so long once all nodes run, and each fault falls into that time.
FOUNDING_SECONDS = 0.25


class Node:
    def __init__(self, margay: Path, folder: Path, host: str, hosts: list[str]) -> None:
        self.host, self.log = host, folder / f"{host}.log"
        self.words = tied(margay, node_words(folder / host, f"{host}:7400", founding_settings(host, hosts), "laptop"))
        self.process = Process(self.words, self.log)

    def restart(self) -> None:
        self.process.end()
        self.process = Process(self.words, self.log)

    def cut(self, action: str) -> None:
        """Nobody reaches the node, while it still reaches the others."""
        output(["ip", "rule", action, "priority", "1", "to", self.host, "unreachable"])

    def ask(self, path: str) -> dict[str, list[object]]:
        self.process.demand_running(self.host)
        answer, content = exchange(f"{self.host}:2379", path, None if path == "/health" else "{}", 5)
        demand(answer.status == 200, f"{self.host}{path}: {content!r}")
        found: dict[str, list[object]] = json.loads(content)
        return found


def disturb(nodes: list[Node], chance: random.Random) -> None:
    for _ in range(chance.randint(2, 6)):
        time.sleep(chance.uniform(0, FOUNDING_SECONDS))
        fault, seconds = chance.choice(["kill", "kill", "pause", "cut"]), chance.uniform(0, FOUNDING_SECONDS)
        victims = chance.sample(nodes, chance.choice([1, 1, 2, len(nodes)]))
        for is_beginning in True, False:
            for node in victims:
                if fault == "cut":
                    node.cut("add" if is_beginning else "del")
                elif fault == "pause":
                    node.process.send_signal(signal.SIGSTOP if is_beginning else signal.SIGCONT)
                else:
                    (node.process.end if is_beginning else node.restart)()
            time.sleep(seconds * is_beginning)


def found(margay: Path, folder: Path, seed: int) -> None:
    chance = random.Random(seed)
    hosts = [f"127.0.1.{number}" for number in range(1, chance.choice([3, 3, 3, 5]) + 1)]
    nodes = [Node(margay, folder, host, hosts) for host in chance.sample(hosts, len(hosts))]
    try:
        disturb(nodes, chance)
        for node in nodes:
            eventually(f"{node.host} is healthy", lambda: node.ask("/health"))
        # The command refuses endpoints of different clusters.
        keyspaces = verbs_of(margay, ",".join(hosts))("keyspace", "list", "-o", "json").json()["keyspaces"]
        demand(len(keyspaces) == 1, f"keyspaces: {keyspaces}")
        lists = [node.ask("/v3/cluster/member/list")["members"] for node in nodes]
        demand(all(it == lists[0] and len(it) == len(nodes) for it in lists), f"members: {lists}")
    except Wrong as wrong:
        logs = "".join(f"\n--- {node.host}\n{node.log.read_text()[-3000:]}" for node in nodes)
        raise Wrong(f"{logs}\n{wrong}\nagain: {sys.argv[0]} --seed {seed} --count 1") from None
    finally:
        for node in nodes:
            node.process.end()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, default=Path("target/debug/margay"))
    parser.add_argument("--seed", type=int, default=1, help="of the first founding")
    parser.add_argument("--count", type=int, default=200)
    options = parser.parse_args()
    isolate(*(["--map-current-user", "--keep-caps"] if os.getuid() else []))
    # The rule for local addresses comes first, unless it is moved.
    output(["ip", "rule", "add", "priority", "2", "lookup", "local"])
    output(["ip", "rule", "del", "priority", "0"])
    for seed in range(options.seed, options.seed + options.count):
        with tempfile.TemporaryDirectory(prefix="margay-founding-") as folder:
            found(options.margay.resolve(), Path(folder), seed)
    print(f"{options.count} foundings from seed {options.seed} have made one cluster and one store each")


if __name__ == "__main__":
    main()
