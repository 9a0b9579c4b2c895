#!/usr/bin/env -S python3 -B
"""Three nodes with many shards and TLS take a checked load, lose a node, and are backed up and restored.

Limits that grow with the shards, such as those of file descriptors, connections and threads, show only at this size.
The script checks results and not speed, but a host with few cores needs an optimised build for the default size.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import (
    HOST, Children, Process, Wrong, bootstrap, claim_port, demand, eventually, format_node, node_words, output,
    verbs_of,
)

# Small segments let the logs of all shards fit on the disk. The long election timeout suits a host with few cores.
SETTINGS = ["log.segment_bytes=4MiB", "election.least_ms=5000"]
TIMEOUT_SECONDS = 120
# The keys that are written while a node is down, and must be in the restored keyspace.
MARKERS = [f"marker-{number}" for number in range(8)]


class Cluster:
    def __init__(self, margay: Path, folder: Path, shards: int) -> None:
        self.margay, self.folder, self.shards = margay, folder, shards
        self.addresses = {name: f"{HOST}:{claim_port()}" for name in ("n1", "n2", "n3")}
        self.endpoints = ",".join(self.addresses.values())
        self.verb = verbs_of(margay, self.endpoints, TIMEOUT_SECONDS, 5 * TIMEOUT_SECONDS)
        self.children = Children()
        self.nodes: dict[str, Process] = {}
        self.certificates = folder / "certs"

    def issue_certificates(self) -> None:
        """Also makes all later commands of this script use the operator's certificate."""
        output([self.margay, "certs", "init", self.certificates, "--cluster", "scale"])
        output([self.margay, "certs", "node", self.certificates, "node", "--hosts", HOST])
        output([self.margay, "certs", "client", self.certificates, "root"])
        for variable, name in ("CA", "ca.crt"), ("CERT", "root.crt"), ("KEY", "root.key"):
            os.environ[f"MARGAY_TLS_{variable}"] = str(self.certificates / name)

    def start(self, name: str) -> None:
        security = ["security.mode=required", "security.admin=root", f"security.ca={self.certificates}/ca.crt",
                    f"security.cert={self.certificates}/node.crt", f"security.key={self.certificates}/node.key"]
        words = node_words(self.folder / name, self.addresses[name], SETTINGS + security, shards=self.shards)
        self.nodes[name] = self.children.start(self.margay, words, self.folder / f"{name}.log")

    def form(self) -> None:
        for name in self.addresses:
            format_node(self.verb, self.folder / name)
            self.start(name)
        eventually("the cluster is formed", lambda: bootstrap(self.verb, "scale", self.endpoints), TIMEOUT_SECONDS, 1)

    def await_health(self) -> None:
        self.verb("health", "--wait").must()

    def run_checked_load(self, keyspace: str, groups: int) -> None:
        """Fails if a command is lost or applied twice, or if replicas differ."""
        words = [self.margay.with_name("loadgen"), "run", "-e", self.endpoints, "--check", "--machine", "map",
                 "--keyspace", keyspace, "--keys", 16 * groups, "--size", "1KiB", "--clients", groups,
                 "--connections", 1, "--rate", 1000, "--warmup", "0s", "--duration", "10s"]
        # Exit code 11 says only that the host was too slow for a valid measurement.
        Process(words).answer(5 * TIMEOUT_SECONDS).must((0, 11))

    def demand_running(self) -> None:
        for name, process in self.nodes.items():
            process.demand_running(name)

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        finally:
            # The log of a node that has ended explains more than the command that failed for that reason.
            self.demand_running()
        peak = max(process.peak_mib() for process in self.nodes.values())
        print(f"{title}: {time.monotonic() - began:.1f} s; a node has used up to {peak:.0f} MiB", flush=True)


def run(cluster: Cluster, groups: int) -> None:
    verb, backup = cluster.verb, cluster.folder / "backup"
    with cluster.step(f"form three nodes of {cluster.shards} shards"):
        cluster.issue_certificates()
        cluster.form()
        verb("keyspace", "create", "wide", "--machine", "map", "--groups", groups, "--spread").must()
        cluster.await_health()
    with cluster.step(f"load {groups} groups"):
        cluster.run_checked_load("wide", groups)
    with cluster.step("kill a node, and write without it"):
        cluster.nodes.pop("n1").end()
        for key in MARKERS:
            verb("kv", "put", "wide", key, key.upper()).must()
    with cluster.step("back up"):
        verb("backup", "create", "--to", backup, "--one-moment").must()
        verified = verb("backup", "verify", backup, "-o", "json")
        verified.must()
        saved_count = len(verified.json()["keyspaces"][0]["groups"])
        demand(saved_count == groups, f"the backup has {saved_count} of {groups} groups")
    with cluster.step("restart the node"):
        cluster.start("n1")
        cluster.await_health()
    with cluster.step("restore"):
        verb("restore", "--from", backup, "--keyspace", "wide", "--as", "copy").must()
        for key in MARKERS:
            value = verb("kv", "get", "copy", key).must()
            demand(value == key.upper(), f"the restored {key} is {value!r}")
        cluster.await_health()
    with cluster.step("load the original and the restored groups"):
        for keyspace in "wide", "copy":
            cluster.run_checked_load(keyspace, groups)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, required=True, metavar="PATH", help="the binary, with loadgen beside it")
    parser.add_argument("--shards", type=int, default=64, help="the shards of each node")
    parser.add_argument("--groups", type=int, default=512, help="the groups of the keyspace")
    asked = parser.parse_args()
    cluster = Cluster(asked.margay.resolve(), Path(tempfile.mkdtemp(prefix="margay-scale-")), asked.shards)
    print(f"the logs are in {cluster.folder}, and stay if anything is wrong", flush=True)
    try:
        run(cluster, asked.groups)
    except Wrong as wrong:
        sys.exit(f"wrong: {wrong}")
    finally:
        cluster.children.end()
    shutil.rmtree(cluster.folder)
    print("right")


if __name__ == "__main__":
    main()
