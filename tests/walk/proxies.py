"""The gateway and the etcd door. Each stays up from round to round, so it has to follow the cluster."""

import base64
import http.client
import json
import signal
from pathlib import Path

from harness import BROKEN, HOST, PATIENCE, Process, Wrong, attempts, claim_port, exchange
from hosts import Hosts, Json


class Proxy:
    def __init__(self, hosts: Hosts, *words: str) -> None:
        self.hosts, self.words, self.port = hosts, words, claim_port()
        self.last_answer = ""
        self._process: Process | None = None

    def stop(self, how: signal.Signals) -> None:
        if self._process:
            self.demand_running()
            self.hosts.journal.say(f"{how.name} to {self.words[0]}")
            self._process.send_signal(how)
            self._process.wait(PATIENCE)
            self._process = None

    def restart(self, binary: Path) -> None:
        """Starts it with the present addresses of the nodes."""
        self.stop(signal.SIGKILL)
        where = ["--listen", f"{HOST}:{self.port}", "--endpoints", self.hosts.endpoints(), "--timeout", "3s"]
        # Its callers have no certificates, even if the cluster uses TLS.
        where.append("--insecure")
        self.hosts.journal.say(f"start {self.words[0]}")
        for _ in attempts(lambda: f"{self.words[0]} does not start: {self.last_answer}", pause=0.1):
            # It ends if it finds no cluster in time.
            if self._process is None or self._process.poll() == 4:
                log = self.hosts.folder / f"{self.words[0]}.log"
                self._process = self.hosts.children.start(binary, [*self.words, *where], log)
            if self.request("/health", None)[0] == 200:
                break

    def demand_running(self) -> None:
        if self._process:
            self._process.demand_running(self.words[0])

    def process_id(self) -> int:
        return self._process.pid if self._process else 0

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(HOST, self.port, timeout=PATIENCE)

    def post(self, path: str, body: Json, headers: Json | None = None) -> tuple[int, Json]:
        return self.request(path, json.dumps(body), headers)

    def request(self, path: str, body: str | None, headers: Json | None = None) -> tuple[int, Json]:
        """The status and the answer. The status is 0 if the connection broke."""
        try:
            response, content = exchange(f"{HOST}:{self.port}", path, body, PATIENCE, headers)
        except TimeoutError:
            raise Wrong(f"{self.words[0]} does not answer {path}") from None
        except BROKEN as error:
            self.last_answer = repr(error)
            return 0, {}
        text = content.decode()
        self.last_answer = f"{response.status} {text[:300]}"
        return response.status, json.loads(text) if text.startswith("{") else {}


def encoded(text: str) -> str:
    """A key or a value as etcd's JSON has it."""
    return base64.b64encode(text.encode()).decode()


def decoded(text: str) -> str:
    return base64.b64decode(text).decode(errors="replace")
