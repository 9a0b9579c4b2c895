"""Clients that stay alive, and so must keep what they hold."""

import time

from harness import Wrong, attempts
from hosts import Json
from plant import OUTAGE_MAX, Plant
from proxies import encoded

TTL = 15
# It holds the lock for longer than the TTL, and prints only what is wrong. The file has the newest fence.
JOB = f"""
[ ! -s "$0" ] || [ "$MARGAY_FENCE" -gt "$(cat "$0")" ] || echo "fence $MARGAY_FENCE is granted after $(cat "$0")"
echo "$MARGAY_FENCE" > "$0"
sleep {TTL + 5}
[ "$MARGAY_FENCE" = "$(cat "$0")" ] || echo "the fences $MARGAY_FENCE and $(cat "$0") had the lock at once"
"""
LOCK_IS_LOST = 6


class LeaseHolder:
    """Keeps one lease from start to end. No restart excuses its loss, as leases do not age without a leader."""

    def __init__(self, plant: Plant, name: str) -> None:
        self.plant, self.key, self._renewed = plant, f"held/{name}", time.monotonic()
        self._id = self._post("lease/grant", {"TTL": TTL}, "ID")["ID"]
        put = {"request_put": {"key": encoded(self.key), "lease": self._id}}
        is_new = {"key": encoded(self.key), "target": "VERSION", "version": 0}
        self._post("kv/txn", {"compare": [is_new], "success": [put]}, "header")

    def _post(self, path: str, body: Json, wanted: str) -> Json:
        answer: Json = {}
        for _ in attempts(lambda: f"the door answers {path} with {answer}", patience=OUTAGE_MAX):
            if wanted in (answer := self.plant.door.post(f"/v3/{path}", body)[1]):
                break
        return answer

    def renew(self) -> None:
        if int(self._post("lease/keepalive", {"ID": self._id}, "result")["result"].get("TTL", 0)) <= 0:
            seconds = time.monotonic() - self._renewed
            raise Wrong(f"the live holder of {self.key} has lost its lease of {TTL} s, renewed {seconds:.1f} s ago")
        self._renewed = time.monotonic()
        self.plant.journal.count("renewals")
        status, answer = self.plant.door.post("/v3/kv/range", {"key": encoded(self.key)})
        if status == 200 and "kvs" not in answer:
            raise Wrong(f"{self.key} is gone, although its lease was renewed")


def hold_lock(plant: Plant) -> None:
    """`margay lock` gives up by its own clock when no node answers, so a full restart excuses a loss."""
    words = ["lock", "one", "--ttl", f"{TTL}s", "--wait", "60s", "--", "sh", "-c", JOB, plant.folder / "fence"]
    answer = None
    for _ in attempts(lambda: f"the lock is not granted: {answer}", patience=OUTAGE_MAX):
        answer = plant.verb(*words, timeout=TTL, is_quiet=True)
        if answer.out:
            raise Wrong(answer.out.strip())
        if answer.is_done:
            break
        if answer.code == LOCK_IS_LOST:
            if not plant.has_had("full restart", TTL):
                raise Wrong(f"a live holder has lost its lock, or its place in the queue: {answer}")
            plant.journal.count("locks given up in full restarts")
    plant.journal.count("locks")
