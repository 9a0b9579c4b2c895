"""What all scenes share: the cluster, its clients, and what the seed has decided about them."""

import random
import time
from pathlib import Path

from backups import Backups
from clients import Clients
from harness import bootstrap
from hosts import Hosts, Node
from ledger import LOCKS, MAP, QUEUE, STORE, Ledger

KEYSPACES = {
    MAP: ["--machine", "map", "--groups", "4", "--spread"],
    STORE: ["--machine", "kv"],
    QUEUE: ["--machine", "queue"],
    LOCKS: ["--machine", "lock"],
}


class Stage:
    """Making one forms the cluster."""

    def __init__(self, hosts: Hosts, seed: int, release: Path | None, without: list[str]) -> None:
        self.hosts, self.journal, self.without = hosts, hosts.journal, without
        self.draw = random.Random(seed)
        self.zones: list[str | None] = ["a", "b", "c"] if self.draw.random() < 0.5 else [None]
        self.has_tls = self.draw.random() < 0.3
        # What new nodes and proxies run.
        self.binary = release or hosts.margay
        # Nodes that were shut out in this round, and must stay so.
        self.gone: list[Node] = []
        self.has_older_disk = False
        self._form()
        self.ledger = Ledger(hosts)
        self.backups = Backups(hosts, self.ledger)
        self.clients = Clients(hosts, self.ledger, self.binary, self.draw)
        self.clients.writers.demand_writes("at the start")

    def _form(self) -> None:
        hosts = self.hosts
        if self.has_tls:
            hosts.use_tls()
        hosts.members = [self.blank(self.draw) for _ in range(self.draw.randint(3, 5))]
        bootstrap(hosts.demand, "walk", hosts.endpoints())
        for node in hosts.members:
            if node.zone:
                hosts.demand("node", "set", node.address, "--zone", node.zone)
        for name, options in KEYSPACES.items():
            hosts.demand("keyspace", "create", name, *options)

    @property
    def is_upgraded(self) -> bool:
        return self.binary == self.hosts.margay

    def blank(self, draw: random.Random, port: int | None = None) -> Node:
        return self.hosts.blank(self.binary, draw.choice([1, 1, 2]), draw.choice(self.zones), port)

    def join(self, draw: random.Random, *options: str) -> None:
        node = self.blank(draw)
        self.hosts.verb("node", "join", node.address, *(["--zone", node.zone] if node.zone else []), *options)
        self.hosts.members.append(node)

    def back_up(self, draw: random.Random) -> Path | None:
        demands_one_moment = draw.random() < 0.5 and self.is_upgraded and "one-moment" not in self.without
        backup = self.backups.take(demands_one_moment)
        return backup.folder if backup else None

    def nap(self, least: float, most: float) -> None:
        time.sleep(self.draw.uniform(least, most))

    def forget_older_disks(self) -> None:
        for node in self.hosts.members:
            node.older_disk = None
