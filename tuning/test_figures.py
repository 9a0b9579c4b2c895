"""Tests that `measure` writes the pages from the record, and that a part changes only its own figures.

    python3 tuning/test_figures.py

`measure` runs in a small repository of its own. Nothing is built or timed: its experiments give the results below.
"""

import io
import json
import runpy
import shutil
import subprocess
import sys
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

ROOT = Path(__file__).resolve().parents[1]
RECORD = "tuning/figures.json"
PAGES = "README.md", "tuning/figures.md", "tuning/targets.md"
HOST = {"cores": 16, "virtual": False, "cpu": "Other", "kernel": "6.1.0-1",
        "disk": {"file_system": "xfs", "write_cache": "write through"}}
LOAD = {"margay": {"per_s": 70_120, "p50_us": 1600}, "etcd": {"per_s": 10_010, "p50_us": 2000},
        "done/s": [7.0, 6.0, 9.0], "p50": [0.8, 0.7, 0.95]}
# Made-up results, in the form in which each experiment writes them.
RESULTS: dict[str, object] = {
    "peers/same_api": {"etcd": "v3.7.0", "keys": 200_000, "rounds": 5,
                       "loads": dict.fromkeys("put get txn lease alone watch long_watch".split(), LOAD)},
    "shares": {"a load without its numbers": {}},
    "endurance": {"memory": {"resident_mib": [70, 71, 72, 73], "disk_mib": [300, 300, 400, 500]},
                  "idle": {"core_percent": [0.2, 0.4, 0.3]}, "restart": {"healthy_s": 2.5},
                  "failover": {"longest_wait_ms": [300, 420, 9000], "median_ms": 420}},
    "followers": [{"seconds": 10, "rate_per_s": 10_000, "caught_up_s": 0.9, "p99_ms": {"catching": 9, "after": 4}}],
    "overload": {"share": 0.91, "recovered_s": 1.5},
    "full_disk": [{"step": "restart", "seconds": 1.7}, {"step": "back", "seconds": 2.7},
                  {"offered": "5 a second", "share": 0.8}],
    "long_log": [{"leaders_changed": 3}, {"gib": 4, "log_mib": 640, "restart_s": 1.9, "peak_mib": 120}],
    "state": [{"value_bytes": 100, "mib": 512, "puts_per_s": {"much": 5000}, "written_for_each_byte": 2.0,
               "resident_mib": 3072, "restart_s": 4.0, "flat_out": {"share": 0.95, "p99_times": 1.5},
               "neighbour_p99_ms": {"during": {"full": 90, "empty": 1, "windows": 2},
                                    "after": {"full": 5, "empty": 4, "windows": 9}}}],
    "peers/bulk": {"mib": 2048, "etcd_version": "3.7.0", "disk": {"read": 1, "write": 2},
                   "margay": {"restart": 2, "refill": 6, "backup": 9, "restore": 20},
                   "etcd": {"restart": 4, "refill": 5, "backup": 3, "restore": 10}},
    "healing": {"mib": 512, "seconds": 33, "faults": ["cut", "kill"]},
}


