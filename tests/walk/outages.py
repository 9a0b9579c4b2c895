"""Scenes in which every node keeps its data."""

import itertools
import signal
import time

from harness import Wrong, attempts, claim_port
from hosts import Json
from mending import settle
from operators import operators
from stage import Stage

DEAD_LINK = 407
DRAINED = 371


def outages(stage: Stage) -> None:
    """Any nodes are killed, stopped, paused or cut off, however few replicas their groups have."""
    # A copy from the time of an only voter serves its old data if it is cut off.
    stage.forget_older_disks()
    with operators(stage, replicas_min=1):
        for _ in range(stage.draw.randint(1, 2)):
            stage.nap(0.3, 1.5)
            outage(stage, stage.draw.choice(["kill", "kill", "term", "pause", "cut", "cut"]))
        stage.nap(0.3, 1)


def outage(stage: Stage, how: str) -> None:
    hosts, draw = stage.hosts, stage.draw
    members = list(hosts.members)
    some = [it for it in draw.sample(members, draw.choice([1, 1, 1, 2, len(members)])) if it.runs()]
    for node in some:
        if how == "pause":
            hosts.pause(node, True)
        elif how == "cut":
            for other in draw.sample(members, draw.randint(1, len(members))):
                hosts.cut(node, other)
        else:
            hosts.stop(node, signal.SIGKILL if how == "kill" else signal.SIGTERM)
    # The longest outlasts the least `dead_after`.
    time.sleep(draw.choice([0.3, 1, 2, 3, 6]))
    hosts.mend()
    for node in some:
        if how == "pause":
            hosts.pause(node, False)
        elif node.process is None:
            hosts.start(node)


def hog(stage: Stage) -> None:
    """One keyspace fills the memory of the nodes, some of which restart. Then it is deleted."""
    hosts, value, refusals = stage.hosts, "x" * 900_000, 0
    hosts.demand("keyspace", "create", "hog", "--machine", "map")
    # A backup of the hog would take most of the round.
    with operators(stage, but=("backup", "restore")):
        for key in attempts(lambda: "the memory does not fill", pause=0, patience=200):
            status, _ = stage.clients.gateway.post("/v1/hog/commands/Put", {"key": str(key), "value": value})
            refusals += status != 200
            if status != 200 and (refusals > 10 or "M255" in hosts.verb("health", is_quiet=True).out):
                break
        outage(stage, "kill")
        stage.nap(1, 4)
    hosts.delete_keyspace("hog")


def storm(stage: Stage) -> None:
    """Bits flip and nodes stall, while backups are taken."""
    with operators(stage, ["flips", stage.draw.choice(["pauses", "starvation"])]):
        end = time.monotonic() + 5
        while time.monotonic() < end:
            stage.nap(0.5, 1.5)
            stage.back_up(stage.draw)
    for _ in attempts(lambda: "no backup succeeds after the storm"):
        if stage.backups.taken or stage.back_up(stage.draw):
            break


def reboot(stage: Stage) -> None:
    """A yes of `stop-check` is believed, also beside drained nodes and a dead link. `health` must name both."""
    hosts, draw = stage.hosts, stage.draw
    with operators(stage):
        stage.nap(1, 2)
    settle(stage)
    some = draw.sample(hosts.members, draw.choice([1, 1, 1, 2]))
    drained = draw.sample(hosts.members, draw.randint(0, 2))
    drained = [it for it in drained if hosts.verb("node", "drain", it.address).is_done]
    if drained:
        await_health(stage, "warnings", DRAINED)
    if draw.random() < 0.5:
        # A node that loses its replicas meanwhile would make the answer old.
        hosts.demand("config", "set", "dead_after", "15m")
        hosts.cut(*draw.sample(hosts.members, 2))
        if await_health(stage, "reasons", DEAD_LINK)["healthy"]:
            raise Wrong("`health` names a dead link, and calls the cluster healthy")
    # Each drained node has an operator of its own, and all ask before any stops a node.
    questions = [some, *([it] for it in drained if it not in some)]
    allowed = [nodes for nodes in questions if hosts.verb("node", "stop-check", *[it.address for it in nodes]).is_done]
    if allowed:
        for node in itertools.chain(*allowed):
            hosts.stop(node, draw.choice([signal.SIGKILL, signal.SIGTERM]))
        stage.clients.rest()
        stage.clients.writers.demand_writes("although `stop-check` said yes")
        stage.journal.count("stop-checks believed")


def await_health(stage: Stage, key: str, code: int) -> Json:
    health: Json = {}
    for _ in attempts(lambda: f"`health` has no M{code} among its {key}: {health}"):
        health = stage.hosts.ask("health")
        if any(it["code"] == code for it in health[key]):
            break
    return health


def renumber(stage: Stage) -> None:
    """One node gets another address, or all do. They may take each other's."""
    hosts, draw = stage.hosts, stage.draw
    # An older disk would be a directory from which its node was moved away.
    stage.forget_older_disks()
    with operators(stage, but=("join", "leave")):
        stage.nap(0.5, 2)
        some = draw.choice([[draw.choice(hosts.members)], list(hosts.members)])
        old = [it.address for it in some]
        ports = [it.port for it in some[1:] + some[:1]]
        if len(some) == 1 or draw.random() < 0.5:
            ports = [claim_port() for _ in some]
        for node in some:
            hosts.stop(node)
        for node, port in zip(some, ports):
            node.port = port
            hosts.start(node)
        words = ["--all", hosts.endpoints()] if len(some) > 1 else [hosts.rows()[old[0]]["node"], some[0].address]
        is_moved = hosts.verb("node", "move", *words).is_done
    if not is_moved:
        hosts.demand("node", "move", *words)
    if len(some) > 1:
        stage.clients.restart_proxies(stage.binary)


def upgrade(stage: Stage) -> None:
    """Each node gets the new binary, and one goes back for a while. The release withstands no flips or pauses."""
    hosts, draw, release = stage.hosts, stage.draw, stage.binary
    steps = [(node, hosts.margay) for node in draw.sample(hosts.members, len(hosts.members))]
    steps[2:2] = [(steps[0][0], release)]
    with operators(stage, [], but=("join", "leave")):
        for node, binary in [*steps, steps[0]]:
            stage.nap(0.5, 1.5)
            hosts.stop(node, draw.choice([signal.SIGKILL, signal.SIGTERM]))
            node.binary = binary
            stage.journal.say(f"{node.name} gets {binary}")
            hosts.start(node)
        hosts.demand("upgrade", "finalize", "--yes")
    stage.binary = hosts.margay
    # The proxies of the release must work with the new nodes, before they are replaced.
    stage.clients.rest()
    stage.clients.writers.demand_writes("after the upgrade")
    stage.clients.restart_proxies(stage.binary)
    stage.clients.work()
