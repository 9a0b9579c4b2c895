#!/usr/bin/env -S python3 -B
"""Upgrades loaded clusters of the newest release node by node, with only the steps of the changelog, and goes back.

One cluster is plain, and listens on all addresses. The other has TLS, roles, etcd's users, and doors and gateways, both
run by nodes and standalone. A lock must stay held throughout, and no acknowledged write may be lost. The script runs in
a network that has only loopback.
"""

import argparse
import base64
import contextlib
import http.client
import itertools
import json
import ssl
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import (
    BROKEN, HOST, PATIENCE, Answer, Children, Process, Words, Wrong, attempts, bootstrap, claim_port, demand,
    eventually, format_node, isolate, node_words, output, verbs_of,
)

# Exit code 11 says only that the host was too slow for a valid measurement.
MEASURED = (0, 11)
REFUSED_CONFIGURATION = 3


class Service:
    """A node, a door or a gateway, which either version can run."""

    def __init__(self, children: Children, log: Path, words: Words) -> None:
        self.children, self.log, self.words = children, log, list(words)
        self.process: Process | None = None

    def stop(self) -> None:
        if self.process:
            self.process.demand_running(self.log.stem)
            self.process.terminate()
            demand(self.process.wait(PATIENCE) == 0, f"{self.log.stem} did not stop cleanly\n{self.log.read_text()}")
            self.process = None

    def restart(self, binary: Path) -> Process:
        self.stop()
        self.process = self.children.start(binary, self.words, self.log)
        return self.process


class Cluster:
    def __init__(self, children: Children, folder: Path, release: Path, certs: Path | None = None) -> None:
        self.children, self.folder, self.release, self.certs = children, folder, release, certs
        self.ports = [claim_port() for _ in range(3)]
        self.endpoints = ",".join(f"{HOST}:{port}" for port in self.ports)
        self.nodes = [Service(children, folder / f"n{port}.log",
                              node_words(folder / f"n{port}", f"0.0.0.0:{port}", profile="laptop"))
                      for port in self.ports]

    def words_of(self, principal: str) -> Words:
        files = {"--tls-ca": "ca.crt", "--tls-cert": f"{principal}.crt", "--tls-key": f"{principal}.key"}
        tls = [it for flag, name in files.items() for it in (flag, self.certs / name)] if self.certs else []
        return ["-e", self.endpoints, *tls]

    def verb(self, *words: object) -> Answer:
        return verbs_of(self.release, timeout=60)(*self.words_of("root"), *words)

    def form(self) -> None:
        for port, node in zip(self.ports, self.nodes):
            format_node(verbs_of(self.release), self.folder / f"n{port}")
            node.restart(self.release)
        eventually("a cluster", lambda: bootstrap(self.verb, "prod", self.endpoints))
        for name, machine in ("bench", "bench"), ("locks", "lock"), ("kv", "map"), ("etcd", "kv"):
            self.verb("keyspace", "create", name, "--machine", machine).must()

    def restart(self, node: Service, binary: Path) -> None:
        node.restart(binary)
        self.verb("health", "--wait").must()

    @contextlib.contextmanager
    def under_load(self, loadgen: Path) -> Iterator[None]:
        """Holds a lock, and repeats a load whose check fails if one of its sessions is lost."""
        held, done = self.folder / "held", threading.Event()
        job = ["sh", "-c", 'touch "$0"; while [ -e "$0" ]; do sleep 0.2; done', held]
        holder = self.children.start(self.release, [*self.words_of("app"), "lock", "job", "--ttl", "30s", "--", *job])
        eventually("the lock", held.exists)

        def load() -> None:
            for run in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
                out = self.folder / f"load-{run}"
                words = ["run", *self.words_of("app"), "--check", "--rate", 200, "--clients", 8, "--warmup", "0s"]
                Process([loadgen, *words, "--duration", "15s", "--out", out]).answer(180).must(MEASURED)
                report = json.loads((out / "run.json").read_text())
                demand(report["check"]["applied_exactly_once"], f"the check has failed: {report['check']}")

        with ThreadPoolExecutor(1) as pool:
            loading = pool.submit(load)
            try:
                yield
            finally:
                done.set()
            loading.result()
        held.unlink()
        holder.answer(PATIENCE).must()


