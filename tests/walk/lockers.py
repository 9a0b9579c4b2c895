"""Clients that compete for one lock, and the resource that it protects: a file to which each holder adds lines."""

from harness import Wrong, attempts
from hosts import Hosts
from ledger import LOCKS

HOLDER = 'echo "enter $MARGAY_FENCE" >> "$0"; sleep 0.15; echo "leave $MARGAY_FENCE" >> "$0"'


class Lockers:
    def __init__(self, hosts: Hosts) -> None:
        self.hosts, self.file = hosts, hosts.folder / "fences.log"
        self.file.touch()

    def compete(self) -> bool:
        options = ["--keyspace", LOCKS, "--ttl", "3s", "--wait", "1s"]
        answer = self.hosts.verb("lock", "one", *options, "--", "sh", "-c", HOLDER, self.file, timeout=2, is_quiet=True)
        if answer.is_done:
            self.hosts.journal.count("locks")
        return answer.is_done

    def check(self) -> None:
        """The lock is not stuck, fences grow, and no holder acts once the next one has begun."""
        for _ in attempts(lambda: "the lock is granted to nobody"):
            if self.compete():
                break
        newest = 0
        for line in self.file.read_text().splitlines():
            step, fence = line.split()
            if step == "enter" and int(fence) <= newest:
                raise Wrong(f"the lock was granted with fence {fence} after fence {newest}")
            if step == "leave" and int(fence) != newest:
                raise Wrong(f"the holders of the fences {fence} and {newest} had the lock at once")
            newest = int(fence)
