"""Processes under caps, and small clients for them."""

import base64
import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

MIB = 1 << 20
Json = dict[str, Any]


def demand(is_so: object, what: str) -> None:
    if not is_so:
        raise SystemExit(f"wrong: {what}")


def within(seconds: float, what: str, is_so: Callable[[], object]) -> float:
    """Returns the time that it took."""
    began = time.monotonic()
    while not is_so():
        demand(time.monotonic() - began < seconds, f"after {seconds} s, still not: {what}")
        time.sleep(0.2)
    return time.monotonic() - began


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Rig:
    """A cluster with a door and a gateway. Each process is known by a name, and keeps its port."""

    def __init__(self, margay: Path, folder: Path, cap: str) -> None:
        self.margay, self.folder, self.cap = margay, folder, cap
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.nodes: list[str] = []
        self.last_refusal = ""
        self._ports: dict[str, int] = {}
        self._groups: set[Path] = set()
        self._disks: list[Path] = []

    def port(self, name: str) -> int:
        if name not in self._ports:
            free = (it for it in range(24_000, 25_000) if it not in self._ports.values() and not is_open(it))
            self._ports[name] = next(free)
        return self._ports[name]

    def address(self, name: str) -> str:
        return f"127.0.0.1:{self.port(name)}"

    def run(self, *words: object, timeout: int = 60) -> tuple[int, str]:
        where = ["-e", ",".join(map(self.address, self.nodes))] if self.nodes else []
        line = [str(self.margay), *where, "--timeout", f"{timeout}s", *map(str, words)]
        done = subprocess.run(line, capture_output=True, text=True, errors="replace", timeout=600)
        return done.returncode, done.stdout if done.returncode == 0 else done.stdout + done.stderr

    def must(self, *words: object) -> str:
        code, said = self.run(*words)
        demand(code == 0, f"{words}: {said}")
        return said

    def ask(self, *words: object) -> Json:
        answer: Json = json.loads(self.must(*words, "-o", "json"))
        return answer

    def _capped(self, name: str, cap_bytes: int) -> list[str]:
        if self.cap == "ulimit":
            return ["prlimit", f"--data={cap_bytes}", "--nofile=1024"]
        is_first_version = Path("/sys/fs/cgroup/memory").is_dir()
        group = Path("/sys/fs/cgroup", "memory" * is_first_version, f"margay-pressure-{os.getpid()}-{name}")
        group.mkdir(exist_ok=True)
        self._groups.add(group)
        (group / ("memory.limit_in_bytes" if is_first_version else "memory.max")).write_text(str(cap_bytes))
        return ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec prlimit --nofile=1024 "$@"', str(group)]

    def _start(self, name: str, cap_bytes: int, *words: str) -> None:
        line = [*self._capped(name, cap_bytes), str(self.margay), "--parent", str(os.getpid()), *words]
        with (self.folder / f"{name}.log").open("a") as log:
            self.processes[name] = subprocess.Popen(line, stdout=log, stderr=log)
        within(60, f"{name} listens", lambda: is_open(self.port(name)))

    def format_on_small_disk(self, name: str, size_bytes: int) -> None:
        data = self.folder / name
        data.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size_bytes}", "tmpfs", data], check=True)
        self._disks.append(data)
        self.must("format", "--data", data)

    def start_node(self, name: str, cap_bytes: int) -> None:
        data = self.folder / name
        if not data.exists():
            self.must("format", "--data", data)
        place = ["--data", str(data), "--set", f"listen={self.address(name)}"]
        self._start(name, cap_bytes, "run", *place, "--profile", "laptop", "--cores", "anywhere:1")

    def form(self, cap_bytes: int) -> None:
        names = ["n1", "n2", "n3"]
        for name in names:
            self.start_node(name, cap_bytes)
        self.nodes = names
        self.must("bootstrap", "--name", "pressure", "--nodes", ",".join(map(self.address, names)))
        for verb in "etcd", "gateway":
            self._start(verb, 1024 * MIB, verb, "--listen", self.address(verb), "-e", self.address("n1"))

    def _post(self, name: str, path: str, body: Json) -> tuple[int, Json]:
        connection = http.client.HTTPConnection("127.0.0.1", self.port(name), timeout=60)
        try:
            connection.request("POST", path, json.dumps(body))
            response = connection.getresponse()
            text = response.read()
            if response.status != 200:
                self.last_refusal = response.getheader("margay-full") or text.decode()
            return response.status, json.loads(text)
        finally:
            connection.close()

    def door(self, path: str, body: Json) -> tuple[int, Json]:
        return self._post("etcd", f"/v3/{path}", body)

    def gateway(self, path: str, body: Json) -> tuple[int, Json]:
        return self._post("gateway", f"/v1/{path}", body)

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def demand_alive(self) -> None:
        for name, process in self.processes.items():
            demand(process.poll() is None, f"{name} has ended with {process.returncode}")

    def peak_mib(self, name: str) -> int:
        self.demand_alive()
        status = Path(f"/proc/{self.processes[name].pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) >> 10

    def end(self) -> None:
        for name in list(self.processes):
            self.kill(name)
        for group in self._groups:
            group.rmdir()
        for disk in self._disks:
            subprocess.run(["umount", "--lazy", disk], check=True)
