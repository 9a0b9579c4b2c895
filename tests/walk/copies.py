"""Scenes with copies of data directories."""

import shutil

from harness import Wrong, attempts
from hosts import NODE_IS_GONE, Json, Node
from mending import settle
from operators import operators
from outages import await_health
from stage import Stage

TWIN_REFUSED = 414


def older_disk(stage: Stage) -> None:
    """One node returns with a copy of its disk from an earlier round, or from before some changes."""
    hosts = stage.hosts
    node = stage.draw.choice([it for it in hosts.members if it.older_disk] or hosts.members)
    older = node.older_disk or take_copy(stage, node).data
    # No weather: if the only other node with a write is away, losing that write is a stated limit.
    with operators(stage, []):
        stage.nap(1, 4)
        if node.runs():
            hosts.stop(node)
            shutil.rmtree(node.data)
            older.rename(node.data)
            stage.journal.say(f"{node.name} has an older disk")
            stage.has_older_disk, node.older_disk = True, None
            hosts.start(node)
        stage.nap(1, 2)


def take_copy(stage: Stage, node: Node) -> Node:
    stage.hosts.stop(node)
    twin = stage.hosts.copy(node)
    stage.hosts.start(node)
    settle(stage)
    return twin


def twins(stage: Stage) -> None:
    """Copies of one node or of all are started beside the originals, as for a rehearsal."""
    hosts, draw = stage.hosts, stage.draw
    originals = draw.choice([[draw.choice(hosts.members)], list(hosts.members)])
    for node in originals:
        hosts.stop(node)
    copies = [hosts.copy(it) for it in originals]
    for node in originals:
        hosts.start(node)
    settle(stage)
    # No weather: a copy that sees no original, while nobody else does, may take its place.
    with operators(stage, [], but=("leave",)):
        stage.nap(0.5, 2)
        for twin in copies:
            hosts.launch(twin)
        for twin in copies:
            demand_end_as_twin(stage, twin, "its original runs")
        stage.nap(0.5, 1)
    # One of them is a disk that a later round can put back.
    originals[0].older_disk = copies[0].data.rename(copies[0].data.with_suffix(".older"))


def blind_twin(stage: Stage) -> None:
    """A copy cannot see its original. The others refuse it, and it ends once it can."""
    hosts = stage.hosts
    rows = hosts.rows()
    # Of two nodes, the one with the lower number dials. The copy of the last one would knock too seldom to be named.
    node = stage.draw.choice(sorted(hosts.members, key=lambda it: int(rows[it.address]["node"]))[:-1])
    twin = take_copy(stage, node)
    with operators(stage, [], but=("leave",)):
        hosts.launch(twin, cut_from=node)
        await_health(stage, "reasons", TWIN_REFUSED)
        stage.nap(1, 2)
    # The copy dials all the time, and must not keep the node out when that restarts.
    hosts.stop(node)
    stage.nap(0, 2)
    hosts.start(node, cut_from=twin)
    reasons: list[Json] = []
    for _ in attempts(lambda: f"{node.name} is kept out by its copy: {reasons}"):
        reasons = hosts.ask("health")["reasons"]
        if all(it["code"] == TWIN_REFUSED for it in reasons):
            break
    hosts.mend()
    demand_end_as_twin(stage, twin, "it can see its original now")


def moved_away(stage: Stage) -> None:
    """A node is moved to a copy of its directory. Then its old host boots."""
    hosts = stage.hosts
    stage.forget_older_disks()
    old = stage.draw.choice(hosts.members)
    number = hosts.rows()[old.address]["node"]
    with operators(stage, but=("leave",)):
        stage.nap(0.5, 2)
        hosts.stop(old)
        new = hosts.copy(old)
        hosts.start(new)
        hosts.members[hosts.members.index(old)] = new
        is_moved = hosts.verb("node", "move", number, new.address).is_done
    if not is_moved:
        hosts.demand("node", "move", number, new.address)
    hosts.start(old)
    demand_end_as_twin(stage, old, "its node was moved away")


def demand_end_as_twin(stage: Stage, twin: Node, why: str) -> None:
    code = stage.hosts.await_end(twin, why)
    if code != NODE_IS_GONE or "M415" not in twin.log.read_text(errors="replace"):
        raise Wrong(f"{twin.name} must end with {NODE_IS_GONE} and M415, as {why}. It ends with {code}")
    stage.journal.count("copies ended")
