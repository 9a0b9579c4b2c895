"""The cluster of a soak: three nodes with mutual TLS, a gateway and a door."""

import math
import re
import signal
import ssl
import time
import urllib.request
import uuid
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import BROKEN, HOST, Answer, Wrong, attempts, bootstrap, claim_port, format_node, memory_mib, node_words
from hosts import Hosts, Json, Node
from journal import Journal
from proxies import Proxy

MIB = 1 << 20
SHARDS = 4
# Seconds that any outage may last. A group remembers an Idempotency-Key for twice as long.
OUTAGE_MAX = 300


@dataclass
class Event:
    kind: str
    began: float
    ended: float = math.inf


class Plant(Hosts):
    def __init__(self, margay: Path, folder: Path, journal: Journal, cap_mib: int) -> None:
        super().__init__(margay, folder, journal, 0)
        self.cap_mib, self.certs = cap_mib, folder / "certs"
        self.events: list[Event] = []
        self.gateway, self.door = Proxy(self, "gateway"), Proxy(self, "etcd", "--no-create")
        self.members = [self._new(margay, SHARDS, None) for _ in range(3)]
        self.http_ports = {it: claim_port() for it in self.members}
        self.stopped: set[Node] = set()

    def form(self) -> None:
        self.use_tls()
        self.tls = ssl.create_default_context(cafile=self.certs / "ca.crt")
        self.tls.load_cert_chain(self.certs / "root.crt", self.certs / "root.key")
        for node in self.members:
            format_node(self.must, node.data)
            self.turn_on(node)
        bootstrap(self.demand, "walk", self.endpoints())
        self.create("etcd", "kv", "--options", "history_bytes_max=1MiB")
        self.create("locks", "lock")
        self.create("queues", "queue")
        self.gateway.restart(self.margay)
        self.door.restart(self.margay)

    def create(self, keyspace: str, machine: str, *options: object) -> None:
        self.demand("keyspace", "create", keyspace, "--machine", machine, *options)

    def turn_on(self, node: Node) -> None:
        settings = [f"http.listen={HOST}:{self.http_ports[node]}", f"memory.limit={self.cap_mib}MiB"]
        words = node_words(node.data, node.address, settings + self.security_settings(), "laptop", SHARDS)
        node.process = self.children.start(self.margay, words, node.log)
        self.stopped.discard(node)

    def turn_off(self, node: Node) -> None:
        self.demand_room_so_far(node)
        self.stopped.add(node)
        self.stop(node, signal.SIGTERM)

    def must(self, *words: object) -> Answer:
        """Types a verb that has to succeed at the first try."""
        (answer := self.verb(*words, timeout=OUTAGE_MAX)).must()
        return answer

    def call(self, path: str, body: Json) -> Any:
        """The output of a machine. An unknown outcome is repeated under the same key, so it is applied just once."""
        headers = {"Idempotency-Key": str(uuid.uuid4())}
        answer: Json = {}
        for _ in attempts(lambda: f"{path} gets no answer: {answer}", pause=0.5, patience=OUTAGE_MAX):
            status, answer = self.gateway.post(f"/v1/{path}", body, headers)
            if status not in (0, 503, 504):
                break
            self.gateway.demand_running()
            self.journal.count("repeated calls")
        output = answer.get("output")
        if status != 200 or isinstance(output, dict) and "Err" in output:
            raise Wrong(f"{path} is answered with {status} {answer}")
        return output.get("Ok", output) if isinstance(output, dict) else output

    def check_room(self, node: Node) -> dict[str, float]:
        """Returns the metrics, or none if the node is silent. They count the refusals that clients repeat unseen."""
        try:
            text = fetch(f"https://{HOST}:{self.http_ports[node]}/metrics", self.tls)
        except BROKEN:
            return {}
        metrics = {name: float(value) for name, value in re.findall(r"(?m)^margay_(.+) (\S+)$", text)}
        if refused := metrics['refusals_total{code="no_space"}']:
            raise Wrong(f"{node.name} has refused {refused:.0f} requests for lack of room")
        if (process := node.process) and (peak := memory_mib(process.pid, "VmHWM")) > self.cap_mib:
            raise Wrong(f"{node.name} has taken {peak:.0f} MiB, which is above its cap")
        return metrics

    def demand_room_so_far(self, node: Node) -> None:
        """The last look at counters that end with the process."""
        for _ in attempts(lambda: f"{node.name} serves no metrics"):
            if self.check_room(node):
                break

    def demand_running(self) -> None:
        self.gateway.demand_running()
        self.door.demand_running()
        for node in self.members:
            if (process := node.process) and process.poll() is not None and node not in self.stopped:
                raise Wrong(f"{node.name} has ended with {process.returncode}")

    def has_had(self, kind: str, seconds: float) -> bool:
        """Whether such an event was under way in these last seconds."""
        return any(it.kind == kind and it.ended > time.monotonic() - seconds for it in self.events)

    def tell(self, text: str) -> None:
        self.journal.say(text)
        print(f"{(time.monotonic() - self.journal.began) / 60:7.1f} min  {text}", flush=True)


def fetch(url: str, tls: ssl.SSLContext | None = None) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    with opener.open(url, timeout=10) as response:
        return str(response.read().decode())
