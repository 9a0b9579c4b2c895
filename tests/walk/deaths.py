"""Scenes in which nodes lose their data for good."""

import itertools
import re
import time

from harness import Answer, attempts
from hosts import Hosts
from ledger import Excuses
from operators import operators
from stage import Stage


def lose_one(stage: Stage) -> None:
    """One disk is lost in the middle of changes. That costs no write, so no verb may need `--lose-writes`."""
    hosts, draw = stage.hosts, stage.draw
    node, how = draw.choice(hosts.members), draw.choice(["replace", "replace here", "remove", "dead_after"])
    number = hosts.rows()[node.address]["node"]
    with operators(stage, but=("config",) if how == "dead_after" else ()):
        stage.nap(0.5, 2)
        hosts.stop(node)
        if how == "dead_after":
            hosts.verb("config", "set", "dead_after", "5s")
            time.sleep(7)
            return
        hosts.members.remove(node)
        stage.nap(0.5, 2)
        new = None if how == "remove" else stage.blank(draw, node.port if how == "replace here" else None)
        words = ["replace", number, new.address] if new else ["remove", number, "--yes"]
        answer = hosts.verb("node", *words, *["--no-wait"] * draw.randint(0, 1))
    for _ in attempts(lambda: f"node {number} can be neither replaced nor removed: {answer}", pause=1):
        # It may have been about to leave anyway.
        if answer.is_done or not is_member(hosts, number):
            break
        answer = hosts.verb("node", *words, timeout=20)
    if new:
        hosts.members.append(new)
    stage.gone.append(node)


def is_member(hosts: Hosts, number: int) -> bool:
    return any(it["node"] == number for it in hosts.rows().values())


def lose_majority(stage: Stage) -> None:
    """Nodes die for good in the middle of changes. Two operators may run the recovery at once."""
    hosts, draw = stage.hosts, stage.draw
    stage.forget_older_disks()
    rows, healthy = hosts.rows(), time.monotonic()
    lost = draw.sample(hosts.members, draw.randint(2, max(2, len(hosts.members) - 2)))
    # The only survivor must not have left.
    with operators(stage, but=("join", "leave") if len(hosts.members) - len(lost) < 2 else ("join",)):
        stage.nap(0.5, 2)
        if draw.random() < 0.6:
            # Otherwise the survivors nearly always have every write.
            for node, survivor in itertools.product(lost, [it for it in hosts.members if it not in lost]):
                hosts.cut(node, survivor)
            stage.nap(1, 2)
        for node in lost:
            hosts.stop(node)
            hosts.members.remove(node)
        stage.ledger.excuses = Excuses(healthy, lost=time.monotonic())
        hosts.mend()
    numbers = [rows[it.address]["node"] for it in lost]
    recover(stage, numbers)
    hosts.delete_keyspace("restored")
    for number in numbers:
        if draw.random() < 0.5 and (is_member(hosts, number) or number in hosts.ask("node", "list")["given_up"]):
            new = stage.blank(draw)
            hosts.verb("node", "replace", number, new.address, timeout=20)
            hosts.members.append(new)
        remove_if_down(hosts, number)
    stage.gone += lost
    stage.clients.restart_proxies(stage.binary)


def remove_if_down(hosts: Hosts, number: int) -> None:
    """Where no group needed a recovery, no node was given up."""
    answer = Answer(0, "", "")
    for _ in attempts(lambda: f"node {number} cannot be removed: {answer}", pause=1):
        if not any(it["node"] == number and it["state"] == "down" for it in hosts.rows().values()):
            break
        answer = hosts.verb("node", "remove", number, "--yes")


def recover(stage: Stage, numbers: list[int]) -> None:
    """Reads the preview, and confirms what it names. Only these groups may lose writes."""
    hosts, excuses = stage.hosts, stage.ledger.excuses
    words = ["recover", "apply", "--all", "--lost", ",".join(map(str, numbers))]
    has_rival, answer, successes = stage.draw.random() < 0.4, Answer(0, "", ""), 0
    for _ in attempts(lambda: f"`recover apply` does not succeed: {answer}", pause=0.5):
        answer = hosts.verb(*words, "-o", "json", timeout=10)
        groups = answer.json().get("groups") if answer.out else None
        if groups is not None:
            stage.journal.say(f"the preview names the groups {[it['group'] for it in groups]}")
            excuses.named |= {it["group"] for it in groups}
            excuses.emptied |= {it["group"] for it in groups if not it["replicas"]}
            rival = stage.journal.thread(lambda: has_rival and hosts.verb(*words, "--yes", timeout=10))
            answer = hosts.verb(*words, "--yes", timeout=10)
            rival.join()
            # It is safe to repeat, and a group that still seemed to have a leader shows only then.
            successes += answer.is_done
            if answer.is_done and successes >= 2:
                return
        said = answer.out + answer.err
        if "--empty" in said and "--empty" not in words:
            words.append("--empty")
        elif "--lose-writes" in said and "--lose-writes" not in words:
            # These groups have only replicas that were never filled. Once those are dropped, a preview names them.
            words.append("--lose-writes")
        if drop := re.search(r"recover drop (\d+) --node (\d+)", said):
            hosts.verb("recover", "drop", drop[1], "--node", drop[2], "--yes")
