"""Clients that write keys and items, and read keys again."""

import random

from harness import Wrong, attempts
from ledger import JOBS, MAP, QUEUE, STORE, Fate, Ledger, Write, difference
from proxies import Proxy, encoded


class Writers:
    def __init__(self, ledger: Ledger, gateway: Proxy, door: Proxy, groups: dict[int, str], seed: int) -> None:
        self.ledger, self.gateway, self.door = ledger, gateway, door
        self.groups = {group: keyspace for group, keyspace in groups.items() if keyspace in (MAP, STORE, QUEUE)}
        self._draw = random.Random(seed)
        self._readable: list[Write] = []

    def write_anywhere(self) -> None:
        """One write follows another through all keyspaces. A backup of one moment must not tear such a chain."""
        self.write(self._draw.choice(list(self.groups)))

    def write(self, group: int) -> bool:
        write = self.ledger.begin(self.groups[group], group)
        if write.keyspace == STORE:
            status, answer = self.door.post("/v3/kv/put", {"key": encoded(write.key), "value": encoded(write.value)})
            if status == 200:
                write.acknowledge(int(answer["header"]["revision"]))
        else:
            # Only the gateway knows which keys belong to this group, so keys are tried until one does.
            while not self._send_to_gateway(write):
                write = self.ledger.begin(MAP, group)
        if write.fate is Fate.ACKNOWLEDGED:
            self.ledger.hosts.journal.count("writes")
        return write.fate is Fate.ACKNOWLEDGED

    def _send_to_gateway(self, write: Write) -> bool:
        """Returns false if the key belongs to another group."""
        if write.keyspace == MAP:
            path = f"/v1/{MAP}/commands/Put?group={write.group}"
            status, answer = self.gateway.post(path, {"key": write.key, "value": write.value})
        else:
            push = {"queue": JOBS, "delay": {"secs": 0, "nanos": 0}, "items": [write.value]}
            status, answer = self.gateway.post(f"/v1/{QUEUE}/commands/Push", push)
        if status == 200 and "Ok" in answer["output"]:
            write.acknowledge(int(answer["output"]["Ok"]["version"]) if write.keyspace == MAP else None)
            if write.keyspace == MAP:
                self._readable.append(write)
        elif status == 202:
            write.acknowledge(None)
        elif status == 400 and "other clients have this key" in answer["error"]["message"]:
            write.fate = Fate.REFUSED
            return False
        elif status == 503:
            write.fate = Fate.REFUSED
        elif status not in (0, 504):
            raise Wrong(f"the gateway answers {write.key} of group {write.group} with {status} {answer}")
        return True

    def read_again(self) -> None:
        """A linearizable read finds what was acknowledged before it."""
        recent = [it for it in self._readable[-10:] if it.fate is Fate.ACKNOWLEDGED]
        if not recent:
            return
        write = self._draw.choice(recent)
        status, answer = self.gateway.post(f"/v1/{MAP}/queries/Get?group={write.group}", {"key": write.key})
        if status != 200:
            return
        self.ledger.hosts.journal.count("reads")
        found = answer["output"]
        if found is None:
            self.ledger.missed.append(write)
        elif found["value"] != write.value:
            raise Wrong(f"a read of {write.key} gets {difference(write.value, str(found['value']))}")
        else:
            self.ledger.demand_version(write, int(found["version"]), "a read")

    def demand_writes(self, when: str) -> None:
        """Each group takes a write."""
        for group, keyspace in self.groups.items():
            proxy = self.door if keyspace == STORE else self.gateway
            for _ in attempts(lambda: f"{when}, group {group} ({keyspace}) takes no write: {proxy.last_answer}"):
                if self.write(group):
                    break
