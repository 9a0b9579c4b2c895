"""The two stores that `run` and `compare` start, in a network namespace that has only loopback."""

import argparse
import json
import os
import shutil
import signal
import sys
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from harness import (
    Process, Words, Wrong, bootstrap, eventually, exchange, format_node, isolate, new_address, node_words, output,
    verbs_of,
)

HERE = Path(__file__).resolve().parent
# Not below the repository: Patroni runs as the user postgres, who must be able to read it.
TOOLS = Path(os.environ.get("TOOLS") or Path(os.environ.get("TMPDIR", "/tmp")) / "margay-judges").resolve()
JUDGE = TOOLS / "judge"
DEBIAN = TOOLS / "deb/root/usr/bin"
# Several threads, also on a host with few cores.
JUDGED_DOOR = ("--threads", "3")
ETCD: Words = [JUDGE, "etcd", "--watch-progress-notify-interval", "1s"]


def ask(address: str, path: str, body: object = None, token: str = "", seconds: float = 10) -> bytes:
    headers = {"Authorization": token} if token else {}
    answer, content = exchange(address, path, None if body is None else json.dumps(body), seconds, headers)
    if answer.status != 200:
        raise Wrong(f"{address}{path}: {answer.status} {content!r}")
    return content


class Server:
    """A process that can be killed and started again."""

    def __init__(self, address: str, command: Words, log: Path) -> None:
        self.address, self.command, self.log = address, command, log
        self.start()

    def start(self) -> None:
        self.process = Process(self.command, self.log)

    def kill(self) -> None:
        self.process.end()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(60)

    def demand_running(self) -> None:
        self.process.demand_running(self.log.stem)

    def await_health(self) -> None:
        eventually(f"{self.log.stem} serves", lambda: self.process.poll() is not None or ask(self.address, "/health"))
        self.demand_running()


class Store:
    """A new store for the length of a `with`. Its data is deleted then, and its logs stay in the directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.data = directory / "data"
        self.servers: list[Server] = []
        self.nodes: list[Server] = []
        # Those that speak etcd's API.
        self.doors: list[Server] = []
        # If the doors have TLS: the files of a client, by the names of etcdctl's options `cacert`, `cert` and `key`.
        self.tls_files: dict[str, str] = {}

    def endpoints(self) -> list[str]:
        return [door.address for door in self.doors]

    def __enter__(self) -> Self:
        self.data.mkdir(parents=True)
        try:
            self.form()
            for door in self.doors:
                door.await_health()
        except BaseException:
            self.end()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None) -> None:
        try:
            if error is None:
                for server in self.servers:
                    server.demand_running()
        finally:
            self.end()

    def end(self) -> None:
        for server in self.servers:
            server.kill()
        shutil.rmtree(self.data)

    def start(self, name: str, address: str, command: Words) -> Server:
        self.servers.append(Server(address, command, self.directory / f"{name}.log"))
        return self.servers[-1]

    def retire(self, server: Server) -> None:
        """Stops it in order, and for good."""
        server.stop()
        self.servers.remove(server)

    def form(self) -> None:
        raise NotImplementedError

    def leader(self) -> Server:
        raise NotImplementedError

    def join(self) -> None:
        raise Wrong("only a Margay cluster is joined here")


class Margay(Store):
    """Three nodes and some doors."""

    def __init__(self, directory: Path, binary: Path, doors: int, door_flags: tuple[str, ...] = JUDGED_DOOR) -> None:
        super().__init__(directory)
        self.binary, self.door_count, self.door_flags = binary, doors, door_flags

    def add_node(self) -> Server:
        name, address = f"node{len(self.nodes) + 1}", new_address()
        format_node(verbs_of(self.binary, seconds=120), self.data / name)
        self.nodes.append(self.start(name, address, [self.binary, *node_words(self.data / name, address)]))
        return self.nodes[-1]

    def command(self, *words: str) -> Words:
        return [self.binary, *words, "-e", ",".join(node.address for node in self.nodes[:3])]

    def form(self) -> None:
        nodes = ",".join(self.add_node().address for _ in range(3))
        eventually("a cluster", lambda: bootstrap(verbs_of(self.binary, nodes, seconds=120), "judges", nodes))
        self.open_doors([new_address() for _ in range(self.door_count)], "--create")

    def open_doors(self, addresses: list[str], *flags: str) -> None:
        urls = ",".join(f"http://{address}" for address in addresses)
        for number, address in enumerate(addresses, 1):
            command = self.command("etcd", "--listen", address, "--keyspace", "etcd", "--progress-interval", "1s",
                                   "--advertise", urls, *self.door_flags, *flags)
            self.doors.append(self.start(f"door{number}", address, command))
        for door in self.doors:
            door.await_health()

    def led_group(self) -> Any:
        def find() -> Any:
            group = json.loads(output(self.command("group", "list", "--keyspace", "etcd", "-o", "json")))["groups"][0]
            return group.get("leader") and group
        return eventually("a leader", find)

    def leader(self) -> Server:
        # Nodes are numbered in the order in which they came.
        return self.nodes[int(self.led_group()["leader"]) - 1]

    def join(self) -> None:
        """A fourth node, of which no door was told, takes over the leader's replica."""
        address = self.add_node().address
        eventually("a fourth node", lambda: output(self.command("node", "join", address)))
        group = self.led_group()
        output(self.command("group", "move", str(group["group"]), "--from", str(group["leader"]), "--to", address))


