"""A child process: what it answers, what it takes, and how it ends."""

import json
import math
import os
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen, TimeoutExpired
from typing import Any

from .verdict import Wrong, demand

Words = Sequence[object]


class Process(Popen[str]):
    """Its output goes to the end of the log, or else into pipes. The end of a `with` kills it."""

    def __init__(self, words: Words, log: Path | None = None, **options: Any) -> None:
        self.words, self.log = [str(it) for it in words], log
        with log.open("a") if log else nullcontext(PIPE) as sink:
            options = {"stdin": DEVNULL, "stdout": sink, "stderr": sink, "errors": "replace", **options}
            super().__init__(self.words, **options)

    def __exit__(self, *error: Any) -> None:
        self.end()
        super().__exit__(*error)

    def end(self) -> None:
        self.kill()
        self.wait()

    def answer(self, seconds: float) -> "Answer":
        line = " ".join(self.words)
        with self:
            try:
                out, err = self.communicate(timeout=seconds)
            except TimeoutExpired:
                raise Wrong(f"`{line}` hangs for {seconds:g} s") from None
        return Answer(self.returncode, out or "", err or "", line)

    def demand_running(self, name: str) -> None:
        if self.poll() is not None:
            said = self.log.read_text(errors="replace")[-4000:] if self.log else ""
            raise Wrong(f"{name} has ended with {self.returncode}\n{said}")

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def resident_bytes(self) -> int:
        return int(Path(f"/proc/{self.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def peak_mib(self) -> float:
        demand(peak := memory_mib(self.pid, "VmHWM", 0), f"`{' '.join(self.words)}` has ended")
        return peak


@dataclass
class Answer:
    code: int
    out: str
    err: str
    line: str = ""

    @property
    def is_done(self) -> bool:
        return self.code == 0

    def must(self, codes: tuple[int, ...] = (0,)) -> str:
        """The output, if the command has ended with one of these codes."""
        demand(self.code in codes, f"{self.line} ended {self.code}\n{self.out}{self.err}")
        return self.out

    def json(self) -> dict[str, Any]:
        parsed: dict[str, Any] = json.loads(self.out)
        return parsed

    def __str__(self) -> str:
        return " ".join(f"exit {self.code}: {self.out[-400:]} {self.err[-900:]}".split())


def output(words: Words, seconds: float = 120, **options: Any) -> str:
    return Process(words, **options).answer(seconds).must()


def memory_mib(process_id: int, field: str, if_ended: float = math.nan) -> float:
    try:
        return int(Path(f"/proc/{process_id}/status").read_text().split(f"{field}:")[1].split()[0]) / 1024
    except (OSError, IndexError):
        return if_ended
