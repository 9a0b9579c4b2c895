"""The bulk of the state, and its ledger. Each value is read back whole before it is replaced or deleted."""

import abc
import collections
import itertools
import math
import random
import threading
import time
from collections.abc import Iterator
from typing import Any

from harness import Wrong
from hosts import Json
from plant import SHARDS, Plant

# A shelf is the keys of one prefix.
SHELF_BYTES = 512 << 10
VALUE_BYTES_MIN, VALUE_BYTES_MAX = 16, 256 << 10
# About what a key costs in a `kv`, beside its value.
KEY_BYTES = 256
# Each shelf is visited once in this time, and half of it is replaced.
SWEEP_SECONDS = 240
# A mass deletion empties one aisle of each keyspace.
AISLES = 3
NOISE = random.Random(0).randbytes(1 << 20).hex()

# The number of a write and its size. The value follows from them.
Entry = tuple[int, int]


def value_of(number: int, size: int) -> str:
    start = number * 104_729 % (len(NOISE) - VALUE_BYTES_MAX)
    return f"{number:016}{NOISE[start:start + size - 16]}"


class Mix:
    """The sizes of values. Their median drifts from 128 KiB to 256 bytes and back, once in each period."""

    def __init__(self, period: float) -> None:
        self.period, self.began = period, math.inf

    def size(self, draw: random.Random) -> int:
        phase = max(0, time.monotonic() - self.began) / self.period
        size = int(2 ** draw.gauss(12.5 + 4.5 * math.cos(math.tau * phase), 2.2))
        return min(max(size, VALUE_BYTES_MIN), VALUE_BYTES_MAX)


