"""The judges `takeover` and `takeover-patroni`: running programs move from a real etcd to Margay, and back."""

import argparse
import base64
import contextlib
import json
import os
import re
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from apiserver import MAPS, Api
from client import PASSWORD, Client, encoded, same
from harness import Wrong, eventually, new_address, output
from stores import TOOLS, Etcd, Margay, Restored, Server, Store, ask

SECRETS = "/api/v1/namespaces/default/secrets"
EVENTS = "/api/v1/namespaces/default/events"
SECRET_BYTES = 500_000
LEADER_KEY = "/service/judge/leader"
# Of Patroni's leader key.
TTL_SECONDS = 30


class Moves:
    """Moves a store under its users. They are paused only while the contents are read, and meet the outage."""

    def __init__(self, etcd: Etcd, margay: Margay, users: list[Server], login: str = "") -> None:
        self.etcd, self.margay, self.users, self.login = etcd, margay, users, login
        self.address = etcd.doors[0].address
        self.seconds: list[str] = []

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        for user in self.users:
            user.process.send_signal(signal.SIGSTOP)
        try:
            # Writes that are under way end.
            time.sleep(0.5)
            yield
        finally:
            for user in self.users:
                user.process.send_signal(signal.SIGCONT)

    def content(self) -> dict[str, Any]:
        return Client(self.address, self.login).content()

    def there(self) -> None:
        member = self.etcd.doors[0]
        with self.paused():
            content = self.content()
            began = time.monotonic()
            self.etcd.retire(member)
        data = self.etcd.data / member.log.stem
        output(self.margay.command("restore", "--from", str(data), "--keep-revision", str(content["revision"])), 600)
        with self.paused():
            self.margay.open_doors([self.address], "--no-create")
            self.seconds.append(f"{time.monotonic() - began:.0f}")
            same("in Margay", content, self.content())

    @contextlib.contextmanager
    def back(self) -> Iterator[None]:
        file = self.margay.data / "snapshot.db"
        with contextlib.ExitStack() as stack:
            with self.paused():
                content = self.content()
                began = time.monotonic()
                Client(self.address, self.login).etcdctl("snapshot", "save", file)
                self.margay.retire(self.margay.doors.pop())
            time.sleep(1)
            with self.paused():
                stack.enter_context(Restored(self.etcd.directory.with_name("restored"), file, self.address))
                self.seconds.append(f"{time.monotonic() - began:.0f}")
                same("back in etcd", content, self.content())
            yield

    def __str__(self) -> str:
        return f"the moves took {' and '.join(self.seconds)} s"


def create(api: Api, path: str, name: str, **fields: object) -> bool:
    answer = api.send(path, {"metadata": {"name": name}, **fields}, 60)
    if (said := answer.read()) and answer.status != 201:
        raise Wrong(f"{path}/{name}: {answer.status} {said[:500]!r}")
    return True


def populate(api: Api, objects: int, secrets: int) -> None:
    def make(number: int) -> None:
        if number < secrets:
            create(api, SECRETS, f"secret{number}", data={"it": base64.b64encode(os.urandom(SECRET_BYTES)).decode()})
        elif number % 10:
            create(api, MAPS, f"map{number}", data={"it": str(number)})
        else:
            # Events have leases.
            create(api, EVENTS, f"event{number}", involvedObject={"namespace": "default"})
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(make, range(max(objects, secrets))))


def total(api: Api, series: str) -> int:
    metrics = api.send("/metrics").read().decode()
    if not (values := re.findall(rf"^{series}.* (\S+)$", metrics, re.MULTILINE)):
        raise Wrong(f"kube-apiserver has no metric {series}")
    return round(sum(map(float, values)))


def lists(api: Api) -> tuple[int, int]:
    """How often it has filled a cache, and how many lists it has asked of the store for any reason."""
    return (total(api, "apiserver_watch_cache_initializations_total"),
            total(api, 'etcd_request_duration_seconds_count{[^}]*operation="list(?:Stream)?"'))


def kubernetes(options: argparse.Namespace, directory: Path) -> str:
    with Etcd(directory / "etcd", 1) as etcd, Margay(directory / "margay", options.binary, 0) as margay:
        # Its default.
        api = Api(etcd, compaction_interval="5m")
        populate(api, options.objects, options.secrets)
        version = json.load(api.send(f"{MAPS}?limit=1"))["metadata"]["resourceVersion"]
        watches = {path: api.send(f"{path}?watch=1&resourceVersion={version}", seconds=90)
                   for path in (MAPS, SECRETS)}
        counts, moves = [lists(api)], Moves(etcd, margay, [api.server])

        def goes_on(name: str) -> None:
            for path, watch in watches.items():
                eventually(f"a read {name}", lambda: api.send(f"{path}/absent").status == 404, 120)
                create(api, path, name)
                event = json.loads(watch.readline() or "{}")
                same(f"the watch of {path}", name, event.get("object", {}).get("metadata", {}).get("name", event))
            eventually(f"ready {name}", lambda: api.send("/readyz").status == 200, 120)
            # Each resource has a connection of its own, and they come back one by one.
            eventually(f"all watches {name}", lambda: watchers(moves.address) >= watching, 120)
            time.sleep(3)
            counts.append(lists(api))

        watching = watchers(moves.address)
        moves.there()
        goes_on("there")
        began = time.monotonic()
        fresh = Api(margay)
        ready_seconds = time.monotonic() - began
        eventually("a Secret from the cache of a fresh kube-apiserver", lambda: json.load(fresh.send(
            f"{SECRETS}?resourceVersion=0&fieldSelector=metadata.name=secret{options.secrets - 1}")).get("items"))
        fresh.server.kill()
        margay.servers.remove(fresh.server)
        with moves.back():
            goes_on("back")
    same("caches that kube-apiserver has filled", counts[0][0], counts[-1][0])
    return f"{moves}; {counts[-1][1] - counts[0][1]} new lists; a fresh one is ready in {ready_seconds:.0f} s"


