#!/usr/bin/env -S python3 -B
"""Restarts the hosts of the manual in turn, as a script for etcd does, under Patroni and kube-apiserver."""

import contextlib
import json
import os
import sys
import tempfile
import time
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ("", "etcd")]
from apiserver import Api, Traffic
from client import same
from harness import eventually
from journey import MANUAL, Journey, booted, prepare_hosts
from nspawn import HOSTS_FILE, NODES, retry, run
from stores import HERE, TOOLS, Store, ask
from takeover import LEADER_KEY, TTL_SECONDS, patroni_member, reign

# Values of 1 MB, which each node reads again when it starts.
BALLAST_KEYS = 300


class Hosts(Store):
    """The cluster of the manual's first four steps. Its clients have the certificate `app`."""

    def __init__(self, directory: Path, journey: Journey) -> None:
        super().__init__(directory)
        self.journey, self.names = journey, [node.name for node in journey.nodes]
        certs = journey.hosts["ops"].root / "root/certs"
        self.tls_files = {"cacert": f"{certs}/ca.crt", "cert": f"{certs}/app.crt", "key": f"{certs}/app.key"}

    def endpoints(self) -> list[str]:
        return [f"{name}:2379" for name in self.names]

    def form(self) -> None:
        steps = MANUAL.read_text().split("### 5.")[0]
        for comma in " ,":
            steps = steps.replace(comma.join(NODES), comma.join(self.names))
        self.journey.follow(steps)
        for number in range(BALLAST_KEYS):
            self.etcdctl(f"put ballast/{number} < <(head -c 1000000 /dev/urandom)")

    def etcdctl(self, words: str) -> str:
        urls = ",".join(f"https://{address}" for address in self.endpoints())
        return self.journey.ops(
            f"etcdctl --endpoints {urls} --cacert certs/ca.crt --cert certs/app.crt --key certs/app.key {words}")

    def leader_key(self) -> object:
        return json.loads(self.etcdctl(f"get {LEADER_KEY} -w json 2>/dev/null")).get("kvs")


def restart_in_turn(journey: Journey, directory: Path) -> str:
    with Hosts(directory, journey) as store, contextlib.ExitStack() as stack:
        same("the members", len(journey.nodes), store.etcdctl("member list").count(", started,"))
        primary = stack.enter_context(patroni_member(store, "patroni"))
        eventually("a primary", lambda: ask(primary.address, "/primary"))
        before = reign(primary, eventually("Patroni's key", store.leader_key))
        traffic = stack.enter_context(Traffic(Api(store)))
        seconds: list[str] = []
        for node in journey.nodes:
            began = time.monotonic()
            node.sh("systemctl restart margay")
            # Nothing else is awaited before the next host stops.
            retry(lambda: store.etcdctl("endpoint health --cluster"), 300)
            seconds.append(f"{time.monotonic() - began:.0f}")
        # A lease that is no longer renewed ends in this time.
        time.sleep(TTL_SECONDS + 2)
        traffic.goes_on("after the restarts")
        same("Patroni's leader", before, reign(primary, store.leader_key()))
        journey.well()
        for node in journey.nodes:
            same(f"the refusals that {node.name} has logged", "", node.sh("journalctl -u margay | sed -n /M402/p"))
        return f"the restarts took {', '.join(seconds)} s; {traffic}"


def reap_orphans() -> None:
    """Returns in a child. This process is number 1 here, and Patroni would wait for ever for PostgreSQL's zombie."""
    script = os.fork()
    while script:
        ended, status = os.wait()
        if ended == script:
            sys.exit(os.waitstatus_to_exitcode(status))


def main() -> None:
    if not (TOOLS / "k8s").exists():
        sys.exit(f"{TOOLS / 'k8s'} is missing: run {HERE / 'install'}, or set TOOLS")
    package = prepare_hosts(__doc__)
    reap_orphans()
    # The clients run beside the containers, and call them by the names in their certificates.
    os.environ.update(NO_PROXY="*", no_proxy="*")
    Path("/run/hosts").write_text(HOSTS_FILE)
    run("mount", "--bind", "/run/hosts", "/etc/hosts")
    for nodes in (NODES, (*NODES, "n4", "n5")):
        logs = Path(tempfile.mkdtemp(prefix="margay-rolling-"))
        print(f"{len(nodes)} nodes; if they fail, the logs of the clients stay in {logs}", flush=True)
        with booted(package, nodes) as journey:
            print(restart_in_turn(journey, logs), flush=True)
        run("rm", "-r", logs)


if __name__ == "__main__":
    main()
