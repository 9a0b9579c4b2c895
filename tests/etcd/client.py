"""A client of etcd's JSON gateway that reads all that a store holds."""

import base64
import contextlib
import hashlib
import http.client
import json
from pathlib import Path
from typing import Any

from harness import Wrong, output
from stores import JUDGE, ask

PASSWORD = "of the judges"
EVERYTHING = {"key": "AA==", "range_end": "AA=="}


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def prefix(text: str) -> dict[str, str]:
    return {"key": encoded(text), "range_end": encoded(text[:-1] + chr(ord(text[-1]) + 1))}


def same(what: str, wanted: Any, got: Any) -> None:
    if isinstance(wanted, dict) and isinstance(got, dict):
        for name in {**wanted, **got}:
            same(f"{what}, {name}", wanted.get(name), got.get(name))
    elif wanted != got:
        raise Wrong(f"{what}: wanted {str(wanted)[:1000]}, got {str(got)[:1000]}")


def refused(what: str, text: str, client: "Client", path: str, **body: object) -> None:
    try:
        client.call(path, **body)
    except Wrong as error:
        if text in str(error):
            return
        raise
    raise Wrong(f"{what} was not refused")


def revision_of(file: Path) -> int:
    return int(json.loads(output([JUDGE, "etcdutl", "snapshot", "status", "-w", "json", file]))["revision"])


class Client:
    def __init__(self, address: str, user: str = "") -> None:
        self.address, self.user, self.token = address, user, ""
        if user:
            self.token = self.call("auth/authenticate", name=user, password=PASSWORD)["token"]

    def call(self, path: str, **body: object) -> Any:
        return json.loads(ask(self.address, f"/v3/{path}", body, self.token, 60))

    def etcdctl(self, *words: str | Path) -> str:
        login = ["--user", f"{self.user}:{PASSWORD}"] if self.user else []
        return output([JUDGE, "etcdctl", "--endpoints", self.address, *login, *words], 600)

    def enable_auth(self, user: str, keys: str) -> None:
        """With root, and a user who has only the keys with that prefix."""
        for name in ("root", user):
            self.call("auth/user/add", name=name, password=PASSWORD)
            self.call("auth/role/add", name=name)
            self.call("auth/user/grant", user=name, role=name)
        self.call("auth/role/grant", name=user, perm={"permType": "READWRITE", **prefix(keys)})
        self.call("auth/enable")

    def revision(self) -> int:
        return int(self.call("kv/range", key="AA==")["header"]["revision"])

    def pairs(self, revision: int = 0) -> dict[bytes, Any]:
        """With a hash in place of each value."""
        found: dict[bytes, Any] = {}
        key = b"\0"
        while True:
            page = self.call("kv/range", key=base64.b64encode(key).decode(), range_end="AA==", limit=100,
                             revision=revision)
            for pair in page.get("kvs", []):
                key = base64.b64decode(pair["key"])
                found[key] = {**pair, "value": hashlib.sha256(pair.get("value", "").encode()).hexdigest()}
            if not page.get("more"):
                return found
            key += b"\0"

    def events(self, first: int, last: int) -> list[Any]:
        found: list[Any] = []
        request = {"create_request": {**EVERYTHING, "start_revision": first, "prev_kv": True}}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=30)) as link:
            link.request("POST", "/v3/watch", json.dumps(request), {"Authorization": self.token} if self.token else {})
            for line in link.getresponse():
                if (result := json.loads(line).get("result")) is None or result.get("canceled"):
                    break
                found += result.get("events", [])
                if found and int(found[-1]["kv"]["mod_revision"]) >= last:
                    return [event for event in found if int(event["kv"]["mod_revision"]) <= last]
        raise Wrong(f"the watch of {self.address} from {first} ended before {last}")

    def leases(self) -> dict[str, Any]:
        ids = [lease["ID"] for lease in self.call("lease/leases").get("leases", [])]
        answers = [self.call("lease/timetolive", ID=lease, keys=True) for lease in ids]
        return {one["ID"]: {"ttl": one.get("grantedTTL"), "keys": sorted(one.get("keys", []))} for one in answers}

    def accounts(self) -> dict[str, Any]:
        users, roles = self.call("auth/user/list").get("users", []), self.call("auth/role/list").get("roles", [])
        # Only newer versions show a permission for the role root.
        return {"users": {name: self.call("auth/user/get", name=name).get("roles") for name in users},
                "roles": {name: name == "root" or self.call("auth/role/get", role=name).get("perm") for name in roles}}

    def content(self) -> dict[str, Any]:
        """Of a store that nobody writes to."""
        return {"revision": self.revision(), "pairs": self.pairs(), "leases": self.leases(), **self.accounts()}
