"""A store whose limit is raised while it is written."""

import itertools
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

from harness import demand, within
from rig import MIB, Rig, b64

CAP_BYTES = 3072 * MIB
VALUE = b64(b"x" * 500_000)
# Grows the log, but not the state.
PADDING = {"failure": [{"request_put": {"key": b64(b"never"), "value": VALUE}}]}


def growing(rig: Rig) -> None:
    rig.form(CAP_BYTES)
    rig.must("keyspace", "alter", "etcd", "--options", "bytes_max=64MiB")
    keys, is_over, is_padded = itertools.count(), threading.Event(), threading.Event()
    written: list[int] = []
    refused: list[int] = []

    def write() -> None:
        while not is_over.is_set():
            for _ in range(5 * is_padded.is_set()):
                rig.door("kv/txn", PADDING)
            key = next(keys)
            status, answer = rig.door("kv/put", {"key": b64(b"%09d" % key), "value": VALUE})
            if status == 200:
                written.append(key)
            elif "space exceeded" in answer["message"]:
                refused.append(key)
                is_over.wait(0.1)

    def reach(mebibytes: int) -> None:
        within(300, f"{mebibytes} MiB are written", lambda: len(written) * 500_000 >= mebibytes * MIB)

    with ThreadPoolExecutor(4) as pool:
        writers = [pool.submit(write) for _ in range(4)]
        try:
            within(60, "the store is full", lambda: refused)
            print(f"full with {len(written) * 500_000 // MIB} MiB")
            rig.must("keyspace", "alter", "etcd", "--options", "bytes_max=1GiB")
            reach(100)
            group = rig.ask("keyspace", "show", "etcd")["groups"][0]
            leader = next(it for it in rig.nodes if rig.address(it) == group["leader_address"])
            rig.kill(leader)
            rig.start_node(leader, CAP_BYTES)
            reach(200)
            # Unlike one that starts, a paused node is sure to have a state to drop.
            rig.processes[leader].send_signal(signal.SIGSTOP)
            # A member gets the state only if the log that it lacks is more than twice as large.
            is_padded.set()
            reach(400)
            is_padded.clear()
            reach(750)
            rig.processes[leader].send_signal(signal.SIGCONT)
            refused.clear()
            rig.must("backup", "create", "--to", rig.folder / "backup")
            within(300, "the store is full again", lambda: refused)
        finally:
            is_over.set()
    for writer in writers:
        writer.result()
    within(300, "all is well but for the full store", lambda: "1 reason" in rig.run("health")[1])
    logged = (rig.folder / f"{leader}.log").read_text()
    demand("receives that of its leader" in logged and "M256" not in logged, "the log tells of no plain refill")
    within(60, "all replicas agree", lambda: "3 of 3 replicas agree" in rig.must("group", "show", group["group"]))
    _, listed = rig.door("kv/range", {"key": b64(b"0"), "range_end": b64(b"1"), "keys_only": True})
    demand({b64(b"%09d" % it) for it in written} <= {it["key"] for it in listed["kvs"]}, "a key is lost")
    rig.must("backup", "verify", rig.folder / "backup")
    print(f"full again with {len(written) * 500_000 // MIB} MiB; peaks {[rig.peak_mib(it) for it in rig.nodes]} MiB")
