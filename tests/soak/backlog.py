"""A queue that is never empty, so that each event finds items in it."""

from harness import Wrong, attempts
from plant import OUTAGE_MAX, Plant
from stock import value_of

BATCH, WAITING = 20, 200
# An item is lost if this many were pushed after it. That takes far longer than the lease of a failed take.
OVERTAKEN_MAX = 2000


def item_of(number: int) -> str:
    return value_of(number, 16 << number % 9)


class Backlog:
    def __init__(self, plant: Plant) -> None:
        self.plant, self._pushed = plant, 0
        self._waiting: set[int] = set()
        # A take that failed has printed these. It may not have acknowledged them, so they may come again.
        self._doubtful: set[int] = set()

    def step(self) -> None:
        numbers = range(self._pushed, self._pushed + BATCH)
        push = {"queue": "jobs", "delay": {"secs": 0, "nanos": 0}, "items": [item_of(it) for it in numbers]}
        self.plant.call("queues/commands/Push", push)
        self._waiting.update(numbers)
        self._pushed += BATCH
        self.take_down_to(WAITING)
        if min(self._waiting) < self._pushed - OVERTAKEN_MAX:
            raise Wrong(f"the queue has lost item {min(self._waiting)}")

    def take_down_to(self, count: int) -> None:
        for _ in attempts(lambda: f"the queue does not give out item {min(self._waiting)}", patience=OUTAGE_MAX):
            if len(self._waiting) > count:
                self._take(len(self._waiting) - count)
            if len(self._waiting) <= count:
                break

    def _take(self, count: int) -> None:
        answer = self.plant.verb("queue", "take", "jobs", "--count", max(count, BATCH), timeout=15, is_quiet=True)
        for item in answer.out.splitlines():
            if not item[:16].isdigit() or item != item_of(number := int(item[:16])):
                raise Wrong(f"the queue gives out {item[:40]!r}, which nobody has pushed")
            if number not in self._waiting and number not in self._doubtful:
                raise Wrong(f"the queue gives out item {number} again, although it was acknowledged")
            self._waiting.discard(number)
            self._doubtful.discard(number)
            if not answer.is_done:
                self._doubtful.add(number)
            self.plant.journal.count("items")
