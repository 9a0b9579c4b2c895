#!/usr/bin/env -S python3 -B
"""Times a restart, a refill, a backup and a restore of the same data in Margay and in etcd, beside the disk alone.

    cargo build --release -p margay
    tests/etcd/install
    tuning/peers/bulk.py --binaries target/release

Each store has three nodes on one disk, in a network namespace with only loopback. Both get the same number of random
values through etcd's API, and have no other load. Each job runs in interleaved rounds, and its median counts:

  restart   a follower is killed and started again, until it has all the data in service
  refill    a follower loses its directory and is replaced, until it has all the data in service
  backup    `margay backup create`, or `etcdctl snapshot save`
  restore   `margay restore` into a new cluster, or `etcdutl snapshot restore` for three members at once and their
            start, until the last value can be read

Margay's nodes use direct I/O. For a fair comparison, the files of both stores are dropped from the page cache before
each job. The disk alone reads and writes one file of the data's size, with direct I/O and one request at a time.

The stores need about 16 times `--mib` of disk, and 8 times of memory. After a failure, the script keeps its directory
with the logs and the backups, and prints its path.
"""

import argparse
import base64
import json
import mmap
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

TUNING = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TUNING), str(TUNING.parent / "tests"), str(TUNING.parent / "tests/etcd")]
from client import EVERYTHING, Client, encoded  # noqa: E402
from cluster import keep, parser_of  # noqa: E402
from harness import Words, demand, eventually, format_node, new_address, output, verbs_of  # noqa: E402
from stores import ETCD, JUDGE, Etcd, Margay, Server, Store, positive, prepare  # noqa: E402

VALUE_BYTES = 4096
VALUES_PER_TRANSACTION = 16
DISK_REQUEST_BYTES = 1 << 20
JOB_SECONDS_MAX = 300
POLL_SECONDS = 0.05
# New nodes of Margay first fill their spare segments, and etcd changes its members only after five calm seconds.
SETTLE_SECONDS = 8
# etcd's file is larger than its data, and could reach the default quota.
ETCD_WITH_ROOM: Words = [*ETCD, "--quota-backend-bytes", 8 << 30]


def key_of(number: int) -> str:
    key: str = encoded(f"key{number:012}")
    return key


def fill(store: Store, count: int) -> None:
    client = Client(store.doors[0].address)

    def put_values(first: int) -> None:
        puts = [{"request_put": {"key": key_of(number), "value": base64.b64encode(os.urandom(VALUE_BYTES)).decode()}}
                for number in range(first, first + VALUES_PER_TRANSACTION)]
        client.call("kv/txn", success=puts)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put_values, range(0, count, VALUES_PER_TRANSACTION)))


def await_value(server: Server, number: int) -> None:
    """The read is linearizable, so a member of etcd answers it only after it has applied the whole log."""
    eventually(f"{server.log.stem} has value {number}",
               lambda: Client(server.address).call("kv/range", key=key_of(number)).get("kvs"),
               JOB_SECONDS_MAX, POLL_SECONDS)


def demand_count(store: Store, count: int) -> None:
    found = int(Client(store.doors[0].address).call("kv/range", **EVERYTHING, count_only=True)["count"])
    demand(found == count, f"the restored store has {found} of {count} values")


def follower_of(store: Store) -> Server:
    leader = store.leader()
    follower: Server = next(node for node in store.nodes if node is not leader)
    return follower


def timed(root: Path, job: Callable[[], object]) -> float:
    """Returns the seconds that `job` takes. The files below `root` are first dropped from the page cache."""
    os.sync()
    for file in root.rglob("*"):
        try:
            with file.open("rb") as opened:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        except (IsADirectoryError, FileNotFoundError):
            continue
    began = time.monotonic()
    job()
    return time.monotonic() - began


class MargayJobs:
    """Runs and times the jobs in Margay, on three nodes with one door."""

    def __init__(self, root: Path, binary: Path, count: int) -> None:
        self.root, self.binary, self.count = root, binary, count
        self.store, self.saved = Margay(root / "margay", binary, 1, ()), root / "backup"

    @staticmethod
    def run(store: Margay, *words: str) -> None:
        output(store.command(*words, "--timeout", f"{JOB_SECONDS_MAX}s"), JOB_SECONDS_MAX)

    def restart(self) -> float:
        node = follower_of(self.store)
        node.kill()

        def start() -> None:
            node.start()
            self.run(self.store, "health", "--wait")

        return timed(self.root, start)

    def refill(self) -> float:
        node = follower_of(self.store)
        node.kill()
        shutil.rmtree(self.store.data / node.log.stem)
        format_node(verbs_of(self.binary), self.store.data / node.log.stem)
        time.sleep(SETTLE_SECONDS)

        def replace() -> None:
            node.start()
            eventually("the node is replaced", lambda: output(self.store.command(
                "node", "replace", node.address, node.address, "--timeout", "60s")), JOB_SECONDS_MAX, POLL_SECONDS)
            self.run(self.store, "health", "--wait")

        return timed(self.root, replace)

    def backup(self) -> float:
        shutil.rmtree(self.saved, ignore_errors=True)
        return timed(self.root, lambda: self.run(self.store, "backup", "create", "--to", str(self.saved)))

    def restore(self) -> float:
        with Margay(self.root / "margay-restored", self.binary, 0, ()) as store:
            time.sleep(SETTLE_SECONDS)

            def restore_and_read() -> None:
                self.run(store, "restore", "--from", str(self.saved), "--above", "0")
                store.open_doors([new_address()], "--no-create")
                await_value(store.doors[0], self.count - 1)

            seconds = timed(self.root, restore_and_read)
            demand_count(store, self.count)
        return seconds


