"""The judge `kubernetes-faults`: kube-apiserver on two doors loses nothing through faults."""

import http.client
import json
import secrets
import ssl
import threading
import time
from typing import Any, Self

from harness import Wrong, eventually, new_address, output
from stores import TOOLS, Store

MAPS = "/api/v1/namespaces/default/configmaps"
# Before the first fault, during each that lasts, and after each.
WRITES_OF_A_STEP = 20
TLS_OPTIONS = {"cacert": "--etcd-cafile", "cert": "--etcd-certfile", "key": "--etcd-keyfile"}


class Api:
    """A kube-apiserver, which ends with the store."""

    def __init__(self, store: Store, compaction_interval: str = "5s") -> None:
        self.address, self.token = new_address(), secrets.token_hex(16)
        key, tokens = store.data / "accounts.key", store.data / "tokens"
        output(["openssl", "genrsa", "-out", key, "2048"])
        tokens.write_text(f"{self.token},admin,1,system:masters\n")
        # It signs its own certificate.
        self.tls = ssl.create_default_context()
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        scheme = "https" if store.tls_files else "http"
        self.server = store.start("apiserver", self.address, [
            TOOLS / "k8s/bin/kube-apiserver", "--etcd-compaction-interval", compaction_interval,
            "--etcd-servers", ",".join(f"{scheme}://{address}" for address in store.endpoints()),
            *(f"{TLS_OPTIONS[name]}={file}" for name, file in store.tls_files.items()),
            "--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1",
            "--secure-port", self.address.split(":")[1], "--endpoint-reconciler-type", "none",
            # This feature holds a lease of 15 s, which would expire while a judge has paused the server.
            "--feature-gates", "UnknownVersionInteroperabilityProxy=false",
            "--cert-dir", store.data / "certs", "--token-auth-file", tokens, "--authorization-mode", "RBAC",
            "--service-cluster-ip-range", "127.77.0.0/24", "--service-account-issuer", f"https://{self.address}",
            "--service-account-key-file", key, "--service-account-signing-key-file", key])
        eventually("kube-apiserver is ready", lambda: self.send("/readyz").status == 200, 120)
        eventually("the namespace default", lambda: self.send("/api/v1/namespaces/default").status == 200)

    def send(self, path: str, body: object = None, seconds: float = 15) -> http.client.HTTPResponse:
        link = http.client.HTTPSConnection(self.address, timeout=seconds, context=self.tls)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json", "Connection": "close"}
        link.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        return link.getresponse()

    def listing(self) -> Any:
        answer = self.send(MAPS)
        return answer.status == 200 and json.load(answer)


class Traffic:
    """Creates ConfigMaps one after the other, and watches them in one stream that is never opened again."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self.written: list[str] = []
        self.watched: list[str] = []
        self.trouble: str | None = None
        self.longest_seconds = 0.0
        self.finish = threading.Event()
        version = eventually("a list", api.listing)["metadata"]["resourceVersion"]
        stream = api.send(f"{MAPS}?watch=1&resourceVersion={version}", seconds=300)
        self.writer = threading.Thread(target=self.write, daemon=True)
        self.writer.start()
        threading.Thread(target=self.watch, args=[stream], daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.finish.set()
        self.writer.join()

    def __str__(self) -> str:
        return f"{len(self.written)} writes, the slowest {self.longest_seconds:.1f} s"

    def create(self, name: str) -> None:
        statuses: list[int] = []

        def attempt() -> bool:
            statuses.append(0)
            statuses[-1] = self.api.send(MAPS, {"metadata": {"name": name}}).status
            return statuses[-1] in (201, 409) or self.finish.is_set()
        eventually(f"{name} is created", attempt, 30)
        # Only an attempt of unknown outcome explains a conflict.
        if statuses == [409]:
            raise Wrong(f"{name} exists before it was created")

    def write(self) -> None:
        try:
            while not self.finish.wait(0.05):
                name, began = f"map{len(self.written):06}", time.monotonic()
                self.create(name)
                self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)
                self.written.append(name)
        except Wrong as error:
            self.trouble = str(error)

    def watch(self, stream: http.client.HTTPResponse) -> None:
        try:
            for line in stream:
                event = json.loads(line)
                if event["type"] != "ADDED":
                    raise Wrong(str(event))
                self.watched.append(event["object"]["metadata"]["name"])
            self.trouble = "the watch ended"
        except (Wrong, OSError, ValueError, http.client.HTTPException) as error:
            self.trouble = f"the watch broke: {error}"

    def goes_on(self, when: str) -> None:
        count = len(self.written) + WRITES_OF_A_STEP
        eventually(f"writes {when}", lambda: self.trouble or len(self.written) >= count)
        self.is_whole(when)

    def is_whole(self, when: str) -> None:
        written = list(self.written)
        listed = [item["metadata"]["name"] for item in eventually(f"a list {when}", self.api.listing, 30)["items"]]
        eventually(f"the events {when}", lambda: self.trouble or len(self.watched) >= len(written), 30)
        if self.trouble:
            raise Wrong(f"{when}: {self.trouble}")
        for what, names in (("list", listed), ("watch", self.watched)):
            if names[:len(written)] != written:
                raise Wrong(f"{when}: {len(written)} were written, and the {what} has {names}")


def judge(store: Store) -> str:
    with Traffic(Api(store)) as traffic:
        traffic.goes_on("at the start")
        leader = store.leader()
        leader.kill()
        traffic.goes_on("without the leader")
        leader.start()
        traffic.goes_on("with the leader back")
        # Both in turn, since one of them has the watch.
        for door in store.doors:
            door.kill()
            traffic.goes_on(f"without {door.log.stem}")
            door.start()
            door.await_health()
            traffic.goes_on(f"with {door.log.stem} back")
        store.join()
        traffic.goes_on("with a new node")
    return str(traffic)