class Stock(abc.ABC):
    """The only writer of one keyspace."""

    # After this many puts, a visit fills its shelf with large values.
    mixed_puts_max = math.inf

    def __init__(self, plant: Plant, keyspace: str, size_bytes: int, mix: Mix, seed: int) -> None:
        self.plant, self.keyspace, self.mix = plant, keyspace, mix
        prefixes = [f"{it % AISLES}/{it}/" for it in range(max(AISLES, size_bytes // SHELF_BYTES))]
        self.shelves: dict[str, dict[str, Entry]] = {it: {} for it in prefixes}
        self.latencies: collections.deque[float] = collections.deque(maxlen=10_000)
        self._draw, self._numbers = random.Random(f"{seed}/{keyspace}"), itertools.count()
        self._turns, self._lock = itertools.cycle(prefixes), threading.Lock()

    @abc.abstractmethod
    def _read(self, prefix: str) -> Iterator[tuple[str, str]]: ...

    @abc.abstractmethod
    def _write(self, deleted: list[str], put: dict[str, Entry]) -> None: ...

    def _delete_all(self, prefix: str, keys: list[str]) -> None:
        self._write(keys, {})

    def _query(self, name: str, body: Json) -> Any:
        return self.plant.call(f"{self.keyspace}/queries/{name}", body)

    def _command(self, name: str, body: Json) -> None:
        began = time.monotonic()
        self.plant.call(f"{self.keyspace}/commands/{name}", body)
        self.latencies.append(time.monotonic() - began)

    def check(self, prefix: str) -> None:
        found, where = dict(self._read(prefix)), f"keyspace {self.keyspace}"
        for key, entry in self.shelves[prefix].items():
            if key not in found:
                raise Wrong(f"{where} has lost {key}, whose write was acknowledged")
            if found.pop(key) != value_of(*entry):
                raise Wrong(f"{where} has another value for {key} than the last that was acknowledged")
        if found:
            raise Wrong(f"{where} has {min(found)}, which was deleted or never written")

    def check_all(self) -> None:
        for prefix in self.shelves:
            self.check(prefix)

    def visit(self) -> None:
        """The keys that stay are scattered among those that go, which leaves holes in the memory of the nodes."""
        with self._lock:
            prefix = next(self._turns)
            self.check(prefix)
            kept = {key: entry for key, entry in self.shelves[prefix].items() if self._draw.random() < 0.5}
            gone = [it for it in self.shelves[prefix] if it not in kept]
            room = SHELF_BYTES - sum(size + KEY_BYTES for _, size in kept.values())
            put: dict[str, Entry] = {}
            while room >= KEY_BYTES + VALUE_BYTES_MIN:
                wanted = self.mix.size(self._draw) if len(put) < self.mixed_puts_max else VALUE_BYTES_MAX
                number, size = next(self._numbers), min(wanted, room - KEY_BYTES)
                put[gone.pop() if gone and number % 2 else f"{prefix}{number}"] = number, size
                room -= size + KEY_BYTES
            self._write(gone, put)
            self.shelves[prefix] = kept | put
        self.plant.journal.count("puts", len(put))
        self.plant.journal.count("bytes", sum(size for _, size in put.values()))

    def empty(self, aisle: int) -> None:
        with self._lock:
            keys: list[str] = []
            for prefix in list(self.shelves)[aisle::AISLES]:
                self.check(prefix)
                keys += self.shelves[prefix]
                self.shelves[prefix] = {}
            self._delete_all(f"{aisle}/", keys)


class KvStock(Stock):
    def _read(self, prefix: str) -> Iterator[tuple[str, str]]:
        request = {"keys": {"Prefix": prefix}, "at": "Now", "from": "", "pairs_max": 10_000, "has_values": True}
        while request["from"] is not None:
            page = self._query("Range", request)
            for pair in page["pairs"]:
                key, value = pair["key"], pair["value"]
                while len(value) < pair["value_bytes"]:
                    value += self._query("Value", {"key": key, "position": pair["position"], "offset": len(value)})
                yield key, value
            request["from"] = page.get("next")

    def _write(self, deleted: list[str], put: dict[str, Entry]) -> None:
        steps: list[Json] = [{"Delete": {"One": it}} for it in deleted]
        steps += [{"Put": {"key": key, "lease": 0, "value": value_of(*entry)}} for key, entry in put.items()]
        for at in range(0, len(steps), 400):
            self._command("Txn", {"steps": steps[at:at + 400]})

    def _delete_all(self, prefix: str, keys: list[str]) -> None:
        self.plant.must("kv", "delete", self.keyspace, prefix, "--prefix")


class MapStock(Stock):
    # Each key takes a request.
    mixed_puts_max = 4

    def _read(self, prefix: str) -> Iterator[tuple[str, str]]:
        request = {"prefix": prefix, "keys_max": 1000, "value_bytes_max": VALUE_BYTES_MAX}
        while True:
            page = self._query("List", request)
            yield from ((it["key"], it["value"]) for it in page["entries"])
            if not page["has_more"]:
                return
            request["after"] = page["entries"][-1]["key"]

    def _write(self, deleted: list[str], put: dict[str, Entry]) -> None:
        for key in deleted:
            self._command("Delete", {"key": key})
        for key, entry in put.items():
            self._command("Put", {"key": key, "value": value_of(*entry)})


def create_stocks(plant: Plant, state_bytes: int, mix: Mix, seed: int) -> list[Stock]:
    """Each shard gets a `kv` with three quarters of its state, and a `map` with the rest."""
    quarter = state_bytes // SHARDS // 4
    for number in range(SHARDS):
        limits = [f"--options=bytes_max={max(6 * quarter, 64 << 20)}", f"--options=history_bytes_max={quarter // 2}"]
        plant.create(f"kv{number}", "kv", *limits)
    for number in range(SHARDS):
        plant.create(f"map{number}", "map", f"--options=state_bytes_max={max(2 * quarter, 64 << 20)}")
    plant.must("health", "--wait")
    groups = plant.ask("group", "list")["groups"]
    stores, maps = ([it for it in groups if it["keyspace"].startswith(name)] for name in ("kv", "map"))
    for kind in stores, maps:
        if len({it["shard"] for it in kind}) != SHARDS:
            raise Wrong(f"the groups are not on all shards: {[(it['keyspace'], it['shard']) for it in groups]}")
    return [*(KvStock(plant, it["keyspace"], 3 * quarter, mix, seed) for it in stores),
            *(MapStock(plant, it["keyspace"], quarter, mix, seed) for it in maps)]
