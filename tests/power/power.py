#!/usr/bin/env -S python3 -B
"""Cuts the power of a cluster whose disks have a volatile cache, and checks every acknowledged write. See README.md."""

import argparse
import itertools
import random
import shlex
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

sys.path.extend(str(Path(__file__).resolve().parents[1] / it) for it in (".", "walk"))
from harness import Wrong, attempts, bootstrap, claim_port, format_node, isolate  # noqa: E402
from hosts import Hosts, Node  # noqa: E402
from journal import Journal  # noqa: E402
from ledger import MAP, STORE, Ledger  # noqa: E402
from proxies import Proxy  # noqa: E402
from stage import KEYSPACES  # noqa: E402
from volatile import MAKERS, Disk, run  # noqa: E402
from writers import Writers  # noqa: E402

# The values of `io.driver` that a start draws from, and that of `io.direct`.
WAYS = {"uring": (["uring"], "on"), "epoll": (["epoll"], "on"), "buffered": (["auto", "epoll"], "off")}
WRITES_BETWEEN_CUTS = 30
CUTS = "cuts of the cluster"


class NodeOnDisk(Node):
    @property
    def log(self) -> Path:
        return self.data.parent.with_suffix(".log")


class Rack(Hosts):
    """Three nodes without relays, each on a disk of its own."""

    def __init__(self, asked: argparse.Namespace, folder: Path) -> None:
        super().__init__(asked.margay.resolve(), folder, Journal(folder / "journal.log"), asked.seed)
        self.draw = random.Random(asked.seed)
        self.drivers, self.direct = WAYS[asked.io]
        self.disks: dict[Node, Disk] = {}

    def io_settings(self, node: Node) -> list[str]:
        driver, writes = self.draw.choice(self.drivers), self.draw.randint(1, 2)
        return [f"io.driver={driver}", f"io.direct={self.direct}", f"log.in_flight_writes={writes}"]

    def form(self, file_system: str) -> None:
        program = self.folder / "disk"
        run("cc", "-std=gnu23", "-O2", "-Wall", "-Wextra", "-o", program, Path(__file__).with_name("disk.c"))
        for name, shards in ("n1", 1), ("n2", 1), ("n3", 2):
            disk, port = Disk(program, self.folder / name, file_system), claim_port()
            node = NodeOnDisk(name, disk.mount_point / "data", self.margay, shards, None, port, port)
            self.disks[node] = disk
            disk.mount(self.draw.getrandbits(30))
            format_node(self.demand, node.data)
            self.launch(node)
        self.members = list(self.disks)
        bootstrap(self.demand, "power", self.endpoints())
        for name, options in {**KEYSPACES, "churn": ["--machine", "map"]}.items():
            self.demand("keyspace", "create", name, *options)

    def power_on(self, nodes: list[Node]) -> None:
        self.journal.count(CUTS, not any(it.process for it in self.members))
        for node in nodes:
            self.disks[node].mount(self.draw.getrandbits(30))
            self.launch(node)

    def power_off(self, nodes: list[Node]) -> None:
        self.demand_running()
        self.journal.say(f"cut the power of {' '.join(it.name for it in nodes)}")
        try:
            for node in nodes:
                self.disks[node].cut()
            # An answer that did not wait for the disk gets time to reach its client.
            time.sleep(0.02)
            for node in nodes:
                node.send(signal.SIGKILL)
            time.sleep(0.05)
        finally:
            self.journal.count("disks cut with writes in the cache", sum(self.disks[it].release() > 0 for it in nodes))
        for node in nodes:
            self.stop(node)
            for _ in attempts(lambda: f"the disk of {node.name} stays busy", pause=0.02):
                if self.disks[node].unmount():
                    break

    def demand_running(self) -> None:
        for node in self.members:
            if node.process:
                node.process.demand_running(node.name)

    def demand_way(self) -> None:
        """A run in which the nodes wrote in another way would prove nothing."""
        found = [(it["driver"], it["files"]) for it in self.ask("status")["io"]]
        drivers = ["uring", "epoll"] if "auto" in self.drivers else self.drivers
        wanted = [(it, "direct" if self.direct == "on" else "buffered") for it in drivers]
        if not found or any(it not in wanted for it in found):
            raise Wrong(f"the nodes write with {found}")

    def await_writes(self, count: int) -> None:
        goal = self.journal.counts["writes"] + count
        for _ in attempts(lambda: f"the cluster takes no writes: {self.verb('health')}", pause=0.005):
            self.demand_running()
            self.journal.demand_no_fault()
            if self.journal.counts["writes"] >= goal:
                break

    def nap(self, seconds_max: float) -> None:
        time.sleep(self.draw.uniform(0, seconds_max))


def at_once(rack: Rack) -> None:
    rack.power_off(rack.members)
    rack.power_on(rack.members)


def during_the_start(rack: Rack) -> None:
    at_once(rack)
    rack.nap(0.6)
    at_once(rack)


def after_a_kill(rack: Rack) -> None:
    """A new process reads what the killed one wrote and never synced. It must not count that as durable."""
    for node in rack.members:
        node.send(signal.SIGKILL)
    for node in rack.members:
        rack.stop(node)
        rack.launch(node)
    if rack.draw.random() < 0.5:
        rack.await_writes(3)
    else:
        rack.nap(1)
    at_once(rack)


def one_first(rack: Rack) -> None:
    """The first quorum after the cut has only one disk with the last writes."""
    behind, witness, late = rack.draw.sample(rack.members, 3)
    rack.power_off([behind])
    rack.await_writes(WRITES_BETWEEN_CUTS)
    rack.power_off([witness, late])
    rack.power_on([behind, witness])
    rack.await_writes(WRITES_BETWEEN_CUTS)
    rack.power_on([late])


SCENES = [at_once, after_a_kill, one_first, after_a_kill, during_the_start]


def cut_under_load(rack: Rack, cuts: int) -> None:
    ledger, rests = Ledger(rack), threading.Event()
    gateway, door = Proxy(rack, "gateway"), Proxy(rack, "etcd", "--keyspace", STORE, "--no-create")
    for proxy in gateway, door:
        proxy.restart(rack.margay)
    groups = {it["group"]: it["keyspace"] for it in rack.ask("group", "list")["groups"]}
    writers = Writers(ledger, gateway, door, groups, rack.draw.getrandbits(60))
    # Only one client pushes, since the order of items is checked.
    putters = Writers(ledger, gateway, door, {it: MAP for it in groups if groups[it] == MAP}, rack.draw.getrandbits(60))

    def churn() -> None:
        """Makes the nodes write checkpoints and use segments again."""
        gateway.post("/v1/churn/commands/Put", {"key": "large", "value": "x" * 100_000})

    def repeat(step: Callable[[], None], pause: float) -> threading.Thread:
        def work() -> None:
            while not rests.wait(pause):
                step()

        return rack.journal.thread(work)

    threads = [repeat(it.write_anywhere, 0.01) for it in (writers, putters, putters)]
    threads += [repeat(putters.read_again, 0.05), repeat(churn, 0.02)]
    for scene in itertools.cycle(SCENES):
        rack.await_writes(WRITES_BETWEEN_CUTS)
        if rack.journal.counts[CUTS] >= cuts:
            break
        rack.nap(1)
        rack.journal.say(f"==== {scene.__name__}")
        rack.journal.count(scene.__name__)
        scene(rack)
    rests.set()
    for thread in threads:
        thread.join()
    ledger.check()
    rack.demand("health", "--wait")
    rack.demand_running()
    rack.journal.demand_no_fault()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("io", choices=WAYS, help="how the nodes write")
    add("--margay", type=Path, required=True, metavar="PATH", help="the binary to test")
    add("--seed", type=int, default=1, help="fixes the draws, but not the timing")
    add("--cuts", type=int, default=30, help="of the whole cluster (30)")
    add("--file-system", choices=MAKERS, default="ext4")
    add("--mutant", metavar="NAME", help="break this rule; the binary needs the feature `mutants`")
    add("--keep", action="store_true", help="keep the logs of a run that passes, too")
    return parser.parse_args()


def main() -> int:
    asked = parse()
    try:
        isolate("--mount")
    except (Wrong, OSError):
        traceback.print_exc()
        return 2
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    rack = Rack(asked, Path(tempfile.mkdtemp(prefix="margay-power-")))
    if asked.mutant:
        rack.children.environment["MARGAY_MUTANT"] = asked.mutant
    code, verdict = 0, "right"
    try:
        rack.form(asked.file_system)
        rack.demand_way()
        if asked.mutant:
            # It must be noticed by the writes of clients, and not by a cluster that was never formed.
            run("sync", "--file-system", *(it.data for it in rack.members))
        cut_under_load(rack, asked.cuts)
        rack.power_off(rack.members)
    except Wrong as wrong:
        code, verdict = (1, f"WRONG: {wrong}") if rack.journal.counts[CUTS] else (2, f"before any cut: {wrong}")
    except (Exception, KeyboardInterrupt):
        code, verdict = 2, f"the test itself has failed: {traceback.format_exc()}"
    finally:
        rack.children.end()
    print(f"{asked.io}, seed {asked.seed}, {time.monotonic() - rack.journal.began:.0f} s: {verdict}")
    print(", ".join(f"{count} {what}" for what, count in sorted(rack.journal.counts.items())))
    if code or asked.keep:
        print(f"To repeat it: {shlex.join(sys.argv)}\nThe logs and the disks are in {rack.folder}")
    else:
        shutil.rmtree(rack.folder)
    return code


if __name__ == "__main__":
    sys.exit(main())
