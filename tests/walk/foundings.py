#!/usr/bin/env -S python3 -B
"""Nodes with empty directories found, grow and lose their cluster under faults. See README.md.

In every scene, at most one cluster may ever exist. Whenever `health` with all endpoints passes without a warning on
three or more nodes, all doors must serve the same store, and the cluster must survive the loss of any one disk.
"""

import argparse
import collections
import os
import queue
import random
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from founders import Node, Site, Subnet, raise_thread_priority
from harness import Wrong, demand, eventually, isolate, output

# A blank node listens for this long before it founds.
LISTEN_SECONDS = 5.0
# A founding takes about so long once all nodes have listened, and each short fault falls into that time.
FOUNDING_SECONDS = 0.5


def disturb(nodes: list[Node], chance: random.Random, faults: list[str], seconds_max: float = FOUNDING_SECONDS) -> None:
    for _ in range(chance.randint(1, 4)):
        time.sleep(chance.uniform(0, FOUNDING_SECONDS))
        fault = chance.choice(faults)
        victims = chance.sample(nodes, min(len(nodes), chance.choice([1, 1, 2, len(nodes)])))
        for node in victims:
            node.suffer(fault, True)
        time.sleep(chance.uniform(0, seconds_max))
        for node in victims:
            node.suffer(fault, False)


def disturb_founding(site: Site) -> None:
    """Injects faults while the nodes format their directories, and again when they have listened and begin to found."""
    for delay in 0, LISTEN_SECONDS - FOUNDING_SECONDS:
        time.sleep(delay)
        disturb(site.nodes, site.chance, ["kill", "kill", "pause", "cut"])


def join(site: Site, nodes: list[Node]) -> None:
    for node in nodes:
        eventually(f"{node.host} joins", lambda: site.verb("node", "join", node.name).is_done)


def together(site: Site) -> None:
    """All nodes are listed."""
    count = site.chance.choice([3, 3, 3, 5])
    site.start(count, listed=count)
    disturb_founding(site)
    site.finish()


def growth(site: Site) -> None:
    """One or two nodes found the cluster and take a write. The others join later."""
    listed = site.chance.choice([1, 1, 2])
    site.start(site.chance.choice([3, 3, 4]), listed)
    disturb_founding(site)
    site.write(site.nodes[0])
    join(site, site.nodes[listed:])
    disturb(site.nodes, site.chance, ["kill", "pause", "cut"])
    site.finish()


def wiped(site: Site) -> None:
    """All listed nodes return with empty directories before `found_until`, while the nodes that joined them live."""
    listed, has_left = site.chance.choice([(1, False), (1, False), (1, True), (2, False), (3, False)])
    site.start(listed + 2 + has_left, listed)
    founders, others = site.nodes[:listed], site.nodes[listed:]
    site.write(founders[0])
    join(site, others)
    eventually("a safe cluster", site.is_called_safe)
    if has_left:
        site.verb("node", "leave", "1").must()
    for node in founders:
        node.lose_disk()
    for node in founders:
        node.restart()
    # No fault may keep all members from reaching a blank node that runs. That is the limit which the manual states.
    disturb(founders + others[:1], site.chance, ["kill", "pause"], site.chance.choice([0.5, 0.5, LISTEN_SECONDS + 1]))
    demand(not site.watch(LISTEN_SECONDS + 2), "`health` passes although nodes are blank")
    for node in founders:
        eventually(f"{node.host} says why it stays blank", lambda: "has contacted it" in node.log.read_text())
    # More founders were a majority of some group, which only a forced recovery brings back.
    if listed == 1:
        words = ["join"] if has_left else ["replace", "1"]
        eventually("the founder returns", lambda: site.verb("node", *words, founders[0].name).must())
        site.finish()


def differing(site: Site) -> None:
    """The files of some hosts differ from the rest, until an operator corrects them."""
    hosts, odd = site.subnet.hosts, site.chance.randrange(3)
    two = [f"cluster.nodes={hosts[0]},{hosts[1]}"]
    files = site.chance.choice([
        {odd: [f"cluster.nodes={hosts[odd]}"]}, {0: two, 1: two}, {odd: ["cluster.name=staging"]},
        {odd: [f"cluster.nodes={hosts[2]},{hosts[1]},{hosts[0]}"]}, {odd: ["etcd.options=--keyspace other"]}])
    site.start(3, listed=3, odd=files)
    disturb(site.nodes, site.chance, ["kill", "pause", "cut"])
    demand(not site.watch(LISTEN_SECONDS + 3), "`health` passes although the files differ")
    for at, settings in files.items():
        del site.nodes[at].settings[-len(settings):]
        site.nodes[at].restart()
    outsiders = [it["address"] for it in eventually("a cluster", site.health)["warnings"] if it["node"] == 0]
    join(site, [it for it in site.nodes if f"{it.name}:7400" in outsiders])
    site.finish()


