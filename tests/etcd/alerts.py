"""The judge `alerts`: etcd's stock alerts and those of `margay generate alerts` fire for a door, and only then."""

import argparse
import json
import re
import subprocess
from pathlib import Path

from client import Client, encoded, prefix
from harness import Wrong, eventually, new_address, output
from stores import DEBIAN, Margay, ask

# The expressions of contrib/mixin in etcd 3.7.
STOCK = {
    "etcdNoLeader": 'etcd_server_has_leader{job=~".*etcd.*"} == 0',
    "etcdDatabaseQuotaLowSpace": '(last_over_time(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[5m]) / '
                                 'last_over_time(etcd_server_quota_backend_bytes{job=~".*etcd.*"}[5m]))*100 > 95',
}
FULL = {"etcdDatabaseQuotaLowSpace", "MargayStoreFull", "MargayStoreFilling"}
NO_QUORUM = {"etcdNoLeader", "MargayDoorWithoutStore"}
DOWN = {"MargayDoorDown"}


def start_prometheus(store: Margay) -> str:
    """Its alerts fire at once, instead of after minutes."""
    stock, generated, settings = (store.data / f"{name}.yml" for name in ("stock", "generated", "prometheus"))
    rules = [{"alert": name, "expr": expression} for name, expression in STOCK.items()]
    stock.write_text(json.dumps({"groups": [{"name": "etcd", "rules": rules}]}))
    text = output([store.binary, "generate", "alerts", "--etcd-job", "etcd"])
    generated.write_text(re.sub(r"(?m)^ +for: .*\n", "", text))
    settings.write_text(json.dumps({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(stock), str(generated)],
        "scrape_configs": [{"job_name": "etcd", "static_configs": [{"targets": [store.doors[0].address]}]}]}))
    address = new_address()
    store.start("prometheus", address, [DEBIAN / "prometheus", "--config.file", settings,
                                        "--web.listen-address", address, "--storage.tsdb.path", store.data / "series"])
    return str(address)


def fill(client: Client) -> None:
    for number in range(1000):
        try:
            client.call("kv/put", key=encoded(f"/full/{number}"), value=encoded("v" * 100_000))
        except Wrong as error:
            if "database space exceeded" in str(error):
                return
            raise
    raise Wrong("the quota is not kept")


def lint(address: str) -> int:
    """How many remarks on style promtool has. etcd's own names earn some."""
    done = subprocess.run([DEBIAN / "promtool", "check", "metrics"], input=ask(address, "/metrics"),
                          capture_output=True, timeout=60)
    if done.returncode not in (0, 3):
        raise Wrong(f"promtool cannot parse the metrics\n{done.stderr.decode()}")
    return len(done.stderr.splitlines())


def judge(options: argparse.Namespace, directory: Path) -> str:
    with Margay(directory, options.binary, 0) as store:
        store.open_doors([new_address()], "--create", "--quota-backend-bytes", "16MiB")
        door, prometheus = store.doors[0], start_prometheus(store)
        client = Client(door.address)

        def expect(when: str, wanted: set[str]) -> None:
            def attempt() -> bool:
                alerts = json.loads(ask(prometheus, "/api/v1/alerts"))["data"]["alerts"]
                firing = {alert["labels"]["alertname"] for alert in alerts if alert["state"] == "firing"}
                if firing & (FULL | NO_QUORUM | DOWN) != wanted:
                    raise Wrong(f"these fire: {sorted(firing)}")
                return True
            eventually(f"{sorted(wanted)} fire {when}", attempt)

        eventually("a scrape", lambda: json.loads(ask(prometheus, "/api/v1/query?query=up"))["data"]["result"])
        expect("at the start", set())
        fill(client)
        expect("in a full store", FULL)
        if "NOSPACE" not in client.etcdctl("alarm", "list"):
            raise Wrong("a full store has no alarm")
        remarks = lint(door.address)
        client.call("kv/deleterange", **prefix("/full/"))
        client.call("kv/compaction", revision=client.revision(), physical=True)
        expect("after a deletion and a compaction", set())
        for node in store.nodes[:2]:
            node.kill()
        expect("without a quorum", NO_QUORUM)
        lint(door.address)
        for node in store.nodes[:2]:
            node.start()
        expect("with a quorum again", set())
        store.retire(door)
        eventually("the door is missed", lambda: b"MargayDoorDown" in ask(prometheus, "/api/v1/alerts"))
    return f"promtool has {remarks} remarks"
