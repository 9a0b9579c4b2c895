"""A backup of one moment, from nodes that have many shards and are far away."""

import asyncio
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, closing, suppress
from functools import partial

from rig import Rig, demand, is_open, within

NODES = ["n1", "n2", "n3"]
SHARDS = 8
ROUND_TRIP_SECONDS = 0.04
GROUPS = SHARDS * len(NODES)


async def forward_late(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    """Reads on while earlier bytes wait, so that their delays do not add up."""
    clock = asyncio.get_running_loop().time
    under_way: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def take() -> None:
        with suppress(OSError):
            while data := await source.read(1 << 16):
                under_way.put_nowait((clock() + ROUND_TRIP_SECONDS / 2, data))
        under_way.put_nowait((clock(), b""))

    async def deliver() -> None:
        with closing(sink):
            while True:
                due, data = await under_way.get()
                await asyncio.sleep(due - clock())
                if not data or sink.is_closing():
                    return
                sink.write(data)

    await asyncio.gather(take(), deliver())


async def relay(port: int, from_caller: asyncio.StreamReader, to_caller: asyncio.StreamWriter) -> None:
    with closing(to_caller), suppress(OSError, asyncio.CancelledError):
        from_node, to_node = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(forward_late(from_caller, to_node), forward_late(from_node, to_caller))


async def serve_relays(ports: dict[int, int], is_over: threading.Event) -> None:
    async with AsyncExitStack() as servers:
        for outer, inner in ports.items():
            servers.callback((await asyncio.start_server(partial(relay, inner), "127.0.0.1", outer)).close)
        await asyncio.to_thread(is_over.wait)


def start(rig: Rig, name: str, *words: str) -> None:
    """Without the caps of the rig, which allow too few open files for so many shards."""
    line = [str(rig.margay), "--parent", str(os.getpid()), *words]
    with (rig.folder / f"{name}.log").open("a") as log:
        rig.processes[name] = subprocess.Popen(line, stdout=log, stderr=log)
    within(60, f"{name} listens", lambda: is_open(rig.port(name)))


def form(rig: Rig) -> None:
    """The nodes know each other by the addresses of their relays, and so do all clients."""
    for name in NODES:
        rig.must("format", "--data", rig.folder / name)
        place = ["--data", str(rig.folder / name), "--set", f"listen={rig.address(name)}"]
        size = ["--cores", f"anywhere:{SHARDS}", "--set", "log.segment_bytes=4MiB"]
        start(rig, name, "run", *place, *size, "--profile", "wan")
    rig.nodes = [f"relay-{it}" for it in NODES]
    relays = ",".join(map(rig.address, rig.nodes))
    rig.must("bootstrap", "--name", "pressure", "--nodes", relays)
    rig.must("keyspace", "create", "map", "--machine", "map", "--groups", GROUPS)
    start(rig, "gateway", "gateway", "--listen", rig.address("gateway"), "-e", relays)


def distant(rig: Rig) -> None:
    ports = {rig.port(f"relay-{it}"): rig.port(it) for it in NODES}
    is_saved, is_over = threading.Event(), threading.Event()
    written = [0] * GROUPS

    def write(writer: int) -> None:
        while not is_saved.wait(0.1):
            key = f"{writer}-{written[writer] % 10}"
            status, answer = rig.gateway(f"map/commands/Put?key={key}", {"key": key, "value": "x"})
            demand(status == 200, f"a write is refused: {answer}")
            written[writer] += 1

    def save_under_writes(pool: ThreadPoolExecutor) -> None:
        writers = [pool.submit(write, it) for it in range(GROUPS)]
        try:
            within(60, "all keys are written", lambda: min(written) >= 10)
            rig.must("health", "--wait")
            before = sum(written)
            rig.must("backup", "create", "--to", rig.folder / "backup", "--one-moment")
            print(f"{sum(written) - before} writes during the backup")
        finally:
            is_saved.set()
            for writer in writers:
                writer.result()

    with ThreadPoolExecutor(GROUPS + 1) as pool:
        relays = pool.submit(asyncio.run, serve_relays(ports, is_over))
        try:
            form(rig)
            save_under_writes(pool)
        finally:
            is_over.set()
            relays.result()
    verified = rig.must("backup", "verify", rig.folder / "backup")
    demand("all groups are of one moment" in verified, verified)
