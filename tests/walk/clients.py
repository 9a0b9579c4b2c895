"""All clients of a walk. They work during each scene, and rest while they are checked."""

import random
import threading
import time
from collections.abc import Callable
from pathlib import Path

from hosts import Hosts
from ledger import STORE, Ledger
from lockers import Lockers
from proxies import Proxy
from tenant import Tenant
from watcher import Watcher
from writers import Writers


class Clients:
    def __init__(self, hosts: Hosts, ledger: Ledger, binary: Path, draw: random.Random) -> None:
        self.hosts, self.ledger = hosts, ledger
        self.groups: dict[int, str] = {it["group"]: it["keyspace"] for it in hosts.ask("group", "list")["groups"]}
        self.gateway, self.door = Proxy(hosts, "gateway"), Proxy(hosts, "etcd", "--keyspace", STORE, "--no-create")
        self.restart_proxies(binary)
        self.writers = Writers(ledger, self.gateway, self.door, self.groups, draw.getrandbits(60))
        self.lockers, self.watcher = Lockers(hosts), Watcher(self.door)
        self.tenant = Tenant(self.door, draw.getrandbits(60))
        self._rests = threading.Event()
        self._threads: list[threading.Thread] = []

    def restart_proxies(self, binary: Path) -> None:
        self.gateway.restart(binary)
        self.door.restart(binary)

    def work(self) -> None:
        self._rests.clear()
        self._repeat(self.writers.write_anywhere, 0.015)
        self._repeat(self.writers.read_again, 0.1)
        self._repeat(self.tenant.step, 0.25)
        for _ in range(2):
            self._repeat(self.lockers.compete, 0.8)

    def _repeat(self, step: Callable[[], object], pause: float) -> None:
        def repeat() -> None:
            while not self._rests.is_set():
                step()
                time.sleep(pause)

        self._threads.append(self.hosts.journal.thread(repeat))

    def rest(self) -> None:
        self._rests.set()
        while self._threads:
            self._threads.pop().join()

    def check(self) -> None:
        """All but the ledger."""
        was_recovered = any(self.groups.get(it) == STORE for it in self.ledger.excuses.named)
        self.gateway.demand_running()
        self.door.demand_running()
        self.lockers.check()
        self.tenant.check(was_recovered)
        self.watcher.check(was_recovered)
