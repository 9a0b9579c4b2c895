"""Every write that was sent, what came of it, and whether what is stored agrees with that."""

import enum
import hashlib
import itertools
import math
import time
from dataclasses import dataclass, field

from harness import Wrong
from hosts import Hosts

MAP, STORE, QUEUE, LOCKS = "map", "store", "queue", "locks"
# Each key is written once, and each item pushed once, in these keyspaces.
WRITTEN = (MAP, STORE, QUEUE)
KEY_PREFIX = "w"
JOBS = "jobs"


class Fate(enum.Enum):
    UNKNOWN = "of unknown outcome"
    ACKNOWLEDGED = "acknowledged"
    REFUSED = "refused"
    TAKEN = "taken before"
    EXCUSED = "lost by a recovery"


@dataclass
class Write:
    keyspace: str
    group: int
    key: str
    value: str
    began: float
    fate: Fate = Fate.UNKNOWN
    acknowledged: float = math.inf
    version: int | None = None
    recovered_version: int | None = None

    def acknowledge(self, version: int | None) -> None:
        self.acknowledged, self.version, self.fate = time.monotonic(), version, Fate.ACKNOWLEDGED


@dataclass
class Stored:
    key: str
    value: str
    version: int | None


@dataclass
class Excuses:
    """What the previews of a recovery have said that it may lose."""

    # A group that goes on with the log of a survivor has all from before `healthy`, and all that began after `lost`.
    healthy: float = 0.0
    lost: float = 0.0
    named: set[int] = field(default_factory=set)
    emptied: set[int] = field(default_factory=set)

    def cover(self, write: Write) -> bool:
        is_recent = write.group in self.named and write.acknowledged > self.healthy
        return write.began < self.lost and (is_recent or write.group in self.emptied)


class Ledger:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts = hosts
        self.writes: dict[str, Write] = {}
        self.excuses = Excuses()
        # Acknowledged writes that a later read has not found. Whether that is wrong depends on the excuses.
        self.missed: list[Write] = []
        self._numbers = itertools.count(1)

    def begin(self, keyspace: str, group: int) -> Write:
        number = next(self._numbers)
        key = f"{KEY_PREFIX}{number:07}"
        # In a large value, a flipped bit seldom hits anything else.
        filler = hashlib.shake_128(key.encode()).hexdigest(1000 if number % 5 == 0 else 4)
        write = self.writes[key] = Write(keyspace, group, key, f"{key}-{filler}", time.monotonic())
        return write

    def of(self, keyspace: str) -> list[Write]:
        return [it for it in list(self.writes.values()) if it.keyspace == keyspace]

    def read(self, keyspace: str, name: str) -> list[Stored]:
        """What a keyspace has, or its restored copy of this name. That empties a queue."""
        if keyspace != QUEUE:
            listed = self.hosts.ask("kv", "list", name, "--limit", 1_000_000)["keys"]
            stored = [Stored(it["key"], it["value"], int(it["version"])) for it in listed]
            return [it for it in stored if not it.key.startswith("lease/")]
        # Not repeated: what a failed take has taken is not known.
        options = ["--keyspace", name, "--count", "100000"]
        answer = self.hosts.verb("queue", "take", JOBS, *options, timeout=60, is_quiet=True)
        if answer.code not in (0, 10):
            raise Wrong(f"the items of {name} cannot be taken: {answer}")
        return [Stored(it.partition("-")[0], it, None) for it in answer.out.splitlines()]

    def recognize(self, keyspace: str, stored: list[Stored], where: str) -> list[Write]:
        """The writes that have stored this. Each must be there once, as it was sent and as it was answered."""
        found: dict[str, Write] = {}
        for it in stored:
            write = self.writes.get(it.key)
            if write is None or write.keyspace != keyspace:
                raise Wrong(f"{where} has {it.key[:40]!r}, which nobody wrote")
            if it.value != write.value:
                raise Wrong(f"{where} has a wrong value for {it.key}: {difference(write.value, it.value)}")
            if it.key in found:
                raise Wrong(f"{where} has {it.key} twice")
            if write.fate in (Fate.REFUSED, Fate.TAKEN):
                raise Wrong(f"{where} has {it.key}, which was {write.fate.value}")
            self.demand_version(write, it.version, where)
            found[it.key] = write
        order = [it.key for it in found.values() if it.fate is Fate.ACKNOWLEDGED]
        if keyspace == QUEUE and order != sorted(order):
            raise Wrong(f"{where} has its items out of order")
        return list(found.values())

    def demand_version(self, write: Write, version: int | None, where: str) -> None:
        """A recovery may lose the attempt that was answered, and keep one that a leader took while it was cut off."""
        if write.version is None or version in (write.version, write.recovered_version):
            return
        if write.recovered_version is not None or not self.excuses.cover(write):
            raise Wrong(f"{where} has {write.key} at version {version}, but the answer was {write.version}")
        write.recovered_version = version
        self.hosts.journal.count("earlier attempts kept by recoveries")

    def check(self) -> list[Write]:
        """Compares the cluster with the ledger while nobody writes. Returns the items that this took."""
        found = {name: self.recognize(name, self.read(name, name), f"keyspace {name}") for name in WRITTEN}
        keys = {it.key for writes in found.values() for it in writes}
        lost = [it for it in self.writes.values() if it.fate is Fate.ACKNOWLEDGED and it.key not in keys]
        if unnamed := [it for it in lost if not self.excuses.cover(it)]:
            raise Wrong(f"{len(unnamed)} acknowledged writes are lost: {examples(unnamed)}")
        for write in lost:
            write.fate = Fate.EXCUSED
        if lost:
            self.hosts.journal.say(f"the recovery has lost {len(lost)} writes: {examples(lost)}")
            self.hosts.journal.count("writes lost by recoveries", len(lost))
        if stale := [it for it in self.missed if it.fate is not Fate.EXCUSED]:
            raise Wrong(f"{len(stale)} reads have missed a write that was acknowledged before: {examples(stale)}")
        self.missed.clear()
        return found[QUEUE]


def examples(writes: list[Write]) -> str:
    return ", ".join(f"{it.key} of group {it.group} ({it.keyspace})" for it in writes[:4])


def difference(wanted: str, found: str) -> str:
    at = next((at for at, pair in enumerate(zip(wanted, found)) if pair[0] != pair[1]), min(len(wanted), len(found)))
    return f"{found[at:at + 8]!r} instead of {wanted[at:at + 8]!r} at byte {at}"
