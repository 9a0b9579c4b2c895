"""Nodes with several shards load or receive more small keys than fit into their memory."""

import time
from pathlib import Path

from harness import Process, bootstrap, demand, within
from rig import MIB, Rig

START_COUNT = 30
# The exit codes of loadgen for a valid and for an invalid run. Only its keys matter here.
LOADED = (0, 11)


def form(rig: Rig, nodes: list[str], cap_bytes: int, shards: int) -> None:
    rig.nodes, rig.endpoints = nodes, ",".join(map(rig.address, nodes))
    for name in nodes:
        rig.start_node(name, cap_bytes, shards)
    bootstrap(rig.verb, "pressure", rig.endpoints)


def save_small_keys(rig: Rig, keys: str) -> Path:
    """Forms one node without a cap, fills its keyspace `k`, and returns a backup of that."""
    form(rig, ["source"], 0, 8)
    rig.must("keyspace", "create", "k", "--machine", "map", "--groups", "16", "--spread")
    load = f"--keyspace k --machine map --keys {keys} --size 8 --in-flight 128 --rate 10 --warmup 0s --duration 100ms"
    Process([rig.margay.with_name("loadgen"), "run", "-e", rig.endpoints, *load.split()]).answer(300).must(LOADED)
    rig.must("backup", "create", "--to", rig.folder / "saved")
    return rig.folder / "saved"


def starts(rig: Rig) -> None:
    """A decoded small key takes several times the size of its chunk, and eight shards decode at once."""
    saved, log, peaks = save_small_keys(rig, "2M"), rig.folder / "source.log", []
    for number in range(7):
        rig.must("restore", "--from", saved, "--keyspace", "k", "--as", f"k{number}")
    for _ in range(START_COUNT):
        rig.kill("source")
        log.unlink()
        rig.start_node("source", 1024 * MIB, 8)
        within(60, "a state stays on disk", lambda: rig.peak_mib("source") and "M256" in log.read_text())
        time.sleep(1.5)
        peaks.append(rig.peak_mib("source"))
    print(f"{START_COUNT} starts with 1,024 MiB; peaks from {min(peaks)} to {max(peaks)} MiB")


def restores(rig: Rig) -> None:
    """The check before a restore counts only the size of the data, so the nodes themselves must stop in time."""
    saved = save_small_keys(rig, "4M")
    rig.kill("source")
    form(rig, ["n1", "n2", "n3"], 400 * MIB, 4)
    code, _ = rig.run("restore", "--from", saved, "--above", "0", timeout=20)
    # The groups write their first checkpoints now.
    time.sleep(10)
    peaks = [rig.peak_mib(it) for it in rig.nodes]
    print(f"the restore ended with {code}; peaks {peaks} MiB")
    demand(max(peaks) < 400, "a node has reached its limit, and has survived by luck")
