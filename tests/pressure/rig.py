"""Processes under caps, and small clients for them."""

import base64
import json
import os
import socket
from collections import defaultdict
from pathlib import Path
from typing import Any

from harness import (
    HOST, Answer, Process, Words, bootstrap, claim_port, exchange, format_node, node_words, output, tied, verbs_of,
    within,
)

MIB = 1 << 20
Json = dict[str, Any]


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


class Rig:
    """A cluster with a door and a gateway. Each process is known by a name, and keeps its port."""

    def __init__(self, margay: Path, folder: Path, cap: str) -> None:
        self.margay, self.folder, self.cap = margay, folder, cap
        self.processes: dict[str, Process] = {}
        self.nodes = ["n1", "n2", "n3"]
        self.endpoints = self.last_refusal = ""
        self.ports: dict[str, int] = defaultdict(claim_port)
        self._groups: set[Path] = set()
        self._disks: list[Path] = []

    def address(self, name: str) -> str:
        return f"{HOST}:{self.ports[name]}"

    def verb(self, *words: object, timeout: int = 60) -> Answer:
        return verbs_of(self.margay, self.endpoints, timeout, 600)(*words)

    def run(self, *words: object, timeout: int = 60) -> tuple[int, str]:
        answer = self.verb(*words, timeout=timeout)
        return answer.code, answer.out if answer.is_done else answer.out + answer.err

    def must(self, *words: object) -> str:
        return self.verb(*words).must()

    def ask(self, *words: object) -> Json:
        answer: Json = json.loads(self.must(*words, "-o", "json"))
        return answer

    def _capped(self, name: str, cap_bytes: int, files: int) -> list[str]:
        if self.cap == "ulimit":
            return ["prlimit", f"--data={cap_bytes}", f"--nofile={files}"]
        is_first_version = Path("/sys/fs/cgroup/memory").is_dir()
        group = Path("/sys/fs/cgroup", "memory" * is_first_version, f"margay-pressure-{os.getpid()}-{name}")
        group.mkdir(exist_ok=True)
        self._groups.add(group)
        (group / ("memory.limit_in_bytes" if is_first_version else "memory.max")).write_text(str(cap_bytes))
        return ["sh", "-c", f'echo $$ > "$0/cgroup.procs" && exec prlimit --nofile={files} "$@"', str(group)]

    def start(self, name: str, words: Words, cap_bytes: int = 0, files: int = 1024) -> None:
        cap = self._capped(name, cap_bytes, files) if cap_bytes else []
        self.processes[name] = Process([*cap, *tied(self.margay, words)], self.folder / f"{name}.log")
        within(60, f"{name} listens", lambda: is_open(self.ports[name]))

    def format_on_small_disk(self, name: str, size_bytes: int) -> None:
        data = self.folder / name
        data.mkdir()
        output(["mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "tmpfs", data])
        self._disks.append(data)
        format_node(self.verb, data)

    def start_node(self, name: str, cap_bytes: int, shards: int = 1) -> None:
        data = self.folder / name
        if not data.exists():
            format_node(self.verb, data)
        words = node_words(data, self.address(name), profile="laptop", shards=shards)
        self.start(name, words, cap_bytes, 1024 * shards)

    def form(self, cap_bytes: int) -> None:
        for name in self.nodes:
            self.start_node(name, cap_bytes)
        self.endpoints = ",".join(map(self.address, self.nodes))
        bootstrap(self.verb, "pressure", self.endpoints)
        for verb, *flags in ("etcd", "--create"), ("gateway",):
            self.start(verb, [verb, *flags, "--listen", self.address(verb), "-e", self.address("n1")], 1024 * MIB)

    def _post(self, name: str, path: str, body: Json) -> tuple[int, Json]:
        response, text = exchange(self.address(name), path, json.dumps(body), 60)
        # A client resends a refused write until its deadline. If a resend is unanswered at that moment, the outcome is
        # unknown. Such an answer is not a refusal, so it names no nodes.
        is_unknown = response.status == 504 or b"etcdserver: request timed out" in text
        if response.status != 200 and not is_unknown:
            self.last_refusal = response.getheader("margay-full") or text.decode()
        return response.status, json.loads(text)

    def door(self, path: str, body: Json) -> tuple[int, Json]:
        return self._post("etcd", f"/v3/{path}", body)

    def gateway(self, path: str, body: Json) -> tuple[int, Json]:
        return self._post("gateway", f"/v1/{path}", body)

    def kill(self, name: str) -> None:
        self.processes.pop(name).end()

    def demand_alive(self) -> None:
        for name, process in self.processes.items():
            process.demand_running(name)

    def peak_mib(self, name: str) -> int:
        self.demand_alive()
        return int(self.processes[name].peak_mib())

    def end(self) -> None:
        for name in list(self.processes):
            self.kill(name)
        for group in self._groups:
            group.rmdir()
        for disk in self._disks:
            output(["umount", "--lazy", disk])