class Members(Etcd):
    """Three members of etcd. With a snapshot, they start only when `restore` is called."""

    def __init__(self, directory: Path, snapshot: Path | None = None) -> None:
        super().__init__(directory, 3)
        self.snapshot = snapshot

    def form(self) -> None:
        if not self.snapshot:
            self.start_members()

    def start_members(self) -> None:
        for name in self.peers:
            self.add_member(ETCD_WITH_ROOM, name, new_address())

    def restore(self) -> None:
        commands = [[JUDGE, "etcdutl", "snapshot", "restore", self.snapshot, *self.identity(it)] for it in self.peers]
        with ThreadPoolExecutor(len(commands)) as pool:
            list(pool.map(lambda command: output(command, JOB_SECONDS_MAX), commands))
        self.start_members()


class EtcdJobs:
    """Runs and times the jobs in etcd."""

    def __init__(self, root: Path, count: int) -> None:
        self.root, self.count = root, count
        self.store, self.saved = Members(root / "etcd"), root / "snapshot.db"

    def start(self, node: Server) -> None:
        node.start()
        await_value(node, self.count - 1)

    def restart(self) -> float:
        node = follower_of(self.store)
        node.kill()
        return timed(self.root, lambda: self.start(node))

    def refill(self) -> float:
        node, leader = follower_of(self.store), Client(self.store.leader().address)
        name = node.log.stem
        member = Client(node.address).call("maintenance/status")["header"]["member_id"]
        node.kill()
        shutil.rmtree(self.store.data / name)
        node.command = [*node.command, "--initial-cluster-state", "existing"]
        time.sleep(SETTLE_SECONDS)

        def replace() -> None:
            leader.call("cluster/member/remove", ID=member)
            leader.call("cluster/member/add", peerURLs=[self.store.peers[name]])
            self.start(node)

        return timed(self.root, replace)

    def backup(self) -> float:
        self.saved.unlink(missing_ok=True)
        leader = Client(self.store.leader().address)
        return timed(self.root, lambda: leader.etcdctl("snapshot", "save", self.saved))

    def restore(self) -> float:
        store = Members(self.root / "etcd-restored", self.saved)
        with store:
            def restore_and_read() -> None:
                store.restore()
                await_value(store.nodes[0], self.count - 1)

            seconds = timed(self.root, restore_and_read)
            demand_count(store, self.count)
        return seconds


def time_disk(file: Path, size_bytes: int) -> dict[str, float]:
    """Returns the seconds in which the disk writes and reads a new file of that size."""
    offsets = range(0, size_bytes, DISK_REQUEST_BYTES)
    # Direct I/O needs an aligned buffer.
    with mmap.mmap(-1, DISK_REQUEST_BYTES) as block:
        block.write(os.urandom(DISK_REQUEST_BYTES))
        descriptor = os.open(file, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
        try:
            began = time.monotonic()
            for offset in offsets:
                os.pwrite(descriptor, block, offset)
            os.fsync(descriptor)
            written = time.monotonic()
            for offset in offsets:
                os.preadv(descriptor, [block], offset)
            return {"write": written - began, "read": time.monotonic() - written}
        finally:
            os.close(descriptor)
            file.unlink()


def experiment(options: argparse.Namespace, root: Path) -> dict[str, object]:
    count = (options.mib << 20) // VALUE_BYTES
    margay, etcd = MargayJobs(root, options.binary, count), EtcdJobs(root, count)
    seconds: dict[str, dict[str, list[float]]] = {}

    def record(side: str, job: str, took: float) -> None:
        seconds.setdefault(side, {}).setdefault(job, []).append(took)
        print(f"{side}, {job}: {took:.2f} s", flush=True)

    def run_rounds(jobs: Iterable[str]) -> None:
        for job in [*jobs] * options.rounds:
            record("margay", job, getattr(margay, job)())
            record("etcd", job, getattr(etcd, job)())
            for direction, took in time_disk(root / "disk", options.mib << 20).items():
                record("disk", direction, took)

    with margay.store, etcd.store:
        for store in margay.store, etcd.store:
            fill(store, count)
        time.sleep(SETTLE_SECONDS)
        version = json.loads(Client(etcd.store.nodes[0].address).etcdctl("endpoint", "status", "-w", "json"))
        run_rounds(["restart", "refill", "backup"])
    run_rounds(["restore"])
    medians = {side: {job: median(times) for job, times in jobs.items()} for side, jobs in seconds.items()}
    return {"mib": options.mib, "etcd_version": version[0]["Status"]["version"], **medians}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--mib", type=positive, default=1024, help="size of the data")
    parser.add_argument("--rounds", type=positive, default=3)
    options = parser.parse_args()
    options.binary = Path(options.binaries).resolve() / "margay"
    prepare(options.binary)
    root = Path(tempfile.mkdtemp(prefix="margay-bulk-"))
    try:
        keep(options, experiment(options, root))
    except BaseException:
        print(f"the logs of the servers stay in {root}", file=sys.stderr)
        raise
    shutil.rmtree(root)


if __name__ == "__main__":
    main()
