"""The bookkeeping of `.ci/slow`, with small steps in a repository of its own."""

import shutil
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = """
set -euo pipefail
. .ci/checks.sh
. .ci/record.sh
fail_midway() { false; true; }
wait_once() { [ -e target/waited ] || { touch target/waited; sh -c 'echo waiting; exec sleep 60'; }; }
add_step good-one true
add_step good-two test ! -e target/broken
add_step bad fail_midway
add_step lacking skip history something 'there is no history'
add_step lazy skip no-such-need something 'for no reason'
add_step editing touch new
add_step long wait_once
run_steps "$@"
"""


class Record(unittest.TestCase):
    def setUp(self):
        self.top = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(Path(__file__).parent, self.top / ".ci")
        (self.top / ".gitignore").write_text("/target\n")
        self.commit()

    def commit(self):
        for words in "init -q", "add .", "-c user.name=test -c user.email=test commit -q --allow-empty -m test":
            subprocess.run(["git", *words.split()], cwd=self.top, check=True)

    def start(self, words):
        line = ["bash", "-c", SCRIPT, "slow", *words.split()]
        return subprocess.Popen(line, cwd=self.top, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def demand(self, words, code, ran, results):
        """`results` are those of the table, from its top."""
        process = self.start(words)
        said = process.communicate()[0]
        before, _, table = said.partition("== this is")
        self.assertEqual(process.returncode, code, said)
        self.assertEqual([it[3:] for it in before.splitlines() if it.startswith("== ")], ran.split())
        self.assertEqual([it.split()[1] for it in table.splitlines()[2:] if it.split()[1] != "-"], results.split())

    def test_a_run_goes_on_after_a_failure_and_the_next_repeats_only_that(self):
        self.demand("bad good", 1, "bad good-one good-two", "passed passed FAILED")
        self.demand("bad good", 1, "bad", "passed passed FAILED")

    def test_a_pass_counts_for_one_commit(self):
        self.demand("good", 0, "good-one good-two", "passed passed")
        self.commit()
        self.demand("good-one", 0, "good-one", "passed outdated")

    def test_a_later_failure_takes_a_pass_back(self):
        self.demand("good-two", 0, "good-two", "passed")
        (self.top / "target/broken").touch()
        self.demand("--again good-two", 1, "good-two", "FAILED")

    def test_nothing_passes_in_a_changed_tree(self):
        self.demand("editing good-one", 1, "editing good-one", "dirty dirty")

    def test_a_skip_is_no_pass_and_a_needless_one_fails(self):
        self.demand("lacking", 1, "lacking", "skipped")
        self.demand("lazy", 1, "lazy", "skipped FAILED")

    def test_an_unknown_name_runs_nothing(self):
        self.demand("good goo", 2, "", "")

    def test_an_interrupted_run_goes_on_where_it_was(self):
        process = self.start("good-one long good-two")
        self.assertIn("waiting\n", process.stdout)
        process.send_signal(signal.SIGTERM)
        self.assertIn("unfinished", process.communicate(timeout=30)[0])
        self.demand("good-one long good-two", 0, "long good-two", "passed passed passed")
