"""A client of the door that keeps a copy of the store by a watch."""

import json
import threading
import time

from harness import BROKEN, Wrong, attempts
from hosts import Json
from proxies import Proxy, decoded, encoded

ALL_KEYS = {"key": encoded("\0"), "range_end": encoded("\0")}

# The value of each key, and the revision of its last put.
Contents = dict[str, tuple[str, int]]


class Watcher:
    def __init__(self, door: Proxy) -> None:
        self.door, self.journal = door, door.hosts.journal
        self._lock = threading.Lock()
        self._revision, self._copy = self._list()
        self._restarts: list[str] = []
        self.journal.thread(self._follow)

    def _list(self) -> tuple[int, Contents]:
        for _ in attempts(lambda: f"the door lists no keys: {self.door.last_answer}"):
            status, answer = self.door.post("/v3/kv/range", ALL_KEYS)
            if status == 200:
                break
        keys = {decoded(it["key"]): content(it) for it in answer.get("kvs", [])}
        return int(answer["header"]["revision"]), keys

    def _follow(self) -> None:
        while True:
            connection = self.door.connect()
            try:
                request = {"create_request": {**ALL_KEYS, "start_revision": str(self._revision + 1)}}
                connection.request("POST", "/v3/watch", json.dumps(request))
                for line in connection.getresponse():
                    if not line.endswith(b"\n") or not self._take(json.loads(line).get("result", {})):
                        break
            except BROKEN:
                pass
            finally:
                connection.close()
            time.sleep(0.2)

    def _take(self, result: Json) -> bool:
        """Returns whether the watch goes on."""
        if "compact_revision" in result:
            self._restarts.append(f"at revision {self._revision}: {result}")
            listed = self._list()
            with self._lock:
                self._revision, self._copy = listed
        with self._lock:
            for event in result.get("events", []):
                key, revision = decoded(event["kv"]["key"]), int(event["kv"]["mod_revision"])
                # Each change adds 1, and no client here changes two keys at once.
                if revision != self._revision + 1:
                    raise Wrong(f"a watch gets revision {revision} after {self._revision}")
                self._revision = revision
                if event.get("type") == "DELETE":
                    self._copy.pop(key, None)
                elif event["kv"]["version"] != "1":
                    raise Wrong(f"{key} was put once, and has version {event['kv']['version']}")
                else:
                    self._copy[key] = content(event["kv"])
                self.journal.count("events")
        return not result.get("canceled")

    def check(self, was_recovered: bool) -> None:
        """The copy catches up, and then equals the store. Only a recovery compacts the store."""
        revision = 0
        for _ in attempts(lambda: f"a watch stays at revision {self._revision} of {revision}", pause=0.1):
            self.journal.demand_no_fault()
            revision, keys = self._list()
            with self._lock:
                if self._revision != revision:
                    continue
                if odd := sorted(it for it in keys.keys() | self._copy.keys() if keys.get(it) != self._copy.get(it)):
                    raise Wrong(f"a watch and the store differ at revision {revision}, in {odd[:4]}")
                break
        if self._restarts and not was_recovered:
            raise Wrong(f"a watch was cancelled as compacted {self._restarts[0]}")
        self._restarts.clear()


def content(pair: Json) -> tuple[str, int]:
    return decoded(pair.get("value", "")), int(pair["mod_revision"])
