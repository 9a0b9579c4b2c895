"""Loopback: a namespace of one's own, ports, requests and delays."""

import asyncio
import contextlib
import http.client
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Mapping

from .process import output

HOST = "127.0.0.1"
# Below the ports of outgoing connections, and above those of the recipes in `tests/etcd`.
PORTS = range(24_000, 32_768)
# What a request can end with when its server is restarted.
BROKEN = (OSError, http.client.HTTPException)
PIECE_BYTES = 1 << 16
PIECES_UNDER_WAY_MAX = 4096

_claims: dict[int, socket.socket | None] = {}


def is_isolated() -> bool:
    return os.environ.get("HARNESS_ISOLATED") == str(os.getpid())


def isolate(*flags: str, environment: Mapping[str, str] = os.environ) -> None:
    """Starts this script again in a network that has only loopback. The flags are further ones of `unshare`."""
    if not is_isolated():
        os.execvpe("unshare", ["unshare", "--net", *flags, sys.executable, "-B", *sys.argv],
                   {**environment, "HARNESS_ISOLATED": str(1 if "--pid" in flags else os.getpid())})
    output(["ip", "link", "set", "lo", "up"])


def claim_port() -> int:
    """Claims a port until the script ends, in the same way as `src/testing/port.rs`."""
    for port in (it for it in random.SystemRandom().choices(PORTS, k=1000) if it not in _claims):
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as claim, socket.socket() as probe:
            claim.bind(f"\0margay-port-{port}")
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((HOST, port))
            # Without rivals, a script that forms hundreds of clusters can save the descriptors.
            _claims[port] = None if is_isolated() else claim.dup()
            return port
    raise OSError("no port is free")


def new_address() -> str:
    return f"{HOST}:{claim_port()}"


def exchange(address: str, path: str, body: str | None, seconds: float,
             headers: Mapping[str, str] | None = None) -> tuple[http.client.HTTPResponse, bytes]:
    """A POST, or without a body a GET, on a connection of its own."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=seconds)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return response, response.read()


def delayed(address: str, delay: float) -> str:
    """Starts a proxy that delays all bytes in each direction, and ends with this process. Returns its address."""
    port, target = claim_port(), int(address.rsplit(":", 1)[1])

    async def connect(near: asyncio.StreamReader, back: asyncio.StreamWriter) -> None:
        try:
            far, forth = await asyncio.open_connection(HOST, target)
        except OSError:
            back.close()
            return
        await asyncio.gather(carry(near, forth, delay), carry(far, back, delay))

    loop = asyncio.new_event_loop()
    loop.run_until_complete(asyncio.start_server(connect, HOST, port))
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return f"{HOST}:{port}"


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