class Caller:
    """Writes through one door or gateway, with the certificate of a principal."""

    def __init__(self, certs: Path, principal: str, port: int, is_door: bool) -> None:
        self.port, self.is_door = port, is_door
        self.tls = ssl.create_default_context(cafile=certs / "ca.crt")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(certs / f"{principal}.crt", certs / f"{principal}.key")
        self.acknowledged: list[str] = []
        self.last_error = ""
        self.headers: dict[str, str] = {}

    def post(self, path: str, body: object) -> dict[str, Any]:
        with contextlib.closing(http.client.HTTPSConnection(HOST, self.port, timeout=10, context=self.tls)) as line:
            line.request("POST", path, json.dumps(body), self.headers)
            response = line.getresponse()
            text = response.read().decode()
        demand(response.status == 200, f"{path} at port {self.port}: {response.status} {text}")
        answer: dict[str, Any] = json.loads(text)
        return answer

    def put(self) -> None:
        key = f"app/{self.port}/{len(self.acknowledged)}"
        if self.is_door:
            self.post("/v3/kv/put", {"key": encoded(key), "value": encoded(key)})
        else:
            self.post("/v1/kv/commands/Put", {"key": key, "value": key})
        self.acknowledged.append(key)

    def demand_writes(self) -> None:
        for key in self.acknowledged:
            path, sent = ("/v3/kv/range", encoded(key)) if self.is_door else ("/v1/kv/queries/Get", key)
            answer = eventually("a read", lambda: self.post(path, {"key": sent}))
            demand(f'"value": "{sent}"' in json.dumps(answer), f"{key} is lost: {answer}")


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def plain(children: Children, folder: Path, release: Path, margay: Path) -> None:
    cluster = Cluster(children, folder, release)
    cluster.form()
    with cluster.under_load(margay.with_name("loadgen")):
        for node in cluster.nodes:
            refused = node.restart(margay).wait(PATIENCE)
            demand(refused == REFUSED_CONFIGURATION and "M281" in node.log.read_text(), "a plain node is not refused")
            node.process = None
            node.words += ["--set", "security.mode=off"]
            cluster.restart(node, margay)
        for node in cluster.nodes:
            cluster.restart(node, release)


def enable_users(root: Caller) -> str:
    """Returns a login token of the user `app`, who may use the keys below `app/`."""
    eventually("the door", lambda: root.post("/v3/auth/role/add", {"name": "app"}))
    permission = {"permType": "READWRITE", "key": encoded("app/"), "range_end": encoded("app0")}
    root.post("/v3/auth/role/grant", {"name": "app", "perm": permission})
    for name in "root", "app":
        root.post("/v3/auth/user/add", {"name": name, "password": name})
        root.post("/v3/auth/user/grant", {"user": name, "role": name})
    root.post("/v3/auth/enable", {})
    return str(root.post("/v3/auth/authenticate", {"name": "app", "password": "app"})["token"])


def secured(children: Children, folder: Path, release: Path, margay: Path) -> None:
    certs = folder / "certs"
    output([release, "certs", "init", certs, "--cluster", "prod"])
    for kind, name in ("node", "node"), ("client", "root"), ("client", "app"), ("client", "edge"):
        if not (certs / f"{name}.crt").exists():
            output([release, "certs", kind, certs, name, "--hosts", HOST])
    cluster, callers, proxies = Cluster(children, folder, release, certs), [], []
    for node in cluster.nodes:
        door, gateway = (Caller(certs, "app", claim_port(), is_door) for is_door in (True, False))
        settings = ["security.mode=required", "security.admin=root", f"security.ca={certs}/ca.crt",
                    f"security.cert={certs}/node.crt", f"security.key={certs}/node.key",
                    f"etcd.listen={HOST}:{door.port}", f"gateway.listen={HOST}:{gateway.port}", "etcd.create=false"]
        node.words += [word for it in settings for word in ("--set", it)]
        callers += [door, gateway]
    cluster.form()
    for name in "app", "edge":
        cluster.verb("access", "grant", name, "write", "*").must()
    for verb in "etcd", "gateway":
        callers.append(Caller(certs, "app", claim_port(), verb == "etcd"))
        words = [*cluster.words_of("edge"), verb, "--listen", f"{HOST}:{callers[-1].port}", "--cert-file",
                 certs / "edge.crt", "--key-file", certs / "edge.key", "--trusted-ca-file", certs / "ca.crt"]
        proxies.append(Service(children, folder / f"{verb}.log", words))
        proxies[-1].restart(release)
    token = enable_users(Caller(certs, "root", callers[0].port, is_door=True))
    for caller in callers:
        caller.headers = {"Authorization": token} if caller.is_door else {}

    # This is the only step of the changelog that concerns this cluster.
    cluster.verb("access", "grant", "edge", "admin", "etcd").must()
    done = threading.Event()

    def write() -> None:
        for caller in itertools.takewhile(lambda _: not done.is_set(), itertools.cycle(callers)):
            try:
                caller.put()
            except (Wrong, *BROKEN) as error:
                caller.last_error = str(error)
            time.sleep(0.05)

    def demand_all_write() -> None:
        counts = [len(it.acknowledged) for it in callers]
        for caller, count in zip(callers, counts):
            for _ in attempts(lambda: f"no write at port {caller.port}: {caller.last_error}"):
                if len(caller.acknowledged) > count:
                    break

    with cluster.under_load(margay.with_name("loadgen")), ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            services = [*cluster.nodes, *proxies]
            for service, binary in [*((it, margay) for it in services), *((it, release) for it in services)]:
                cluster.restart(service, binary)
                demand_all_write()
        finally:
            done.set()
        writing.result()
    for caller in callers:
        caller.demand_writes()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, required=True, help="today's program, with loadgen beside it")
    parser.add_argument("--release", type=Path, required=True, help="the program of the newest release")
    options = parser.parse_args()
    isolate("--map-root-user")
    for scene in plain, secured:
        children = Children()
        with tempfile.TemporaryDirectory() as folder:
            try:
                scene(children, Path(folder), options.release.resolve(), options.margay.resolve())
            finally:
                children.end()
        print(f"{scene.__name__}: upgraded and went back, and nothing was lost")


if __name__ == "__main__":
    main()
