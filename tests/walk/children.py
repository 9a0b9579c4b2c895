"""The processes and ports of a walk. None outlives it, even if it is killed."""

import os
import random
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO

from verdict import Wrong

HOST = "127.0.0.1"

Process = subprocess.Popen[str]


class Children:
    def __init__(self) -> None:
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("MARGAY_")}
        # `--parent` ends a child with the thread that started it, so one lasting thread starts them all.
        self._starter = ThreadPoolExecutor(1)
        self._lock = threading.Lock()
        self._running: list[Process] = []
        self._has_ended = False
        self._claims: list[socket.socket] = []

    def start(self, binary: Path, words: list[str], log: Path | None = None, cap_bytes: int = 0) -> Process:
        """Starts a `margay`. Its output goes to the end of the log, or else into pipes."""
        line = [str(binary), "--parent", str(os.getpid()), *words]
        if cap_bytes:
            line = ["prlimit", f"--data={cap_bytes}", *line]
        if log is None:
            return self._starter.submit(self._start, line, subprocess.PIPE).result()
        with log.open("a") as file:
            return self._starter.submit(self._start, line, file).result()

    def _start(self, line: list[str], output: IO[str] | int) -> Process:
        with self._lock:
            if self._has_ended:
                raise Wrong("the walk has ended")
            process = subprocess.Popen(
                line, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=self.environment, errors="replace"
            )
            self._running = [it for it in self._running if it.returncode is None] + [process]
            return process

    def end(self) -> None:
        with self._lock:
            self._has_ended = True
        for process in self._running:
            process.kill()
        for process in self._running:
            process.wait()

    def claim_port(self) -> int:
        """Claims a port until the walk ends, in the same way as `src/testing/port.rs`."""
        for _ in range(1000):
            port = random.SystemRandom().randrange(10_000, 32_768)
            claim = socket.socket(socket.AF_UNIX)
            try:
                claim.bind(f"\0margay-port-{port}")
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind((HOST, port))
            except OSError:
                claim.close()
                continue
            self._claims.append(claim)
            return port
        raise OSError("no port is free")