class Etcd(Store):
    """Members of a real etcd, each a node and a door at once."""

    def __init__(self, directory: Path, members: int) -> None:
        super().__init__(directory)
        self.peers = {f"etcd{number + 1}": f"http://{new_address()}" for number in range(members)}

    def form(self) -> None:
        for name in self.peers:
            self.add_member(ETCD, name, new_address())

    def identity(self, name: str) -> Words:
        cluster = ",".join(f"{name}={url}" for name, url in self.peers.items())
        return ["--name", name, "--data-dir", self.data / name, "--initial-cluster", cluster,
                "--initial-advertise-peer-urls", self.peers[name]]

    def add_member(self, program: Words, name: str, address: str) -> None:
        self.nodes.append(self.start(name, address, [
            *program, *self.identity(name), "--listen-peer-urls", self.peers[name], "--log-level", "error",
            "--listen-client-urls", f"http://{address}", "--advertise-client-urls", f"http://{address}"]))
        self.doors = self.nodes

    def leader(self) -> Server:
        def leads(node: Server) -> bool:
            status = json.loads(ask(node.address, "/v3/maintenance/status", {}))
            return bool(status.get("leader") == status["header"]["member_id"])
        found: Server = eventually("a leader", lambda: next(filter(leads, self.nodes), None))
        return found


class Restored(Etcd):
    """One member of a real etcd that starts from a snapshot: 3.7, or Debian's older one."""

    def __init__(self, directory: Path, snapshot: Path, address: str, debian: bool = False) -> None:
        super().__init__(directory, 1)
        self.snapshot, self.address, self.debian = snapshot, address, debian

    def form(self) -> None:
        tool: Words = [DEBIAN / "etcdctl"] if self.debian else [JUDGE, "etcdutl"]
        output([*tool, "snapshot", "restore", self.snapshot, *self.identity("etcd1")])
        self.add_member([DEBIAN / "etcd"] if self.debian else ETCD, "etcd1", self.address)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return int(text)


def parser_of(about: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=about, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=lambda path: Path(path).resolve(), metavar="PATH",
                        default=HERE.parent.parent / "target/release/margay", help="default: target/release/margay")
    parser.add_argument("--directory", type=Path, metavar="PATH", help="where data and logs go; default: TMPDIR")
    return parser


def prepare(binary: Path | None) -> None:
    """Checks what is needed, and starts this program again in a network namespace of its own."""
    if not JUDGE.exists():
        sys.exit(f"{JUDGE} is missing: run {HERE / 'install'}, or set TOOLS")
    if binary and not binary.is_file():
        sys.exit(f"{binary} is missing: run `cargo build --release`, or give --binary")
    # A proxy cannot be reached from there, and the caller's settings are not meant for these stores.
    kept = {name: value for name, value in os.environ.items()
            if not name.lower().endswith("_proxy") and not name.startswith(("MARGAY_", "ETCD_", "ETCDCTL_"))}
    isolate(*(["--map-current-user", "--keep-caps"] if os.getuid() else []), environment={**kept, "TOOLS": str(TOOLS)})
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
