"""Two operators who type random verbs at once, and know nothing of each other or of the faults."""

import contextlib
import random
import threading
from collections.abc import Iterator

from hosts import Json
from ledger import MAP, WRITTEN
from stage import KEYSPACES, Stage
from weather import Weather

NODES_MAX = 6
VERBS = (
    "join leave drain undrain move move transfer rebalance alter alter cancel zone scratch config backup restore"
    " limit"
).split()
WEATHERS = [[], ["flips"], ["flips"], ["pauses"], ["starvation"], ["flips", "pauses"]]


@contextlib.contextmanager
def operators(
    stage: Stage, weather: list[str] | None = None, replicas_min: int = 3, but: tuple[str, ...] = ()
) -> Iterator[None]:
    """They type while the block runs, in this weather or a drawn one, and finish their last verbs after it."""
    is_over = threading.Event()

    def work(operator: Operator) -> threading.Thread:
        def type_verbs() -> None:
            while not is_over.wait(operator.draw.uniform(0.05, 0.6)):
                operator.type(operator.draw.choice([it for it in VERBS if it not in but]))

        return stage.journal.thread(type_verbs)

    drawn = stage.draw.choice(WEATHERS)
    kinds = [it for it in (drawn if weather is None else weather) if it not in stage.without]
    sky = Weather(stage.hosts, kinds, stage.draw.getrandbits(60))
    threads = [work(Operator(stage, stage.draw.getrandbits(60), replicas_min)) for _ in range(2)]
    try:
        yield
    finally:
        is_over.set()
        sky.calm()
    for thread in threads:
        thread.join()


class Operator:
    def __init__(self, stage: Stage, seed: int, replicas_min: int) -> None:
        self.stage, self.draw, self.replicas_min = stage, random.Random(seed), replicas_min

    def type(self, kind: str) -> None:
        stage, draw, verb = self.stage, self.draw, self.stage.hosts.verb
        members = list(stage.hosts.members)
        node, group = draw.choice(members), draw.choice([it for it in stage.clients.groups if it])
        pace = ["--no-wait"] * draw.randint(0, 1)
        match kind:
            case "join" if len(members) < NODES_MAX:
                stage.join(draw, *pace)
            case "leave" if len(members) > 3:
                verb("node", "leave", node.address, *pace)
            case "drain" | "undrain":
                verb("node", kind, node.address, timeout=3)
            case "move":
                for row in [it for it in self._list("group", "groups") if it["group"] == group and it["members"]]:
                    verb("group", "move", group, "--from", draw.choice(row["members"]), "--to", node.address, *pace)
            case "transfer":
                verb("group", "transfer", draw.choice([0, 0, group]), "--to", node.address, timeout=3)
            case "rebalance":
                verb("group", "rebalance", "--apply", *pace)
            case "alter":
                replicas = draw.randint(self.replicas_min, max(self.replicas_min, min(5, len(members))))
                passive = draw.randint(0, max(0, min(2, len(members) - replicas)))
                name = draw.choice(list(KEYSPACES))
                verb("keyspace", "alter", name, "--replicas", replicas, "--passive", passive, *pace)
            case "limit":
                verb("keyspace", "alter", MAP, "--options", f"state_bytes_max={draw.randint(100, 999)}MiB")
            case "cancel":
                for change in self._list("change", "changes")[:1]:
                    verb("change", "cancel", change["change"])
            case "zone" if zone := draw.choice(stage.zones):
                verb("node", "set", node.address, "--zone", zone)
            case "scratch" if draw.random() < 0.6:
                verb("keyspace", "create", "scratch", "--machine", "map", "--groups", draw.choice([1, 12]))
            case "scratch":
                verb("keyspace", "delete", "scratch", "--yes")
            case "config":
                verb("config", "set", "dead_after", draw.choice(["5s", "15m"]))
            case "backup":
                stage.back_up(draw)
            case "restore" if folder := stage.back_up(draw):
                verb("restore", "--from", folder, "--keyspace", draw.choice(WRITTEN), "--as", "restored",
                     "--any-moment")

    def _list(self, noun: str, key: str) -> list[Json]:
        answer = self.stage.hosts.verb(noun, "list", "-o", "json", timeout=3, is_quiet=True)
        return list(answer.json()[key]) if answer.is_done else []
