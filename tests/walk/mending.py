"""After a scene: does what the manual and the messages say until the cluster is well, and checks everything."""

import json
import shutil

from harness import PATIENCE, Wrong, attempts, claim_port
from hosts import NODE_IS_GONE, Json, Node
from ledger import Fate
from operators import NODES_MAX
from stage import Stage

REPLICA_LOST = 213
SET_ASIDE = (221, 224)


def heal_and_check(stage: Stage) -> None:
    hosts, clients = stage.hosts, stage.clients
    hosts.mend()
    for node in hosts.members:
        if node.process is None:
            hosts.start(node)
    settle(stage)
    if altered := {it["keyspace"] for it in hosts.ask("group", "list")["groups"][1:] if not has_three_voters(it)}:
        for name in sorted(altered):
            hosts.demand("keyspace", "alter", name, "--replicas", 3, "--passive", 0, "--no-wait")
        settle(stage)
    clients.rest()
    stage.journal.say("check")
    stage.journal.demand_no_fault()
    demand_wanted_replicas(stage)
    clients.writers.demand_writes("after healing")
    taken = stage.ledger.check()
    stage.backups.check(stage.draw)
    # Only now, as the backups have these items.
    for write in taken:
        write.fate = Fate.TAKEN
    clients.check()
    while stage.gone:
        demand_shut_out(stage, stage.gone.pop())
    stage.journal.demand_no_fault()
    for node in hosts.everybody:
        if node not in hosts.members:
            shutil.rmtree(node.data, ignore_errors=True)


def settle(stage: Stage) -> None:
    """Returns when the cluster is healthy, no change is under way, and all nodes are active."""
    hosts = stage.hosts
    # A restore that was interrupted stays a reason until its keyspace is deleted.
    hosts.delete_keyspace("restored")
    changes: list[Json] = []
    reasons: list[Json] = []
    for _ in attempts(lambda: f"it does not heal: {json.dumps([*changes, *reasons[:6]])}", patience=2 * PATIENCE):
        stage.journal.demand_no_fault()
        rows = sweep(stage)
        changes, health = hosts.ask("change", "list")["changes"], hosts.ask("health")
        reasons = health["reasons"]
        is_active = all(it["life"] == "active" for it in rows.values())
        if health["healthy"] and not changes and is_active and len(rows) >= 3:
            return
        for address, row in rows.items():
            if row["life"] == "draining":
                hosts.verb("node", "undrain", address)
            if row["life"] == "joining" and row["state"] == "down":
                hosts.verb("node", "join", address, "--no-wait")
        lacks_node = len(rows) < 3 or any("no node" in (it["stuck"] or "") for it in changes)
        if lacks_node and len(rows) < NODES_MAX + 2:
            stage.join(stage.draw, "--no-wait")
        for reason in reasons:
            # Other scenes must not cause these.
            if reason["code"] == REPLICA_LOST and stage.has_older_disk:
                hosts.verb("group", "replace", reason["group"], "--node", reason["node_number"])
            if reason["code"] in SET_ASIDE and stage.ledger.excuses.named and reason["group"] is not None:
                hosts.verb("recover", "drop", reason["group"], "--node", reason["node_number"], "--yes")


def sweep(stage: Stage) -> dict[str, Json]:
    """Forgets the nodes that are gone or never joined. No other may have ended."""
    hosts = stage.hosts
    rows = hosts.rows()
    for node in list(hosts.members):
        if node.process and not node.runs():
            # It may know of its end before the node that is asked does.
            for _ in attempts(lambda: f"{node.name} has ended, and is a member; see {node.log.name}", patience=10):
                if node.address not in (rows := hosts.rows()):
                    break
        if node.address not in rows:
            hosts.stop(node)
            hosts.members.remove(node)
    return rows


def has_three_voters(group: Json) -> bool:
    return bool(group["voters"] == len(group["members"]) == 3)


def demand_wanted_replicas(stage: Stage) -> None:
    """Each group has the voters that were asked for, and no node holds more than its groups."""
    odd: list[Json] = []
    for _ in attempts(lambda: f"healthy, but the replicas are not as wanted: {json.dumps(odd[:3])}"):
        (system, *groups), rows = stage.hosts.ask("group", "list")["groups"], stage.hosts.rows().values()
        odd = [it for it in groups if not has_three_voters(it) or it["state"] != "ok"]
        # With zones, group 0 does without a voter that would let one zone stop it.
        voters_min = 3 if stage.zones[0] else min(5, len(rows))
        if len(system["members"]) != len(rows) or system["voters"] < voters_min:
            odd.append(system)
        odd += [it for it in rows if it["replicas"] != sum(it["node"] in one["members"] for one in [system, *groups])]
        if not odd:
            return


def demand_shut_out(stage: Stage, node: Node) -> None:
    """A node that is gone returns with its data, alone."""
    hosts = stage.hosts
    if any(it.port == node.port for it in hosts.members):
        node.port = claim_port()
    hosts.start(node)
    if (code := hosts.await_end(node, "it is gone")) not in (0, NODE_IS_GONE):
        raise Wrong(f"{node.name} is gone, and ends with {code}")
