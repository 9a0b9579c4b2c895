#!/usr/bin/env -S python3 -B
"""Flips a bit in every byte of a small log in turn, on real files. Everything that was answered must survive.

    cargo build --release -p margay
    sudo tuning/flips.py --binaries target/release

Three nodes store three keys and are killed. In each round they start from a copy of their files, each with one flipped
bit. The three bits are a third of the log apart, so the rounds cover each position of the log on one of the nodes.
Where two nodes lost what nobody can send, such as a vote, the round follows `margay recover plan`.

A round mostly waits for elections, so several run side by side. The files name the addresses of the nodes. Each lane
therefore has a network name space with its own loopback, and that takes root.
"""

import ctypes
import json
import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

from cluster import Node, keep, parser_of, run_to_end
from harness import bootstrap, verbs_of

KEYS = ["ada", "edsger", "grace"]
SETTINGS = ["log.segment_bytes=4MiB"]
# Bytes that are in use if one of them is not zero.
LINE_BYTES = 32
CLONE_NEWNET = 0x40000000
TRIES_MAX = 6


def ask(nodes, *arguments):
    return verbs_of(nodes[0].margay, ",".join(node.address for node in nodes), 8)(*arguments)


def write_logs(nodes):
    try:
        for node in nodes:
            node.start()
        time.sleep(2)  # until they listen
        bootstrap(lambda *words: ask(nodes, *words), "tuning", ",".join(node.address for node in nodes))
        steps = [["keyspace", "create", "kv", "--machine", "map"],
                 *(["kv", "put", "kv", key, "here"] for key in KEYS), ["health", "--wait"]]
        for step in steps:
            ask(nodes, *step).must()
        # Damage in the very last write looks like a torn one: the nodes get time to write their witnesses.
        time.sleep(0.5)
    finally:
        for node in nodes:
            node.stop()


def used_bytes(node):
    """Every byte of its log that is in use: file, offset and value."""
    used = []
    for path in sorted(node.data.glob("log-0/*.segment")):
        content = path.read_bytes()
        for start in range(0, len(content), LINE_BYTES):
            if any(line := content[start:start + LINE_BYTES]):
                used += [(path.relative_to(node.data), at, byte) for at, byte in enumerate(line, start)]
    return used


def copy(source, target):
    shutil.rmtree(target, ignore_errors=True)
    run_to_end(["cp", "-a", "--sparse=always", source, target])


def outcome(nodes):
    """`kept`, `decided` if it took an operator, or what went wrong."""
    good = "kept"
    for _ in range(TRIES_MAX):
        listed = ask(nodes, "kv", "list", "kv")
        if listed.is_done:
            is_whole = all(key in listed.out for key in KEYS) and listed.out.count("here") == len(KEYS)
            return good if is_whole else f"keys are lost: {listed.out}"
        plan = json.loads(ask(nodes, "recover", "plan", "-o", "json").out or "{}")
        for stuck in plan.get("groups", []):
            ask(nodes, "recover", "apply", stuck["group"], "--keep", stuck["best"], "--yes")
            good = "decided"
    return f"no answer: {listed.err}"


def lane(nodes, used, rounds):
    """The outcomes of these rounds. It runs in a process of its own."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNET):
        sys.exit("this host makes no network name spaces")
    run_to_end(["ip", "link", "set", "lo", "up"])
    directory = Path(tempfile.mkdtemp(dir=nodes[0].data.parent))
    for node in nodes:
        copy(node.data, directory / f"{node.name}.copy")
        node.data, node.log = directory / node.name, directory / node.log.name
    outcomes = []
    for at in rounds:
        flips = [own[(at + place * len(own) // 3) % len(own)] for place, own in enumerate(used)]
        try:
            for node, (path, offset, byte) in zip(nodes, flips):
                copy(node.data.with_suffix(".copy"), node.data)
                with open(node.data / path, "r+b") as file:
                    os.pwrite(file.fileno(), bytes([byte ^ 1 << at % 8]), offset)
                node.log.unlink(missing_ok=True)
                node.start()
            outcomes.append(outcome(nodes))
        finally:
            for node in nodes:
                node.stop()
        if outcomes[-1] not in ("kept", "decided"):
            logs = [node.log.read_text() for node in nodes]
            print(f"round {at}, {flips}: {outcomes[-1]}", *logs, sep="\n", flush=True)
        elif at % 500 == 0:
            print(f"round {at} of {rounds.stop}", flush=True)
    return outcomes


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--lanes", type=int, default=6, help="rounds that run side by side")
    parser.add_argument("--step", type=int, default=1, help="distance between the bytes that are tried")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("network name spaces take root")
    with tempfile.TemporaryDirectory(prefix="margay-flips-") as directory:
        margay = str(Path(options.binaries) / "margay")
        nodes = [Node(margay, Path(directory), name, None, SETTINGS) for name in ("n1", "n2", "n3")]
        write_logs(nodes)
        used = [used_bytes(node) for node in nodes]
        rounds = range(0, max(map(len, used)) // 3 + 1, options.step)
        with ProcessPoolExecutor(options.lanes, get_context("fork")) as pool:
            lanes = [pool.submit(lane, nodes, used, rounds[at::options.lanes]) for at in range(options.lanes)]
            outcomes = [each for done in lanes for each in done.result()]
    row = {"bytes": list(map(len, used)), "kept": outcomes.count("kept"), "decided": outcomes.count("decided")}
    row["failed"] = len(outcomes) - row["kept"] - row["decided"]
    print(f"logs of {row['bytes']} bytes, {len(outcomes)} rounds: {row['kept']} served all keys by themselves, "
          f"{row['decided']} after `recover apply`, {row['failed']} failed")
    keep(options, row)
    sys.exit(1 if row["failed"] else 0)


if __name__ == "__main__":
    main()
