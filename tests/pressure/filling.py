"""Nodes whose memory is filled in every way."""

import itertools
import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness import demand, within
from rig import MIB, Rig, b64

CAP_BYTES = 512 * MIB
VALUE = "x" * 200_000
WRITERS = 8
LITTLE_MEMORY = 254

Write = Callable[[int], bool]


def fill(rig: Rig, write: Write) -> int:
    """Writes until the nodes say that they are full. Returns a number above all keys."""
    keys = itertools.count()

    def work(_: int) -> None:
        while write(next(keys)) or "M255" not in rig.run("health")[1]:
            rig.demand_alive()

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(work, range(WRITERS)))
    return next(keys)


def is_named(said: str) -> bool:
    return "node " in said and "MiB" in said and "memory" in said


def demand_named(rig: Rig, *words: object) -> None:
    code, said = rig.run(*words, timeout=5)
    demand(code != 0 and is_named(said), f"{words} says {said}")


def fill_and_free(rig: Rig, machine: str, write: Write, delete: Callable[[int], object], refused: list[str]) -> None:
    rig.last_refusal = ""
    count = fill(rig, write)
    demand(is_named(rig.last_refusal), f"the last refusal of a door or gateway is {rig.last_refusal!r}")
    demand_named(rig, *refused)
    delete(count)
    seconds = within(60, f"{machine} takes writes again", lambda: all(write(key) for key in range(50)))
    peaks = [rig.peak_mib(it) for it in rig.nodes]
    print(f"{machine}: full after {count * len(VALUE) // MIB} MiB; goes on after {seconds:.0f} s; peaks {peaks} MiB")


def small_keys(rig: Rig) -> None:
    """A deleted key takes more memory than a living one, until it is compacted."""
    rig.form(CAP_BYTES)

    def put_many(number: int) -> bool:
        keys = (b"s%04d-%d-%d" % (number // 50, number % 50, it) for it in range(128))
        puts = [{"request_put": {"key": b64(key)}} for key in keys]
        return rig.door("kv/txn", {"success": puts})[0] == 200

    def delete(prefix: int) -> None:
        keys = {"key": b64(b"s%04d-" % prefix), "range_end": b64(b"s%04d." % prefix)}
        within(300, "a deletion is taken", lambda: rig.door("kv/deleterange", keys)[0] == 200)

    count, began = fill(rig, put_many), time.monotonic()
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(delete, range(count // 50 + 1)))
    within(60, "small keys are taken again", lambda: all(put_many(it) for it in range(50)))
    seconds, peaks = time.monotonic() - began, [rig.peak_mib(it) for it in rig.nodes]
    print(f"kv: full with {count * 128} small keys; all deleted and going on after {seconds:.0f} s; peaks {peaks} MiB")


def expiring(rig: Rig) -> None:
    """Leases end by themselves, so nobody can be refused for what their keys take then."""
    rig.form(CAP_BYTES)

    def put_many(number: int) -> bool:
        status, lease = rig.door("lease/grant", {"TTL": 60})
        keys = (b64(b"e%d-%d" % (number, it)) for it in range(128))
        puts = [{"request_put": {"key": key, "lease": lease.get("ID")}} for key in keys]
        return status == 200 and rig.door("kv/txn", {"success": puts})[0] == 200

    def are_all_gone() -> bool:
        status, found = rig.door("kv/range", {"key": b64(b"e"), "range_end": b64(b"f"), "limit": 1})
        return status == 200 and not found.get("kvs")

    def reasons() -> set[int]:
        return {it["code"] for it in json.loads(rig.verb("health", "-o", "json").out)["reasons"]}

    count = fill(rig, put_many)
    seconds = within(240, "all keys have expired", are_all_gone)
    within(60, "writes go on, with at most a warning", lambda: put_many(0) and reasons() <= {LITTLE_MEMORY})
    # History is given up only at 90 %, so that of the last keys may leave a node above 80 %.
    remedy = rig.ask("explain", f"M{LITTLE_MEMORY}")["remedy"]
    demand("kv compact" in remedy, f"no key is left, but the advice is: {remedy}")
    if reasons():
        print("the history keeps memory short, and is compacted as advised")
        rig.must("kv", "compact", "etcd")
    within(60, "all is well", lambda: put_many(0) and rig.run("health")[0] == 0)
    peaks = [rig.peak_mib(it) for it in rig.nodes]
    print(f"kv: full with {count * 128} leased keys; all gone after {seconds:.0f} s; peaks {peaks} MiB")


def filling(rig: Rig) -> None:
    rig.form(CAP_BYTES)
    for name, machine in ("map", "map"), ("queues", "queue"):
        rig.must("keyspace", "create", name, "--machine", machine)

    def put(key: int, keyspace: str = "map") -> bool:
        return rig.gateway(f"{keyspace}/commands/Put", {"key": str(key), "value": VALUE})[0] == 200

    def delete_keys(count: int) -> None:
        for key in range(count):
            demand(rig.gateway("map/commands/Delete", {"key": str(key)})[0] == 200, "a deletion is refused")

    def put_at_door(key: int) -> bool:
        return rig.door("kv/put", {"key": b64(b"k%d" % key), "value": b64(VALUE.encode())})[0] == 200

    def push(_: int) -> bool:
        request = {"queue": "jobs", "delay": {"secs": 0, "nanos": 0}, "items": [VALUE]}
        return rig.gateway("queues/commands/Push", request)[0] == 200

    fill_and_free(rig, "map", put, delete_keys, ["kv", "put", "map", "a", "b"])
    everything = {"key": b64(b"k"), "range_end": b64(b"l")}
    fill_and_free(rig, "kv", put_at_door, lambda _: rig.door("kv/deleterange", everything), "kv put etcd a b".split())
    delete_queue = ["queue", "delete", "jobs", "--yes"]
    fill_and_free(rig, "queue", push, lambda _: rig.must(*delete_queue), ["queue", "push", "jobs", "a"])

    fill(rig, put)
    rig.must("backup", "create", "--to", rig.folder / "backup", "--keyspace", "map")
    demand_named(rig, "restore", "--from", rig.folder / "backup", "--keyspace", "map", "--as", "trial")
    rig.start_node("small", CAP_BYTES // 2)
    rig.must("node", "join", rig.address("small"), "--no-wait")
    group = rig.ask("keyspace", "show", "map")["groups"][0]["group"]
    within(60, "the node has joined", lambda: "joining" not in rig.must("node", "list"))
    demand_named(rig, "group", "move", group, "--from", rig.address("n1"), "--to", rig.address("small"))
    print(f"a restore and a move are refused; peaks {[rig.peak_mib(it) for it in [*rig.nodes, 'small']]} MiB")

    for name in rig.nodes:
        rig.kill(name)
    for name in rig.nodes:
        rig.start_node(name, CAP_BYTES // 2)
    within(60, "health names the state", lambda: "M256" in rig.run("health")[1])
    rig.must("keyspace", "delete", "map", "--yes")
    seconds = within(60, "all is well", lambda: rig.run("health")[0] == 0 and push(0) and put_at_door(0))
    print(f"half the cap: well {seconds:.0f} s after the deletion; peaks {[rig.peak_mib(it) for it in rig.nodes]} MiB")
