"""Processes of `margay` that do not outlive the script, even if it is killed."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .process import Process, Words
from .verdict import demand


def tied(binary: Path, words: Words) -> Words:
    return [binary, "--parent", os.getpid(), *words]


class Children:
    def __init__(self) -> None:
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("MARGAY_")}
        # `--parent` ends a child with the thread that started it, so one lasting thread starts them all.
        self._starter = ThreadPoolExecutor(1)
        self._lock = threading.Lock()
        self._running: list[Process] = []
        self._has_ended = False

    def start(self, binary: Path, words: Words, log: Path | None = None, cap_bytes: int = 0) -> Process:
        cap = ["prlimit", f"--data={cap_bytes}"] if cap_bytes else []
        return self._starter.submit(self._start, [*cap, *tied(binary, words)], log).result()

    def _start(self, line: Words, log: Path | None) -> Process:
        with self._lock:
            demand(not self._has_ended, "the script has ended")
            process = Process(line, log, env=self.environment)
            self._running = [it for it in self._running if it.returncode is None] + [process]
            return process

    def end(self) -> None:
        with self._lock:
            self._has_ended = True
        for process in self._running:
            process.kill()
        for process in self._running:
            process.wait()
