"""A Prometheus with the rules of `margay generate alerts`, unchanged. Each alert that fires needs a cause."""

import json
from typing import Any

from harness import BROKEN, HOST, Process, Wrong, attempts, eventually, new_address
from plant import Plant, fetch

OF_A_NODE = {"MargayNodeDown", "MargayPeerSilent", "MargayNoLeader"}
CAUSES = {"rolling restart": OF_A_NODE, "full restart": OF_A_NODE | {"MargayDoorWithoutStore", "MargayGatewayDown"}}
# These judge the speed of the host.
OF_SPEED = {"MargaySlowDisk", "MargaySlowCommands"}
# Seconds after its cause in which an alert must end.
GRACE = 30


class Pager:
    def __init__(self, plant: Plant, program: str, backup_seconds: float) -> None:
        self.plant, self.address = plant, new_address()
        self._firing: set[str] = set()
        rules, settings = plant.folder / "alerts.yml", plant.folder / "prometheus.yml"
        options = ["--etcd-job", "door", "--gateway-job", "gateway", "--backup-age", f"{backup_seconds:.0f}s"]
        rules.write_text(plant.demand("generate", "alerts", *options, is_quiet=True).out)
        ports = {"margay": [*plant.http_ports.values()], "door": [plant.door.port], "gateway": [plant.gateway.port]}
        nodes, *others = ({"job_name": job, "static_configs": [{"targets": [f"{HOST}:{it}" for it in ports[job]]}]}
                          for job in ports)
        tls = {"ca_file": "certs/ca.crt", "cert_file": "certs/root.crt", "key_file": "certs/root.key"}
        settings.write_text(json.dumps({
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"}, "rule_files": [rules.name],
            "scrape_configs": [{**nodes, "scheme": "https", "tls_config": tls}, *others]}))
        line = [program, f"--config.file={settings}", f"--web.listen-address={self.address}",
                f"--storage.tsdb.path={plant.folder / 'series'}", "--storage.tsdb.retention.time=6h"]
        self.process = Process(["setpriv", "--pdeathsig", "KILL", *line], plant.folder / "prometheus.log")

    def _ask(self, path: str) -> Any:
        url = f"http://{self.address}/api/v1/{path}"
        return json.loads(eventually("Prometheus answers", lambda: fetch(url), pause=0.3, despite=BROKEN))["data"]

    def demand_scrapes(self) -> None:
        for _ in attempts(lambda: "Prometheus does not reach the nodes, the door and the gateway"):
            if len(self._ask("query?query=up==1")["result"]) == len(self.plant.members) + 2:
                break

    def check(self) -> None:
        firing = {it["labels"]["alertname"]: it for it in self._ask("alerts")["alerts"] if it["state"] == "firing"}
        for name, alert in firing.items():
            causes = [kind for kind, names in CAUSES.items() if name in names and self.plant.has_had(kind, GRACE)]
            if not causes and name not in OF_SPEED:
                raise Wrong(f"the alert {name} fires without a cause: {alert['labels']}")
            if name not in self._firing:
                self.plant.tell(f"{name} fires: {causes[0] if causes else 'speed is not judged'}")
                self.plant.journal.count(name)
        self._firing = set(firing)