def watchers(address: str) -> int:
    found = re.search(r"^(?:etcd_debugging_mvcc_watcher_total|margay_etcd_watchers) (\d+)",
                      ask(address, "/metrics").decode(), re.MULTILINE)
    if not found:
        raise Wrong(f"{address} has no metric of its watchers")
    return int(found[1])


@contextlib.contextmanager
def patroni_member(etcd: Store, name: str) -> Iterator[Server]:
    """As root it runs as the user postgres, like that of the recipe."""
    with tempfile.TemporaryDirectory(prefix="margay-patroni-") as home:
        api, database, settings = new_address(), new_address(), Path(home) / "patroni.yml"
        # Copies, which that user can read.
        files = {name: shutil.copyfile(file, f"{home}/{name}") for name, file in etcd.tls_files.items()}
        access = {"protocol": "https", **files} if files else {"username": "patroni", "password": PASSWORD}
        settings.write_text(json.dumps({
            "scope": "judge", "name": name, "watchdog": {"mode": "off"},
            "etcd3": {"hosts": etcd.endpoints(), **access},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"dcs": {"ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 14}, "initdb": ["no-sync"]},
            "postgresql": {
                "listen": database, "connect_address": database, "data_dir": f"{home}/data", "pgpass": f"{home}/pgpass",
                "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
                "parameters": {"unix_socket_directories": home},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "authentication": {"superuser": {"username": "postgres"},
                                   "replication": {"username": "replicator", "password": "unused"}}}}))
        user = [] if os.getuid() else ["setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups"]
        if user:
            shutil.chown(home, "postgres")
        member = etcd.start(name, api, [
            *user, "env", "-C", home, f"HOME={home}", TOOLS / "py/bin/python", "-m", "patroni", settings])
        try:
            yield member
        finally:
            # A kill would leave PostgreSQL behind.
            etcd.retire(member)


def reign(leader: Server, leader_key: object) -> dict[str, Any]:
    """A demotion would start PostgreSQL again, and an election would write the key."""
    status = json.loads(ask(leader.address, "/primary"))
    return {"key": leader_key, **{name: status[name] for name in ("timeline", "postmaster_start_time")}}


def set_pause(members: list[Server], is_paused: bool) -> None:
    """As `patronictl pause --wait` and `resume --wait`. The first member is told, and the others read it in the store.

    A primary that is not paused may demote itself at once when the store stops: after its watch has failed to reach any
    endpoint, Patroni does not retry the renewal of its lease.
    """
    eventually(f"pause is set to {is_paused}", lambda: output([
        "curl", "-sf", "-X", "PATCH", "-d", json.dumps({"pause": is_paused}), f"http://{members[0].address}/config"]))
    eventually(f"each member has pause {is_paused}", lambda: all(
        json.loads(ask(member.address, "/patroni")).get("pause", False) == is_paused for member in members))


def patroni(options: argparse.Namespace, directory: Path) -> str:
    with contextlib.ExitStack() as stack:
        etcd = stack.enter_context(Etcd(directory / "etcd", 1))
        margay = stack.enter_context(Margay(directory / "margay", options.binary, 0))
        Client(etcd.doors[0].address).enable_auth("patroni", "/service/judge/")
        members = stack.enter_context(contextlib.ExitStack())
        leader = members.enter_context(patroni_member(etcd, "first"))
        eventually("a primary", lambda: ask(leader.address, "/primary"))
        replica = members.enter_context(patroni_member(etcd, "second"))
        eventually("a replica", lambda: ask(replica.address, "/replica"))
        moves = Moves(etcd, margay, [leader, replica], "root")

        def leader_key() -> object:
            return Client(moves.address, "root").call("kv/range", key=encoded(LEADER_KEY))["kvs"]

        def goes_on(when: str) -> None:
            # A lease that is not renewed ends in this time.
            end = time.monotonic() + TTL_SECONDS + 2
            set_pause([leader, replica], False)
            time.sleep(max(0, end - time.monotonic()))
            ask(replica.address, "/replica")
            same(f"the leader {when}", first, reign(leader, leader_key()))

        first = reign(leader, leader_key())
        set_pause([leader, replica], True)
        moves.there()
        goes_on("in Margay")
        set_pause([leader, replica], True)
        with moves.back(), members:
            goes_on("back in etcd")
    return str(moves)
