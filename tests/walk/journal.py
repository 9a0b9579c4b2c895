"""What a walk writes down, and how its threads fail it."""

import collections
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from harness import Wrong


class Journal:
    """What the walk did, and what its threads found wrong."""

    def __init__(self, path: Path) -> None:
        self.began = time.monotonic()
        self.counts: collections.Counter[str] = collections.Counter()
        self._file = path.open("a", buffering=1)
        self._lock = threading.Lock()
        self._faults: list[str] = []

    def say(self, text: str) -> None:
        # The nodes log in UTC.
        stamp = f"{time.monotonic() - self.began:7.2f} {time.strftime('%T', time.gmtime())}"
        with self._lock:
            self._file.write(f"{stamp} {text}\n")

    def count(self, what: str, amount: int = 1) -> None:
        with self._lock:
            self.counts[what] += amount

    def fault(self, text: str) -> None:
        """Fails the walk at its next check, from any thread."""
        self.say(f"FAULT {text}")
        self._faults.append(text)

    def demand_no_fault(self) -> None:
        if self._faults:
            raise Wrong("; ".join(self._faults[:3]))

    def thread(self, work: Callable[[], object]) -> threading.Thread:
        """Starts a thread whose exception fails the walk."""

        def guarded() -> None:
            try:
                work()
            except Wrong as wrong:
                self.fault(str(wrong))
            except Exception:
                self.fault(f"a bug of the walk: {traceback.format_exc()}")

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread
