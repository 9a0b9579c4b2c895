"""A backup of one moment, from nodes that have many shards and are far away."""

import threading
from concurrent.futures import ThreadPoolExecutor

from harness import bootstrap, delayed, demand, format_node, node_words, within
from rig import Rig

NODES = ["n1", "n2", "n3"]
SHARDS = 8
ROUND_TRIP_SECONDS = 0.04
GROUPS = SHARDS * len(NODES)


def form(rig: Rig) -> None:
    """The nodes know each other by the addresses of their relays, and so do all clients."""
    for name in NODES:
        format_node(rig.verb, rig.folder / name)
        # Without the caps of the rig, which allow too few open files for so many shards.
        rig.start(name, node_words(rig.folder / name, rig.address(name), ["log.segment_bytes=4MiB"], "wan", SHARDS))
    rig.endpoints = ",".join(delayed(rig.address(it), ROUND_TRIP_SECONDS / 2) for it in NODES)
    bootstrap(rig.verb, "pressure", rig.endpoints)
    rig.must("keyspace", "create", "map", "--machine", "map", "--groups", GROUPS)
    rig.start("gateway", ["gateway", "--listen", rig.address("gateway"), "-e", rig.endpoints])


def distant(rig: Rig) -> None:
    form(rig)
    is_saved = threading.Event()
    written = [0] * GROUPS

    def write(writer: int) -> None:
        while not is_saved.wait(0.1):
            key = f"{writer}-{written[writer] % 10}"
            status, answer = rig.gateway(f"map/commands/Put?key={key}", {"key": key, "value": "x"})
            demand(status == 200, f"a write is refused: {answer}")
            written[writer] += 1

    with ThreadPoolExecutor(GROUPS) as pool:
        writers = [pool.submit(write, it) for it in range(GROUPS)]
        try:
            within(60, "all keys are written", lambda: min(written) >= 10)
            rig.must("health", "--wait")
            before = sum(written)
            rig.must("backup", "create", "--to", rig.folder / "backup", "--one-moment")
            print(f"{sum(written) - before} writes during the backup")
        finally:
            is_saved.set()
            for writer in writers:
                writer.result()
    verified = rig.must("backup", "verify", rig.folder / "backup")
    demand("all groups are of one moment" in verified, verified)
