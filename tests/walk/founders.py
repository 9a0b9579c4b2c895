"""The nodes of one walk of `foundings.py`, and the checks that must hold in all of its scenes."""

import asyncio
import base64
import contextlib
import json
import os
import random
import re
import shutil
import signal
import threading
import time
from pathlib import Path
from typing import Any

from harness import Answer, Process, demand, eventually, exchange, founding_settings, node_words, output, tied
from harness.network import carry

NODES_MAX = 7
# These warnings describe the disk of the host that runs the walk, and not the cluster.
HOST_WARNINGS = {137, 138}
FORMED = re.compile(r"cluster \S+ \((\S+)\) is formed")
# The nice value of the script's threads. Nodes and other child processes keep the normal value of 0.
SCRIPT_NICE = -20
LAG_SAMPLE_SECONDS = 0.1


def raise_thread_priority() -> None:
    """Lets the calling thread run before other processes of a busy host, if the user is allowed to do that.

    The relays are the network of the distant nodes. A relay that waits for a processor adds seconds to each round trip,
    so no connection completes its hello in time. Every busy thread of the script must call this function, because a
    thread that waits for a processor may hold Python's global interpreter lock, which the relays need.
    """
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, SCRIPT_NICE)


class Subnet:
    """The loopback addresses of one walk at a time. Each node also has a name, which leads to it through a relay."""

    def __init__(self, number: int) -> None:
        self.hosts = [f"127.{number}.1.{it}" for it in range(1, NODES_MAX + 1)]
        self.relays = [f"127.{number}.2.{it}" for it in range(1, NODES_MAX + 1)]
        self.names = [f"far{number}-{it}" for it in range(1, NODES_MAX + 1)]
        self.round_trip_seconds = 0.0
        # The longest time during this walk by which the event loop of the relays has run a timer late.
        self.lag_seconds_max = 0.0
        self._walk_count = 0
        loop = asyncio.new_event_loop()
        loop.run_until_complete(asyncio.start_server(self._relay, self.relays, 7400))
        loop.call_soon(raise_thread_priority)
        loop.call_soon(self._sample_lag, loop, loop.time())
        threading.Thread(target=loop.run_forever, daemon=True).start()

    def begin_walk(self) -> None:
        self.round_trip_seconds = 0
        self.lag_seconds_max = 0
        self._walk_count += 1

    def host_lines(self) -> str:
        return "".join(f"{relay} {name}\n" for relay, name in zip(self.relays, self.names))

    def _sample_lag(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        """Records how late this call is, and schedules the next call. Relayed bytes wait in the same event loop."""
        self.lag_seconds_max = max(self.lag_seconds_max, loop.time() - due)
        loop.call_later(LAG_SAMPLE_SECONDS, self._sample_lag, loop, loop.time() + LAG_SAMPLE_SECONDS)

    async def _relay(self, near: asyncio.StreamReader, back: asyncio.StreamWriter) -> None:
        host = self.hosts[self.relays.index(back.get_extra_info("sockname")[0])]
        walk_count = self._walk_count
        # The handshake of TCP costs a round trip too.
        await asyncio.sleep(self.round_trip_seconds)
        # A late hello from the previous walk would tell a blank node that a cluster exists, and so stop the founding.
        if walk_count != self._walk_count:
            back.close()
            return
        try:
            far, forth = await asyncio.open_connection(host, 7400)
        except OSError:
            back.close()
            return
        delay = self.round_trip_seconds / 2
        await asyncio.gather(carry(near, forth, delay), carry(far, back, delay))


class Node:
    """A node with a door. `settings` stands for its file: a later value of a setting replaces an earlier one."""

    def __init__(self, margay: Path, folder: Path, host: str, name: str, settings: list[str], profile: str) -> None:
        self.margay, self.host, self.name, self.settings, self.profile = margay, host, name, settings, profile
        self.data, self.log = folder / host, folder / f"{host}.log"
        self.process = self._spawn()

    def _spawn(self) -> Process:
        words = node_words(self.data, f"{self.host}:7400", self.settings, self.profile)
        return Process(tied(self.margay, words), self.log)

    def restart(self) -> None:
        self.process.end()
        self.process = self._spawn()

    def lose_disk(self) -> None:
        self.process.end()
        shutil.rmtree(self.data)

    def suffer(self, fault: str, is_beginning: bool) -> None:
        if fault == "cut":
            # Nobody reaches the node, while it still reaches the others.
            output(["ip", "rule", "add" if is_beginning else "del", "priority", "1", "to", self.host, "unreachable"])
        elif fault == "pause":
            self.process.send_signal(signal.SIGSTOP if is_beginning else signal.SIGCONT)
        else:
            (self.process.end if is_beginning else self.restart)()

    def call(self, path: str, request: dict[str, str]) -> dict[str, Any]:
        """Calls the door until it answers."""
        def attempt() -> dict[str, Any]:
            answer, content = exchange(f"{self.host}:2379", f"/v3/{path}", json.dumps(request), 10)
            demand(answer.status == 200, repr(content))
            parsed: dict[str, Any] = json.loads(content)
            return parsed

        found: dict[str, Any] = eventually(f"{path} at {self.host}", attempt)
        return found

    def put(self, key: str) -> None:
        self.call("kv/put", {"key": base64.b64encode(key.encode()).decode()})

    def has(self, key: str) -> bool:
        return "kvs" in self.call("kv/range", {"key": base64.b64encode(key.encode()).decode()})


class Site:
    """All hosts of one walk, whether or not their nodes belong to the cluster."""

    def __init__(self, margay: Path, folder: Path, subnet: Subnet, chance: random.Random) -> None:
        self.margay, self.folder, self.subnet, self.chance = margay, folder, subnet, chance
        self.nodes: list[Node] = []
        self.written_keys: list[str] = []
        self._options: list[object] = ["--timeout", "30s"]
        self._tls_settings: list[str] = []
        subnet.begin_walk()

    def require_tls(self) -> None:
        certs = self.folder / "certs"
        output([self.margay, "certs", "init", certs, "--cluster", "prod"])
        output([self.margay, "certs", "client", certs, "root"])
        output([self.margay, "certs", "node", certs, "node", "--hosts", ",".join(self.subnet.names)])
        self._options += ["--tls-ca", certs / "ca.crt", "--tls-cert", certs / "root.crt"]
        self._options += ["--tls-key", certs / "root.key"]
        self._tls_settings = [
            "security.mode=required", "security.admin=root", f"security.ca={certs}/ca.crt",
            f"security.cert={certs}/node.crt", f"security.key={certs}/node.key", "etcd.options=--insecure"]

    def start(self, count: int, listed: int, odd: dict[int, list[str]] | None = None) -> None:
        """Starts nodes in any order. Their file lists the first ones, and `odd` has further settings for some."""
        is_far = self.subnet.round_trip_seconds > 0
        hosts, names = self.subnet.hosts, self.subnet.names if is_far else self.subnet.hosts
        for at in self.chance.sample(range(count), count):
            settings = founding_settings(hosts[at], names[:listed]) + self._tls_settings + (odd or {}).get(at, [])
            settings = (["log.segment_bytes=4MiB"] if is_far else []) + settings
            profile = "wan" if is_far else "laptop"
            self.nodes.append(Node(self.margay, self.folder, hosts[at], names[at], settings, profile))
        self.nodes.sort(key=lambda it: it.host)

    def verb(self, *words: object) -> Answer:
        endpoints = ",".join(it.name for it in self.nodes)
        return Process([self.margay, "-e", endpoints, *self._options, *words]).answer(180)

    def write(self, node: Node) -> None:
        key = f"key {len(self.written_keys)}"
        node.put(key)
        self.written_keys.append(key)

    def demand_one_cluster_at_most(self) -> None:
        clusters = {it for node in self.nodes for it in FORMED.findall(node.log.read_text())}
        demand(len(clusters) <= 1, f"several clusters were founded: {clusters}")

    def health(self) -> dict[str, Any]:
        """Returns the report of `health`, which is empty if no cluster has answered."""
        answer = self.verb("health", "-o", "json")
        self.demand_one_cluster_at_most()
        return answer.json() if answer.code in (0, 10) else {}

    def is_called_safe(self) -> bool:
        """Returns whether `health` passes without a warning on three or more nodes."""
        report = self.health()
        warnings = [it for it in report.get("warnings", []) if it["code"] not in HOST_WARNINGS]
        return bool(report.get("healthy")) and not warnings and report["nodes"] >= 3

    def demand_safe(self) -> None:
        """Checks what `health` has just promised. This destroys a disk, so it ends the walk."""
        self.write(self.chance.choice(self.nodes))
        self._demand_keys(self.nodes)
        self.demand_one_cluster_at_most()
        # The first node is the one that may still hold the only copy of a cluster that has grown.
        victim = self.chance.choice([self.nodes[0], self.chance.choice(self.nodes)])
        victim.lose_disk()
        survivors = [it for it in self.nodes if it is not victim]
        self.write(self.chance.choice(survivors))
        self._demand_keys(survivors)
        self.nodes = survivors
        eventually("group 0 commits", lambda: self.verb("keyspace", "create", "later", "--machine", "map").must())

    def _demand_keys(self, nodes: list[Node]) -> None:
        for node in nodes:
            for key in self.written_keys:
                demand(node.has(key), f"the door of {node.host} lacks `{key}`")

    def watch(self, seconds: float) -> bool:
        """Polls `health` for this long. If it calls the cluster safe, checks that and returns True."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if self.is_called_safe():
                self.demand_safe()
                return True
            time.sleep(0.1)
        return False

    def finish(self) -> None:
        """Checks the cluster at the first moment at which `health` calls it safe, which must come."""
        if not self.watch(120):
            demand(False, f"`health` never passed without a warning: {self.verb('health')}")
