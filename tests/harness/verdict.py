"""How a script fails, and how it waits. `attempts` keeps every deadline; the other two waits are its short forms."""

import http.client
import itertools
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

# How long anything may take that must happen. Only a run that fails waits this long, so it can suit a starved host.
PATIENCE = 60.0


class Wrong(Exception):
    """Something is not as it must be. If nobody catches it, the script prints its text and ends with 1."""


sys.excepthook = lambda kind, error, trace: (
    print(error, file=sys.stderr) if kind is Wrong else sys.__excepthook__(kind, error, trace))


def demand(is_so: object, complaint: str) -> None:
    if not is_so:
        raise Wrong(complaint)


def attempts(complaint: Callable[[], str], pause: float = 0.3, patience: float = PATIENCE) -> Iterator[int]:
    """Counts until the loop is left. If that takes too long, it fails with the complaint."""
    deadline = time.monotonic() + patience
    for attempt in itertools.count():
        yield attempt
        if time.monotonic() > deadline:
            raise Wrong(complaint())
        time.sleep(pause)


def eventually(what: str, attempt: Callable[[], object], seconds: float = PATIENCE, pause: float = 0.1,
               despite: tuple[type[Exception], ...] = (Wrong, OSError, http.client.HTTPException)) -> Any:
    """The first result that is true."""
    said = ""
    for _ in attempts(lambda: f"not within {seconds:g} s: {what}{said}", pause, seconds):
        try:
            if result := attempt():
                return result
        except despite as error:
            said = f"\n{error}"


def within(seconds: float, what: str, is_so: Callable[[], object], pause: float = 0.2) -> float:
    """Forgives no exception. Returns the time that it took."""
    began = time.monotonic()
    eventually(what, is_so, seconds, pause, despite=())
    return time.monotonic() - began
