"""Nodes whose disks are filled by one large state."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor

from harness import demand, within
from rig import MIB, Rig, b64

DISK_BYTES = 512 * MIB
VALUE = "x" * 100_000
WRITERS = 30


def disks(rig: Rig) -> None:
    for name in "n1", "n2", "n3":
        rig.format_on_small_disk(name, DISK_BYTES)
    rig.form(4096 * MIB)
    rig.must("keyspace", "create", "map", "--machine", "map")

    def put(key: int) -> bool:
        return rig.gateway("map/commands/Put", {"key": str(key), "value": VALUE})[0] == 200

    def delete(key: object) -> None:
        within(30, "a deletion is taken", lambda: rig.gateway("map/commands/Delete", {"key": str(key)})[0] == 200)

    def put_at_door(key: int) -> bool:
        return rig.door("kv/put", {"key": b64(b"k%06d" % key), "value": b64(VALUE.encode())})[0] == 200

    def delete_at_door(key: int) -> None:
        within(30, "a deletion is taken", lambda: rig.door("kv/deleterange", {"key": b64(b"k%06d" % key)})[0] == 200)

    for keyspace, write, remove in ("map", put, delete), ("etcd", put_at_door, delete_at_door):
        keys = itertools.count()
        rig.last_refusal = ""

        def fill(_: int) -> None:
            while write(next(keys)):
                pass

        with ThreadPoolExecutor(WRITERS) as pool:
            list(pool.map(fill, range(WRITERS)))
            count = next(keys)
            refusal = rig.last_refusal
            demand("node " in refusal and "the log uses" in refusal, f"the last refusal is {refusal!r}")
            demand(count * len(VALUE) > DISK_BYTES / 3, f"only {count} values were taken")
            # As much as sessions write in days, while nobody deletes anything.
            list(pool.map(delete, itertools.repeat("y" * 1000, 100_000 if keyspace == "map" else 0)))
            list(pool.map(remove, range(count // 4)))
            began = time.monotonic()
            within(60, f"{keyspace} takes writes again", lambda: all(write(key) for key in range(50)))
            seconds, mib = time.monotonic() - began, count * len(VALUE) // MIB
            print(f"{keyspace}: full after {mib} MiB; goes on {seconds:.0f} s after a quarter was deleted")
            list(pool.map(remove, range(count)))
        within(60, "all is well", lambda: rig.run("health")[0] == 0)
