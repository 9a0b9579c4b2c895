"""The judges `rolling` and `rolling-five`: a script that was written for etcd restarts one host after the other."""

import argparse
import contextlib
import time
from pathlib import Path

from apiserver import Api, Traffic
from client import Client, same
from harness import eventually, founding_settings, node_words, output
from stores import JUDGE, Store, ask
from takeover import patroni_member, reign

# Values of 100 kB, which each node reads again when it starts.
BALLAST_KEYS = 3000


class Hosts(Store):
    """Nodes that found their cluster, and each bring their door."""

    def __init__(self, directory: Path, binary: Path, count: int) -> None:
        super().__init__(directory)
        self.binary, self.hosts = binary, [f"127.0.1.{number + 1}" for number in range(count)]

    def form(self) -> None:
        for host in self.hosts:
            words = node_words(self.data / host, f"{host}:7400", founding_settings(host, self.hosts))
            self.nodes.append(self.start(host, f"{host}:2379", [self.binary, *words]))
        self.doors = self.nodes


def judge(count: int, options: argparse.Namespace, directory: Path) -> str:
    with Hosts(directory, options.binary, count) as store, contextlib.ExitStack() as stack:
        first = store.doors[0].address
        output([JUDGE, "benchmark", "--endpoints", first, "--clients", "8", "put", "--total", str(BALLAST_KEYS),
                "--val-size", "100000", "--sequential-keys", "--key-space-size", str(BALLAST_KEYS)], 600)
        primary = stack.enter_context(patroni_member(store, "first"))
        eventually("a primary", lambda: ask(primary.address, "/primary"))
        before = reign(primary, first)
        traffic = stack.enter_context(Traffic(Api(store)))
        seconds: list[str] = []
        for host in store.nodes:
            began = time.monotonic()
            host.stop()
            host.start()
            # Nothing else is awaited before the next host stops.
            eventually("etcdctl finds all healthy",
                       lambda: "is healthy" in Client(first).etcdctl("endpoint", "health", "--cluster"), 300)
            seconds.append(f"{time.monotonic() - began:.0f}")
        traffic.goes_on("after the restarts")
        same("Patroni's leader", before, reign(primary, first))
        return f"the restarts took {', '.join(seconds)} s; {traffic}"
