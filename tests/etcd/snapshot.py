"""The judge `snapshot`: a real etcd starts from the snapshot of a door, and Margay from the files of a real etcd."""

import argparse
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from client import Client, encoded, prefix, refused, revision_of, same
from harness import Wrong, new_address, output
from stores import Etcd, Margay, Restored

LEASES = (1, 2, 1 << 62)
# Revisions before a snapshot.
WRITES = 600


def write(client: Client) -> None:
    """One revision at most, with values from nothing to several pages of the file."""
    def put(number: int) -> dict[str, object]:
        value = encoded("v" * random.choice([0, 10, 300, 5000, 40_000]))
        return {"key": encoded(f"/app/{number:03}"), "value": value, "lease": random.choice([0, 0, *LEASES])}
    if random.randrange(20):
        client.call("kv/txn", success=[{"request_put": put(number)} for number in random.sample(range(500), 3)])
    else:
        client.call("kv/deleterange", **prefix(f"/app/{random.randrange(50):02}"))


def fill(address: str) -> Client:
    Client(address).enable_auth("app", "/app/")
    root = Client(address, "root")
    for number, lease in enumerate(LEASES, 1):
        root.call("lease/grant", ID=lease, TTL=3600 * number)
    for _ in range(WRITES):
        write(root)
    root.call("kv/compaction", revision=100, physical=True)
    return root


def works_on(client: Client) -> None:
    """A store that was restored takes writes, deletions, a compaction, a defragmentation and more writes."""
    before = client.revision()
    for number in range(200):
        client.call("kv/put", key=encoded(f"/new/{number:03}"), value=encoded("v" * 3000))
    same("deleted keys", "100", client.call("kv/deleterange", **prefix("/new/0"))["deleted"])
    same("the revision after writes", before + 201, client.revision())
    client.call("kv/deleterange", **prefix("/app/1"))
    content = client.content()
    client.call("kv/compaction", revision=content["revision"], physical=True)
    client.etcdctl("defrag")
    same("after compaction and defragmentation", content, client.content())
    client.call("kv/put", key=encoded("/new/last"))


def save_while_busy(door: Client, file: Path) -> int:
    """Returns the compacted revision afterwards. It stays below that of the snapshot, so the two can be compared."""
    finish, limit = threading.Event(), door.revision() - 100

    def disturb() -> int:
        compacted = 100
        while not finish.is_set():
            write(door)
            if compacted < limit:
                compacted += 1
                door.call("kv/compaction", revision=compacted)
        return compacted
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(disturb)
        try:
            door.etcdctl("snapshot", "save", file)
        finally:
            finish.set()
        return writer.result()


def goes_out(options: argparse.Namespace, directory: Path) -> str:
    with Margay(directory / "margay", options.binary, 1) as margay:
        address, empty, file = margay.doors[0].address, margay.data / "empty.db", margay.data / "snapshot.db"
        nothing = Client(address).content()
        Client(address).etcdctl("snapshot", "save", empty)
        door = fill(address)
        compacted = save_while_busy(door, file)
        revision = revision_of(file)
        output([options.binary, "backup", "verify", file])
        pairs, leases = door.pairs(revision), door.leases()
        for name, lease in leases.items():
            lease["keys"] = sorted(pair["key"] for pair in pairs.values() if pair.get("lease") == name)
        content = {"revision": revision, "pairs": pairs, "leases": leases, **door.accounts()}
        for name, debian in (("current", False), ("debian", True)):
            with Restored(directory / f"{name}-empty", empty, new_address(), debian) as etcd:
                same(f"{name}, empty", nothing, Client(etcd.address).content())
                works_on(Client(etcd.address))
            with Restored(directory / name, file, new_address(), debian) as etcd:
                root, app = Client(etcd.address, "root"), Client(etcd.address, "app")
                same(name, content, root.content())
                same_history(name, door, root, compacted, revision)
                app.call("kv/range", **prefix("/app/"))
                refused("a put outside the prefix", "permission denied", app, "kv/put", key=encoded("/other"))
                works_on(root)
        return f"out at revision {revision} of {door.revision()}, amid {compacted - 100} compactions"


def same_history(what: str, source: Client, copy: Client, compacted: int, revision: int) -> None:
    for past in (compacted, (compacted + revision) // 2):
        same(f"{what}, at {past}", source.pairs(past), copy.pairs(past))
    wanted, got = (dict(enumerate(client.events(compacted + 1, revision))) for client in (source, copy))
    same(f"{what}, events", wanted, got)
    refused("a read before the compaction", "compacted", copy, "kv/range", key="AA==", revision=99)


def must_fail(what: str, margay: Margay, *words: str) -> str:
    try:
        output(margay.command("restore", *words))
    except Wrong as error:
        return str(error).split("\n", 1)[1]
    raise Wrong(f"{what} was restored")


def comes_in(options: argparse.Namespace, directory: Path) -> str:
    with Etcd(directory / "etcd", 1) as etcd, Margay(directory / "margay", options.binary, 0) as margay:
        member, file = etcd.doors[0], etcd.data / "etcd1/member/snap/db"
        root = fill(member.address)
        said = must_fail("the db of a running etcd", margay, "--from", str(file))
        if "an etcd is using it" not in said:
            raise Wrong(f"the db of a running etcd is refused for another reason: {said}")
        # etcd 3.4 records only the index of the last write that changed a key, so a later request looks like a loss.
        root.call("kv/put", key=encoded("/last"))
        content = root.content()
        member.stop()
        must_fail("a db of another revision", margay, "--from", str(file),
                  "--keep-revision", str(content["revision"] + 1))
        output(margay.command("restore", "--from", str(file), "--keep-revision", str(content["revision"])))
        margay.open_doors([new_address()], "--no-create")
        member.start()
        member.await_health()
        door = Client(margay.doors[0].address, "root")
        same("imported", content, door.content())
        same_history("imported", Client(member.address, "root"), door, 100, content["revision"])
        works_on(door)
        source = Client(member.address, "root")
        member_id = source.call("maintenance/status")["header"]["member_id"]
        source.call("maintenance/alarm", action="ACTIVATE", memberID=member_id, alarm="CORRUPT")
        member.stop()
        said = must_fail("a db with the alarm CORRUPT", margay, "--from", str(file), "--keyspace", "b", "--above", "0")
        if "alarm CORRUPT" not in said:
            raise Wrong(f"a db with the alarm CORRUPT is refused for another reason: {said}")
        # Leaving the block checks that all members run.
        member.start()
        return f"in at revision {content['revision']}"


def judge(options: argparse.Namespace, directory: Path) -> str:
    return f"{goes_out(options, directory / 'out')}; {comes_in(options, directory / 'in')}"
