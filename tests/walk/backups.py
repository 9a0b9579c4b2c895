"""Backups that are taken under faults. When the cluster is well again, they are restored and compared."""

import itertools
import random
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from harness import Wrong
from hosts import Hosts
from ledger import WRITTEN, Fate, Ledger, Write, examples


@dataclass
class Backup:
    folder: Path
    began: float
    is_of_one_moment: bool


class Backups:
    def __init__(self, hosts: Hosts, ledger: Ledger) -> None:
        self.hosts, self.ledger = hosts, ledger
        self.taken: list[Backup] = []
        self._numbers = itertools.count(1)

    def take(self, demands_one_moment: bool) -> Backup | None:
        folder, began = self.hosts.folder / f"backup{next(self._numbers)}", time.monotonic()
        options = [word for name in WRITTEN for word in ("--keyspace", name)] + ["--one-moment"] * demands_one_moment
        answer = self.hosts.verb("backup", "create", "--to", folder, *options, "-o", "json")
        # A backup whose groups were saved one by one is kept, but is no success.
        if not answer.is_done and "M188" not in str(answer):
            if folder.exists():
                raise Wrong(f"a backup that failed has left {folder.name}: {answer}")
            return None
        backup = Backup(folder, began, demands_one_moment or bool(answer.json().get("one_moment")))
        self.taken.append(backup)
        return backup

    def check(self, draw: random.Random) -> None:
        """A restore takes seconds, so all backups are verified, and one is compared."""
        for backup in self.taken:
            if not (answer := self.hosts.verb("backup", "verify", backup.folder, is_quiet=True)).is_done:
                raise Wrong(f"{backup.folder.name} was taken, and is not intact: {answer}")
        if self.taken:
            self._compare(draw.choice(self.taken))
        while self.taken:
            shutil.rmtree(self.taken.pop().folder)

    def _compare(self, backup: Backup) -> None:
        name = backup.folder.name
        # A restore mostly waits.
        with ThreadPoolExecutor() as pool:
            restored = pool.map(lambda keyspace: self._restore(backup, keyspace), WRITTEN)
        saved = {it.key: it for writes in restored for it in writes}
        lacking = [it for it in self.ledger.writes.values() if it.fate is Fate.ACKNOWLEDGED and it.key not in saved]
        if old := [it for it in lacking if it.acknowledged < backup.began]:
            raise Wrong(f"{name} lacks {len(old)} writes that were acknowledged before it: {examples(old)}")
        self.hosts.journal.count("backups compared")
        if backup.is_of_one_moment:
            effect = max(saved.values(), key=lambda it: it.began)
            if causes := [it for it in lacking if it.acknowledged < effect.began]:
                raise Wrong(f"{name} is of one moment, and has {effect.key} without the earlier {examples(causes)}")
            self.hosts.journal.count("backups of one moment")

    def _restore(self, backup: Backup, keyspace: str) -> list[Write]:
        copy = f"{keyspace}-copy"
        self.hosts.demand("restore", "--from", backup.folder, "--keyspace", keyspace, "--as", copy,
                          *["--any-moment"] * (not backup.is_of_one_moment))
        stored = self.ledger.read(keyspace, copy)
        writes = self.ledger.recognize(keyspace, stored, f"{keyspace} in {backup.folder.name}")
        self.hosts.delete_keyspace(copy)
        return writes