class Measure(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.root / "tuning").mkdir()
        for name in (*PAGES, RECORD, "tuning/measure", ".gitignore"):
            shutil.copy(ROOT / name, self.root / name)
        self.git("init")
        self.git("add", ".")
        self.git("-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false", "commit", "-m", "test")
        self.commit = self.git("rev-parse", "--short", "HEAD").strip()

    def git(self, *arguments: str) -> str:
        return subprocess.run(["git", *arguments], cwd=self.root, check=True, capture_output=True, text=True).stdout

    def read(self, name: str) -> str:
        return (self.root / name).read_text()

    def measure(self, *arguments: str) -> str:
        """Returns what it printed. An experiment without a result above fails."""
        def script(_options: object, name: str, *_arguments: object) -> object:
            if name not in RESULTS:
                raise subprocess.SubprocessError(name)
            return RESULTS[name]

        main = runpy.run_path(str(self.root / "tuning/measure"))["main"]
        main.__globals__.update(script=script, build=lambda _: Path(), loadgen=lambda *_: {"host": HOST}, AS_ROOT=set())
        with patch("sys.argv", ["measure", *arguments]), redirect_stdout(io.StringIO()) as printed:
            with redirect_stderr(io.StringIO()):
                main()
        return printed.getvalue()

    def test_the_pages_are_what_the_record_gives(self) -> None:
        for name in PAGES:
            (self.root / name).write_text(self.read(name).replace("<!-- end of", "stale\n<!-- end of"))
        self.assertEqual(self.git("diff", "--name-only").split(), list(PAGES))
        self.measure("--pages")
        self.assertEqual(self.git("diff"), "", "run tuning/measure --pages")

    def test_a_part_gets_its_commit_and_host_and_the_others_keep_theirs(self) -> None:
        before, rows = json.loads(self.read(RECORD)), self.read("tuning/figures.md").splitlines()
        self.measure("followers")
        after, page = json.loads(self.read(RECORD)), self.read("tuning/figures.md")
        self.assertEqual(after["followers"]["commit"], self.commit)
        self.assertEqual(after | {"followers": before["followers"]}, before)
        lost = [row for row in rows if row.startswith(("|", "Measured by")) and row not in page.splitlines()]
        self.assertEqual(["`followers` at" in row for row in lost], [True, True])
        self.assertIn(f"time to catch up | 0.9 s | `followers` at `{self.commit}` |", page)
        self.assertIn("* Host of `followers`: 16 cores (Other), Linux 6.1.0, xfs (write cache: write through).", page)
        self.assertEqual(self.git("diff", "README.md"), "")

    def test_results_become_rows_and_only_cells_that_miss_are_bold(self) -> None:
        self.measure("endurance", "overload", "crowd", "disk")
        self.measure("growth", "state", "healing")
        manual, targets = self.read("tuning/figures.md"), self.read("tuning/targets.md")
        for text in ("median of 3 runs | 0.42 s |", "| 0.40 % of a core |", "| 91 % |", "of 5 a second | 80 % |",
                     "`status` | 1.7 s |", "| 1.9 s / 120 MiB |", "light load, relative to empty nodes | 1.25 |",
                     "| 3.0 GiB |", "(0.5 GiB of `map`, 2 injected faults) | 33 s |"):
            self.assertIn(text, manual)
        for text in ("| **3** | 0 |", "| **1.50** | 1.33 |", "| 0.95 | 0.9 |"):
            self.assertIn(text, targets)

    def test_a_part_that_fails_keeps_its_figures(self) -> None:
        with self.assertRaisesRegex(SystemExit, "failed: events"):
            self.measure("events")
        self.assertEqual(self.git("diff"), "")

    def test_numbers_that_make_no_rows_spoil_no_later_part(self) -> None:
        before = json.loads(self.read(RECORD))
        with self.assertRaisesRegex(SystemExit, "failed: shares;"):
            self.measure("shares", "overload")
        after = json.loads(self.read(RECORD))
        self.assertEqual((after["shares"], after["overload"]["commit"]), (before["shares"], self.commit))

    def test_the_headline_names_its_commit_and_needs_no_other_part(self) -> None:
        (self.root / RECORD).write_text("{}")
        self.measure("headline")
        for text in "7.0 times as many puts", "70,100 a second against 10,000", f"at `{self.commit}` on 16 cores":
            self.assertIn(text, " ".join(self.read("README.md").split()))
        for text in "| **7.0 (6.0 to 9.0)** | 8 |", "| 7.0 (6.0 to 9.0) | 5 |", "2.00 ms | 0.80 (0.70 to 0.95) | 0.9 |":
            self.assertIn(text, self.read("tuning/targets.md"))
        self.assertIn("Not measured yet.", self.read("tuning/figures.md"))

    def test_the_readme_follows_the_times_of_the_bulk_jobs(self) -> None:
        self.measure("bulk")
        for text in ("With a store of 2,048 MiB", f"at `{self.commit}` on 16 cores",
                     "0.5 times as long as with etcd, a refill 1.2 times, a backup 3.0 times and a restore 2.0 times."):
            self.assertIn(text, " ".join(self.read("README.md").split()))

    def test_a_quick_run_only_prints(self) -> None:
        self.assertIn(f"| 0.9 s | `followers` at `{self.commit}-tried` |", self.measure("--quick", "followers"))
        self.assertEqual(self.git("diff"), "")

    def test_a_table_without_marks_is_not_dropped_quietly(self) -> None:
        (self.root / "README.md").write_text("no marks\n")
        with self.assertRaisesRegex(ValueError, "headline"):
            self.measure("--pages")


if __name__ == "__main__":
    sys.dont_write_bytecode = True
    unittest.main()
