"""A door and a gateway with careless callers, beside a lease and a lock."""

import asyncio
import contextlib
import json
import resource
import sys
import time
from collections.abc import Awaitable, Callable

from harness import Process, demand
from rig import MIB, Rig, b64

CALLERS = 100
# The default for a process with 1 GiB.
BUDGET_MIB = 512
HOLD_SECONDS = 7
UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
UPGRADE += "Sec-WebSocket-Key: " + b64(bytes(16))

# The neighbour is a process of its own, so that the crowd does not hold it up.
NEIGHBOUR = r"""
import http.client, json, socket, sys, threading, time
door, gateway, lease, upgrade = sys.argv[1:]
def renew():
    connection = http.client.HTTPConnection("127.0.0.1", int(door))
    while True:
        connection.request("POST", "/v3/lease/keepalive", json.dumps({"ID": lease}))
        connection.getresponse().read()
        time.sleep(1.6)
threading.Thread(target=renew, daemon=True).start()
holder = socket.create_connection(("127.0.0.1", int(gateway)))
stream = holder.makefile("rb")
holder.sendall(f"GET /v1/locks/session HTTP/1.1\r\nHost: localhost\r\n{upgrade}\r\n\r\n".encode())
while stream.readline().strip():
    pass
def send(kind, data):
    holder.sendall(bytes([128 + kind, 128 + len(data)]) + bytes(4) + data)
send(1, b'{"command": "Acquire", "input": {"name": "held"}}')
while head := stream.read(2):
    data = stream.read(head[1] if head[1] < 126 else int.from_bytes(stream.read(2), "big"))
    if head[0] & 15 == 9:
        send(10, data)
    elif b"Granted" in data:
        print(flush=True)
"""

Caller = Callable[[], Awaitable[str]]


def request(path: str, body: object, length: int | None = None) -> bytes:
    text = body if isinstance(body, str) else json.dumps(body)
    return f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length or len(text)}\r\n\r\n{text}".encode()


def socket_with(keyspace: str, message: object, count: int) -> bytes:
    """The start of a WebSocket that sends one message many times."""
    text = json.dumps(message).encode()
    frame = b"\x81\xff" + len(text).to_bytes(8, "big") + bytes(4) + text
    return f"GET /v1/{keyspace}/session HTTP/1.1\r\nHost: localhost\r\n{UPGRADE}\r\n\r\n".encode() + frame * count


def caller(port: int, sent: bytes, manner: str) -> Caller:
    """Sends these bytes. Then it `asks` for the status, `holds` the connection without reading, or `vanishes`."""

    async def call() -> str:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=1024)
        with contextlib.suppress(OSError, TimeoutError, EOFError), contextlib.closing(writer):
            async with asyncio.timeout(HOLD_SECONDS if manner == "holds" else 40):
                head, blank, rest = sent.partition(b"\r\n\r\n")
                writer.write(head + blank)
                if b"Upgrade" in head:
                    await reader.readuntil(blank)
                writer.write(rest)
                await writer.drain()
                if manner == "asks":
                    return (await reader.readline()).decode()[9:12] or "closed"
                await asyncio.sleep(HOLD_SECONDS * (manner == "holds"))
        writer.transport.abort()
        return manner if manner != "asks" else "closed"

    return call


def kinds(door: int, gateway: int) -> dict[str, list[Caller]]:
    put = {"key": b64(b"big"), "value": b64(bytes(1_570_000))}
    command = {"key": "big", "value": "x" * 1_048_000}
    txn, puts, get = "/v3/kv/txn", "/v1/map/commands/Put", "/v1/map/queries/Get"
    scan = {"key": b64(b"wide"), "range_end": b64(b"widf")}
    watch = {"command": "Watch", "input": {"key": "big", "reach": "Key"}}

    def both(at_door: bytes, at_gateway: bytes, manner: str, count: int = CALLERS) -> list[Caller]:
        return [caller(door, at_door, manner), caller(gateway, at_gateway, manner)] * count

    largest = request("/v3/kv/put", put), request(puts, command)
    endless = [request(path, " " * (size - 1), size) for path, size in ((txn, 4 * MIB), (puts, 2 * MIB))]
    items = request(txn, '{"compare":[' + "{}," * 1_390_000 + "{}]}"), request(puts, "[" + '{"":0},' * 299_000 + "0]")
    watchers = request("/v3/watch", {"create_request": {"key": put["key"]}}), socket_with("map", watch, 1)
    queries = socket_with("map", {"query": "Get", "input": {"key": "big"}}, 300)
    return {
        "largest writes": both(*largest, "asks"),
        "callers that vanish": both(*largest, "vanishes"),
        "bodies without an end": both(endless[0], endless[1], "holds"),
        "empty items": both(*items, "asks"),
        "one byte too many": both(request(txn, " " * (4 * MIB + 1)), request(puts, " " * (2 * MIB + 1)), "asks"),
        "answers that nobody reads": both(request("/v3/kv/range", scan), request(get, {"key": "big"}) * 20, "holds"),
        "sockets that do not read": [caller(gateway, queries, "holds")] * CALLERS,
        "watchers that do not read": both(*watchers, "holds") + both(*largest, "asks"),
        "silent connections": both(b"", b"", "holds", 1_200),
    }


async def at_once(callers: list[Caller]) -> list[str]:
    return await asyncio.gather(*(it() for it in callers))


def crowding(rig: Rig) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rig.form(4096 * MIB)
    for name, machine in ("map", "map"), ("locks", "lock"):
        rig.must("keyspace", "create", name, "--machine", machine)
    for key in range(60):
        rig.door("kv/put", {"key": b64(b"wide%d" % key), "value": b64(bytes(MIB))})
    lease = rig.door("lease/grant", {"TTL": 5})[1]["ID"]
    rig.door("kv/put", {"key": b64(b"leader"), "lease": lease})
    door, gateway = rig.ports["etcd"], rig.ports["gateway"]
    line = [sys.executable, "-c", NEIGHBOUR, str(door), str(gateway), lease, UPGRADE]
    neighbour = rig.processes["neighbour"] = Process(line, stderr=None)
    demand(neighbour.stdout and neighbour.stdout.readline(), "the neighbour gets no lock")
    each = kinds(door, gateway)
    for name, callers in [*each.items(), ("all at once", sum(each.values(), []))]:
        began = time.monotonic()
        ends = asyncio.run(at_once(callers))
        peaks = [rig.peak_mib(it) for it in ("etcd", "gateway")]
        counts = {it: ends.count(it) for it in sorted(set(ends))}
        print(f"{name}: {counts} in {time.monotonic() - began:.0f} s; peaks {peaks} MiB", flush=True)
        demand(max(peaks) <= BUDGET_MIB + 128, "the budget is exceeded")
        demand(rig.run("kv", "get", "etcd", "leader")[0] == 0, "the lease is lost")
        demand(rig.run("lock", "--no-wait", "held", "--", "true")[0] != 0, "the lock is lost")
