#!/usr/bin/env python3
"""Nodes that are far apart serve a load, and should keep their leaders.

    cargo build --release -p margay -p loadgen
    tuning/far_apart.py --binaries target/release

Three nodes run on loopback, each behind a proxy that delays all bytes by `--delay-ms` in each direction. So a round
trip takes twice that, also for clients. The proxies lose nothing. `loadgen run --check` runs for `--minutes`.

Printed: the throughput, the latencies, and how many terms have begun under the load. It fails if any has, or if a
command was lost or applied twice.
"""

import argparse
import asyncio
import contextlib
import json
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from cluster import STEP_SECONDS_MAX, Node, free_port, keep, parser_of, run_to_end

LOOPBACK = "127.0.0.1"
PIECE_BYTES = 1 << 16
PIECES_UNDER_WAY_MAX = 4096
# Longer than a leader stays away from its group's home, so that no planned hand-over is counted.
SETTLING_SECONDS = 40


async def carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    """One direction of a connection. Its end is delayed like its bytes."""
    under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(PIECES_UNDER_WAY_MAX)

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while piece := await source.read(PIECE_BYTES):
                await under_way.put((time.monotonic() + delay, piece))
        await under_way.put((time.monotonic() + delay, b""))

    receiving = asyncio.create_task(receive())
    with contextlib.suppress(OSError):
        while True:
            due, piece = await under_way.get()
            await asyncio.sleep(due - time.monotonic())
            if not piece:
                break
            sink.write(piece)
            await sink.drain()
    receiving.cancel()
    sink.close()


def proxy(address: str, delay: float) -> str:
    """Starts a proxy for a node, which ends with this process. Returns its address."""
    port, target = free_port(), int(address.rsplit(":", 1)[1])

    async def connect(near: asyncio.StreamReader, back: asyncio.StreamWriter) -> None:
        try:
            far, forth = await asyncio.open_connection(LOOPBACK, target)
        except OSError:
            back.close()
            return
        await asyncio.gather(carry(near, forth, delay), carry(far, back, delay))

    loop = asyncio.new_event_loop()
    loop.run_until_complete(asyncio.start_server(connect, LOOPBACK, port))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return f"{LOOPBACK}:{port}"


def experiment(options: argparse.Namespace, endpoints: str) -> dict[str, Any]:
    def ask(*words: str) -> Any:
        common = ["-e", endpoints, "-o", "json", "--timeout", "60s"]
        return json.loads(run_to_end([options.binaries / "margay", *words, *common]))

    def terms() -> int:
        return sum(int(group["term"]) for group in ask("group", "list")["groups"])

    ask("bootstrap", "--name", "far", "--nodes", endpoints)
    ask("keyspace", "create", "bench", "--machine", "bench", "--groups", str(options.groups))
    time.sleep(SETTLING_SECONDS)
    before, seconds = terms(), round(options.minutes * 60)
    load = [options.binaries / "loadgen", "run", "-e", endpoints, "-o", "json", "--keyspace", "bench", "--check",
            "--groups", options.groups, "--clients", 64, "--in-flight", 16, "--duration", f"{seconds}s"]
    report = json.loads(run_to_end(load, timeout=seconds + STEP_SECONDS_MAX))
    return {"minutes": options.minutes, "delay_ms": options.delay_ms, "elections": terms() - before,
            "timing": ask("status")["timing"], "write": report["operations"]["write"], "check": report["check"]}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--delay-ms", type=float, default=100, help="in each direction")
    parser.add_argument("--profile", default="wan", help="of the nodes")
    parser.add_argument("--groups", type=int, default=8)
    options = parser.parse_args()
    options.binaries = Path(options.binaries)
    with tempfile.TemporaryDirectory(prefix="margay-far-apart-") as directory:
        nodes = [Node(options.binaries / "margay", Path(directory), name, None) for name in ("n1", "n2", "n3")]
        try:
            for node in nodes:
                node.profile = options.profile
                node.start()
            row = experiment(options, ",".join(proxy(node.address, options.delay_ms / 1000) for node in nodes))
        finally:
            for node in nodes:
                node.stop()
    keep(options, row)
    write = row["write"]
    print(f"{options.minutes:g} minutes with {options.delay_ms:g} ms each way and an election timeout of "
          f"{row['timing'][0]['election_timeout_ms']} ms: {write['per_s']:,.0f} commands a second, "
          f"p50 {write['latency_us']['p50'] / 1000:.0f} ms, p99 {write['latency_us']['p99'] / 1000:.0f} ms, "
          f"{row['elections']} elections")
    if not row["check"]["applied_exactly_once"]:
        sys.exit("a command was lost or applied twice")
    if row["elections"]:
        sys.exit("a group has changed its term")


if __name__ == "__main__":
    main()
