"""The network. The cluster knows each node by the address of a relay, which can hold bytes back or flip bits."""

import contextlib
import os
import random
import socket
import struct
import threading
import time
from collections.abc import Callable
from pathlib import Path

from children import HOST
from verdict import Journal

# Most pieces are heartbeats, which are mostly header. Without a higher chance for large ones, few values would be hit.
SMALL_FLIP_CHANCE = 0.01
LARGE_FLIP_CHANCE = 0.15
LARGE_BYTES = 512


class Network:
    """The faults that all relays obey. Nodes are named by the ids of their processes."""

    def __init__(self, journal: Journal, seed: int, nodes: Callable[[], list[int]]) -> None:
        self.journal = journal
        self.is_flipping = False
        self.cuts: frozenset[frozenset[int]] = frozenset()
        self.draw = random.Random(seed)
        self._nodes = nodes
        self._lock = threading.Lock()
        self._inodes: dict[tuple[int, int], str] = {}
        self._inodes_read = 0.0

    def cut(self, one: int, other: int) -> None:
        self.cuts |= {frozenset((one, other))}

    def mend(self) -> None:
        self.cuts = frozenset()

    def dialer(self, ports: tuple[int, int], accepted: float) -> int:
        """The node that has a connection between these ports, or 0 for a client.

        All dial from one address, and TLS hides their hellos. So only the kernel can tell them apart.
        """
        with self._lock:
            if self._inodes_read < accepted:
                self._inodes_read = time.monotonic()
                rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
                self._inodes = {(int(it[1][-4:], 16), int(it[2][-4:], 16)): it[9] for it in rows if it[9] != "0"}
            name = f"socket:[{self._inodes.get(ports)}]"
        return next((node for node in self._nodes() if has_open(node, name)), 0)


def has_open(process: int, name: str) -> bool:
    with contextlib.suppress(OSError):
        for entry in os.listdir(f"/proc/{process}/fd"):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{process}/fd/{entry}") == name:
                    return True
    return False


class Relay:
    """Passes connections on to one process. Once it is closed, its port refuses them, as that of a dead node does."""

    def __init__(self, network: Network, port: int, target_port: int, target: int) -> None:
        self.network, self.port, self.target_port, self.target = network, port, target_port, target
        self._listener = socket.create_server((HOST, port), backlog=512)
        self._accepter = network.journal.thread(self._accept)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._accepter.join()
        self._listener.close()

    def _accept(self) -> None:
        while True:
            try:
                near, (_, port) = self._listener.accept()
            except ConnectionAbortedError:
                continue
            except OSError:
                return
            self.network.journal.thread(Link(self, near, port).serve)


class Link:
    """One connection through a relay."""

    def __init__(self, relay: Relay, near: socket.socket, port: int) -> None:
        self.network, self.relay, self.near = relay.network, relay, near
        self._ports, self._accepted = (port, relay.port), time.monotonic()
        self._dialer: int | None = None

    def serve(self) -> None:
        with self.near as near, socket.socket() as far:
            self._outlast_cut()
            if far.connect_ex((HOST, self.relay.target_port)) != 0:
                near.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                return
            for end in near, far:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = self.network.journal.thread(lambda: self._pass_on(far, near))
            self._pass_on(near, far)
            back.join()

    def _pass_on(self, source: socket.socket, sink: socket.socket) -> None:
        try:
            while piece := source.recv(1 << 16):
                self._outlast_cut()
                sink.sendall(self._damage(piece) if self.network.is_flipping else piece)
            self._outlast_cut()
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            self._outlast_cut()
            for end in source, sink:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

    def _outlast_cut(self) -> None:
        """A cut is silent: neither bytes nor the end of the connection get through."""
        while self.network.cuts and frozenset((self._find_dialer(), self.relay.target)) in self.network.cuts:
            time.sleep(0.05)

    def _find_dialer(self) -> int:
        if self._dialer is None:
            self._dialer = self.network.dialer(self._ports, self._accepted)
        return self._dialer

    def _damage(self, piece: bytes) -> bytes:
        draw = self.network.draw
        if draw.random() >= (LARGE_FLIP_CHANCE if len(piece) >= LARGE_BYTES else SMALL_FLIP_CHANCE):
            return piece
        damaged, at = bytearray(piece), draw.randrange(len(piece))
        damaged[at] ^= 1 << draw.randrange(8)
        kind = "flips between nodes" if self._find_dialer() else "flips at clients"
        self.network.journal.count(kind)
        self.network.journal.say(f"flip in byte {at} of {len(piece)}, from {self._dialer} at port {self.relay.port}")
        return bytes(damaged)
