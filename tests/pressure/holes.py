"""Nodes that have room, and must not behave as if they had none."""

import shutil
import subprocess
import time
from functools import partial

from filling import CAP_BYTES, fill
from harness import Process, demand, within
from rig import MIB, Rig, b64


def logs_with(rig: Rig, words: str) -> list[str]:
    return [it for it in rig.nodes if words in (rig.folder / f"{it}.log").read_text()]


def holes(rig: Rig) -> None:
    """Two keyspaces share all pages, and one key in ten stays."""
    rig.form(CAP_BYTES)
    rig.must("keyspace", "create", "map", "--machine", "map")

    def put(number: int, prefix: bytes = b"old", size: int = 8_000) -> bool:
        keys = (b"%s/%d/%d" % (prefix, it % 10, 20 * number + it) for it in range(20))
        puts = [{"request_put": {"key": b64(key), "value": b64(b"x" * size)}} for key in keys]
        other = {"key": f"{prefix!r}{number}", "value": "x" * size}
        return rig.door("kv/txn", {"success": puts})[0] == 200 and rig.gateway("map/commands/Put", other)[0] == 200

    def count_kept() -> object:
        return rig.door("kv/range", {"key": b64(b"old/0"), "range_end": b64(b"old/1"), "count_only": True})[1]["count"]

    count = fill(rig, put)
    kept, most = count_kept(), {"key": b64(b"old/1"), "range_end": b64(b"old/:")}
    within(60, "the deletion is taken", lambda: rig.door("kv/deleterange", most)[0] == 200)
    larger = (partial(put, it, b"new", 24_000) for it in range(count // 9))
    seconds = sum(within(60, "larger values are taken", it) for it in larger)
    within(120, "all is well", lambda: rig.run("health")[0] == 0)
    demand(logs_with(rig, "repacks"), "no node has repacked")
    demand(count_kept() == kept, "keys are lost")
    print(f"full after {count * 168_000 // MIB} MiB; a third of that was taken again {seconds:.0f} s after deleting")


def checkpoints(rig: Rig) -> None:
    """A state takes three quarters of the memory and is overwritten, while backups are taken."""
    rig.form(3 * CAP_BYTES // 2)
    load = "--machine map --groups 1 --keys 70000 --size 4000 --clients 32 --rate 5000 --warmup 0s --duration 60s"
    line = [rig.margay.with_name("loadgen"), "run", "-e", rig.endpoints, *load.split()]
    with Process(line, cwd=rig.folder, stdout=subprocess.DEVNULL, stderr=None) as loadgen:
        time.sleep(20)
        while loadgen.poll() is None:
            rig.must("backup", "create", "--to", rig.folder / "backup")
            shutil.rmtree(rig.folder / "backup")
    demand(loadgen.returncode == 0, "the load has failed")
    demand(not logs_with(rig, "M255"), "a checkpoint has filled a node")
    print(f"no node was full; peaks {[rig.peak_mib(it) for it in rig.nodes]} MiB")


def shared_pages(rig: Rig) -> None:
    """A state that can be repacked shares all its pages with one that cannot, so dropping it frees nothing."""
    rig.form(CAP_BYTES)
    for name, replicas in ("three", 3), ("two", 2):
        rig.must("keyspace", "create", name, "--machine", "map", "--replicas", replicas)

    def in_both(command: str, key: int, **rest: str) -> bool:
        body = {"key": str(key), **rest}
        return all(rig.gateway(f"{it}/commands/{command}", body)[0] == 200 for it in ("three", "two"))

    count = fill(rig, lambda key: in_both("Put", key, value="x" * 30_000))
    demand(all(in_both("Delete", key) for key in range(count) if key % 5 < 2), "a deletion is refused")
    within(120, "both full nodes repack", lambda: len(logs_with(rig, "repacks")) > 1)
    within(30, "all have their machines", lambda: not {"M217", "M256"} & set(rig.run("health")[1].split()))
