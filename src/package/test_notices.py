"""The notices of a small workspace, with the real Cargo and toolchain. Nothing is compiled."""

import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().with_name("notices.py")


def notices(files, licence="MIT"):
    """The program links `near`, and `far` through it. Only its tests use `tool`."""
    needs = {"program": '[workspace]\n[dependencies]\nnear.path = "../near"\n[dev-dependencies]\ntool.path = "../tool"',
             "near": '[dependencies]\nfar.path = "../far"', "far": "", "tool": ""}
    for name, rest in needs.items():
        manifest = f'[package]\nname = "{name}"\nversion = "1.0.0"\nlicense = "{licence}"\nauthors = ["AUTHOR"]\n{rest}'
        files = {f"{name}/Cargo.toml": manifest, f"{name}/src/lib.rs": ""} | files
    with tempfile.TemporaryDirectory() as folder:
        for path, text in files.items():
            Path(folder, path).parent.mkdir(parents=True, exist_ok=True)
            Path(folder, path).write_text(text)
        subprocess.run(["cargo", "generate-lockfile", "--quiet", "--offline"], cwd=f"{folder}/program", check=True)
        return subprocess.run([SCRIPT, "program"], cwd=f"{folder}/program", capture_output=True, text=True)


class Notices(unittest.TestCase):
    def printed(self, files):
        result = notices(files)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def test_each_text_of_linked_code_is_there_once(self):
        text = self.printed({"near/LICENSE": "Shared terms", "far/COPYING": " Shared\nterms\n",
                             "far/c/lib/NOTICE.txt": "Bundled terms", "tool/LICENSE": "Unlinked terms"})
        self.assertEqual([text.count(word) for word in ("Shared", "Bundled terms", "Unlinked")], [1, 1, 0])
        self.assertRegex(text, r"(?s)far 1.0.0: MIT\s+(Text \d+): COPYING.*near 1.0.0: MIT\s+\1: .*\1 =+\s+Shared")
        self.assertNotIn("without a licence text", text)
        self.assertIn("standard text of Unicode-3.0", text)
        self.assertRegex(text, r"hashbrown-\S+, in the standard library(\n .*)*: LICENSE-MIT")

    def test_neither_a_dead_link_nor_a_bundled_licence_counts_as_that_of_the_crate(self):
        text = self.printed({"near/LICENSE": "../LICENSE", "far/c/LICENSE": "Bundled terms",
                             "far/src/lib.rs": "// Copyright OWNER\n//! Does things.\n"})
        for name in ("near", "far"):
            self.assertRegex(text, name + r" 1.0.0: MIT\n.*a licence text.*\n.*AUTHOR(\n .*)*standard text of MIT")
        self.assertIn("// Copyright OWNER\n", text)
        self.assertNotIn("Does things", text)

    def test_a_licence_without_any_text_is_refused(self):
        result = notices({}, licence="LicenseRef-Own")
        self.assertEqual((result.returncode, result.stdout), (1, ""))
        self.assertIn("far 1.0.0 has no licence file", result.stderr)
