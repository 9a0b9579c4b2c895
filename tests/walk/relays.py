"""The network. The cluster knows each node by the address of a relay, which can hold bytes back or flip bits."""

import contextlib
import os
import random
import socket
import struct
import time
from collections.abc import Callable

from harness import HOST
from journal import Journal

# Most pieces are heartbeats, which are mostly header. Without a higher chance for large ones, few values would be hit.
SMALL_FLIP_CHANCE = 0.01
LARGE_FLIP_CHANCE = 0.15
LARGE_BYTES = 512

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, INODE_OFFSET = 4, 20, 1, 84


class Network:
    """The faults that all relays obey. Nodes are named by the ids of their processes."""

    def __init__(self, journal: Journal, seed: int, nodes: Callable[[], list[int]]) -> None:
        self.journal = journal
        self.is_flipping = False
        self.cuts: frozenset[frozenset[int]] = frozenset()
        self.draw = random.Random(seed)
        self.nodes = nodes

    def cut(self, one: int, other: int) -> None:
        self.cuts |= {frozenset((one, other))}

    def mend(self) -> None:
        self.cuts = frozenset()


def inode_of(port: int, remote_port: int) -> int:
    """The inode of a socket on loopback, or 0. A socket that listens has the remote port 0. See sock_diag(7).

    `/proc/net/tcp` would tell, too, but so slowly on a busy host that connections time out behind it.
    """
    host, anything = socket.inet_aton(HOST), 0xFFFF_FFFF
    request = struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, anything)
    request += struct.pack("!HH16s16sIII", port, remote_port, host, host, 0, anything, anything)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(struct.pack("=IHHII", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0) + request)
        answer = kernel.recv(4096)
    is_found = struct.unpack_from("=H", answer, 4)[0] == SOCK_DIAG_BY_FAMILY
    return int(struct.unpack_from("=I", answer, INODE_OFFSET)[0]) if is_found else 0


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
        self.network, self.relay, self.near, self.port = relay.network, relay, near, port
        self._dialed_by: dict[int, bool] = {}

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
        target = self.relay.target
        while any(self._is_dialed_by(node) for cut in self.network.cuts if target in cut for node in cut - {target}):
            time.sleep(0.05)

    def _is_dialed_by(self, node: int) -> bool:
        """All dial from one address, and TLS hides their hellos. So only the kernel can tell them apart.

        Ask only for nodes that matter: on a busy host, asking for all stalls every link for seconds.
        """
        if node not in self._dialed_by:
            self._dialed_by[node] = has_open(node, f"socket:[{inode_of(self.port, self.relay.port)}]")
        return self._dialed_by[node]

    def _damage(self, piece: bytes) -> bytes:
        draw = self.network.draw
        if draw.random() >= (LARGE_FLIP_CHANCE if len(piece) >= LARGE_BYTES else SMALL_FLIP_CHANCE):
            return piece
        damaged, at = bytearray(piece), draw.randrange(len(piece))
        damaged[at] ^= 1 << draw.randrange(8)
        dialer = next(filter(self._is_dialed_by, self.network.nodes()), 0)
        kind = "flips between nodes" if dialer else "flips at clients"
        self.network.journal.count(kind)
        self.network.journal.say(f"flip in byte {at} of {len(piece)}, from {dialer} at port {self.relay.port}")
        return bytes(damaged)