def new_file(site: Site) -> None:
    """One host gets a new file that lacks the keyspace of the doors, while `found_until` is still ahead."""
    site.start(3, listed=3, odd={at: ["etcd.options=--keyspace k8s"] for at in range(3)})
    site.write(site.nodes[0])
    node = site.chance.choice(site.nodes)
    setting = node.settings.pop()
    node.restart()
    if site.chance.random() < 0.5:
        eventually("another store", lambda: site.verb("keyspace", "create", "etcd", "--machine", "kv").must())
    demand(not site.watch(4), "`health` passes although the doors differ")
    node.settings.append(setting)
    node.restart()
    site.finish()


def start_far_apart(site: Site, count: int, round_trip_seconds: float, has_tls: bool) -> None:
    site.subnet.round_trip_seconds = round_trip_seconds
    if has_tls:
        site.require_tls()
    site.start(count, listed=count)


def distant(site: Site) -> None:
    """The nodes are as far apart as the profile `wan` allows, or less."""
    start_far_apart(site, site.chance.choice([3, 5]), site.chance.choice([0.1, 0.2, 0.3]), site.chance.random() < 0.5)
    site.finish()


def farthest(site: Site) -> None:
    """Seven nodes with TLS are 300 ms apart. The scene ends with the founding, so that each test run can afford it."""
    start_far_apart(site, 7, 0.3, has_tls=True)
    for node in site.nodes:
        eventually(f"{node.host} knows a leader", lambda: "group 0: node" in node.log.read_text())


# Each scene, with its share of the walks in percent.
SCENES: dict[Callable[[Site], None], int] = {
    together: 25, growth: 22, wiped: 22, differing: 15, new_file: 8, distant: 6, farthest: 2}


def walk(margay: Path, subnet: Subnet, seed: int, scene_name: str | None) -> str:
    """Runs one walk, and returns the name of its scene."""
    chance = random.Random(seed)
    drawn = chance.choices(list(SCENES), list(SCENES.values()))[0]
    scene = next((it for it in SCENES if it.__name__ == scene_name), drawn)
    with tempfile.TemporaryDirectory(prefix="margay-founding-") as folder:
        site = Site(margay, Path(folder), subnet, chance)
        try:
            scene(site)
            site.demand_one_cluster_at_most()
        except Wrong as wrong:
            logs = "".join(f"\n--- {it.name}\n{it.read_text()[-4000:]}" for it in sorted(Path(folder).glob("*.log")))
            again = f"{sys.argv[0]} --seed {seed} --count 1 --scene {scene.__name__}"
            lag = f"the relays were up to {subnet.lag_seconds_max:.1f} s late"
            raise Wrong(f"{logs}\n{wrong}\n{lag}\nagain: {again}") from None
        finally:
            for node in site.nodes:
                node.process.end()
    return scene.__name__


def prepare_network(jobs: int) -> queue.Queue[Subnet]:
    """Moves this script into namespaces of its own, and returns a subnet for each walk that runs at a time."""
    isolate("--mount", *(["--map-current-user", "--keep-caps"] if os.getuid() else []))
    # The rule for local addresses comes first, unless it is moved.
    output(["ip", "rule", "add", "priority", "2", "lookup", "local"])
    output(["ip", "rule", "del", "priority", "0"])
    subnets: queue.Queue[Subnet] = queue.Queue()
    with tempfile.NamedTemporaryFile("w") as hosts:
        for number in range(1, jobs + 1):
            subnet = Subnet(number)
            subnets.put(subnet)
            print(subnet.host_lines(), file=hosts, flush=True)
        output(["mount", "--bind", hosts.name, "/etc/hosts"])
    return subnets


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, default=Path("target/debug/margay"))
    parser.add_argument("--seed", type=int, default=1, help="of the first walk")
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--jobs", type=int, default=4, help="walks that run at a time; they mostly wait")
    parser.add_argument("--scene", choices=[it.__name__ for it in SCENES], help="instead of drawing one")
    options = parser.parse_args()
    subnets = prepare_network(options.jobs)

    def run(seed: int) -> str:
        subnet = subnets.get()
        try:
            return walk(options.margay.resolve(), subnet, seed, options.scene)
        finally:
            subnets.put(subnet)

    with ThreadPoolExecutor(options.jobs, initializer=raise_thread_priority) as pool:
        scenes = collections.Counter(pool.map(run, range(options.seed, options.seed + options.count)))
    print(f"{options.count} walks from seed {options.seed} have made one safe cluster at most: {dict(scenes)}")


if __name__ == "__main__":
    main()
