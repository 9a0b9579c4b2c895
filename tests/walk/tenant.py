"""A client of the door that keeps a key under a lease, renews the lease for a while, and then lets it end."""

import itertools
import random
import time
from dataclasses import dataclass

from harness import Wrong, attempts
from proxies import Proxy, encoded

TTL = 2
# A lease counts the time of the log, which is that of the leaders' clocks only to within some ticks.
SLACK = 0.1


@dataclass
class Lease:
    id: str
    key: str
    # It cannot have ended before this time, as its last renewal was sent one TTL earlier.
    safe_until: float


class Tenant:
    def __init__(self, door: Proxy, seed: int) -> None:
        self.door, self.journal = door, door.hosts.journal
        self._draw, self._numbers = random.Random(seed), itertools.count(1)
        self._lease: Lease | None = None
        self._ended_early: list[str] = []

    def step(self) -> None:
        if self._lease is None:
            self._lease = self._grant()
        elif not self._is_kept(self._lease) or self._draw.random() < 0.1:
            self._lease = None

    def _grant(self) -> Lease | None:
        sent = time.monotonic()
        status, answer = self.door.post("/v3/lease/grant", {"TTL": TTL})
        if status != 200:
            return None
        lease = Lease(answer["ID"], f"lease/{next(self._numbers)}", sent + TTL - SLACK)
        status, _ = self.door.post("/v3/kv/put", {"key": encoded(lease.key), "value": encoded("x"), "lease": lease.id})
        if status != 200:
            return None
        self.journal.count("leases")
        return lease

    def _is_kept(self, lease: Lease) -> bool:
        status, answer = self.door.post("/v3/kv/range", {"key": encoded(lease.key)})
        if status == 200 and "kvs" not in answer:
            return self._note_end(lease)
        sent = time.monotonic()
        status, answer = self.door.post("/v3/lease/keepalive", {"ID": lease.id})
        if status == 200 and "result" in answer:
            if int(answer["result"].get("TTL", 0)) <= 0:
                return self._note_end(lease)
            lease.safe_until = sent + TTL - SLACK
        return True

    def _note_end(self, lease: Lease) -> bool:
        if (early := lease.safe_until - time.monotonic()) > 0:
            self._ended_early.append(f"{lease.key} has ended {early:.2f} s early")
        return False

    def check(self, was_recovered: bool) -> None:
        """No lease has ended early, and each ends once it is no longer renewed."""
        if self._ended_early and not was_recovered:
            raise Wrong(f"the lease of {self._ended_early[0]}")
        self._ended_early.clear()
        self._lease = None
        for _ in attempts(lambda: f"keys outlive their leases: {self.door.last_answer}"):
            status, answer = self.door.post("/v3/kv/range", {"key": encoded("lease/"), "range_end": encoded("lease0")})
            if status == 200 and "kvs" not in answer:
                break
