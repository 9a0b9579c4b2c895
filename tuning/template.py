#!/usr/bin/env python3
"""Instructions for a command: a server made by `margay generate project` against the stock one.

    cargo build --release -p margay -p loadgen
    tuning/template.py --binaries target/release

Without `--server` it generates a project on this checkout, and builds it into target/release, which takes minutes.
Each server then runs as a cluster of one node under callgrind, and takes puts into a `map`, in turns. All its threads
count, and the kernel does not. Fails if the median ratio is above the target. Batches vary with timing, so on a busy
host one round can be off by a tenth. To see the noise, give the stock server as `--server`.

It needs a Valgrind that knows io_uring well; 3.27 does.
"""

import argparse
import ctypes
import errno
import json
import os
import platform
import re
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
from cluster import keep, parser_of, run_to_end  # noqa: E402
from harness import Process, Wrong, bootstrap, format_node, new_address, node_words, verbs_of  # noqa: E402

ROOT = Path(__file__).resolve().parents[1]
NAME = "from-template"
TARGET = 1.03
KEYS = 1000
ENVIRONMENT = {
    # The log reuses small segments soon, so that the filling of new ones is not counted.
    "MARGAY_LOG_SEGMENT_BYTES": "4MiB",
    # Callgrind counts an instruction for each byte of a `rep movsb`, which would drown the rest.
    "GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=0x40000000:glibc.cpu.x86_rep_stosb_threshold=0x40000000",
}


def generate(margay: Path) -> Path:
    """The manifest of a new project, which takes Margay's crates and their versions from this checkout."""
    project = ROOT / "target" / NAME
    shutil.rmtree(project, ignore_errors=True)
    run_to_end([margay, "generate", "project", NAME, "--to", project, "--git", ROOT.as_uri()])
    crates = json.loads(run_to_end(["cargo", "metadata", "--no-deps", "--format-version", 1], cwd=ROOT))["packages"]
    paths = {crate["name"]: json.dumps(str(Path(crate["manifest_path"]).parent)) for crate in crates}
    manifest = project / "Cargo.toml"
    manifest.write_text(re.sub(r'(?m)^(\S+) = \{ git = "[^"]*"(, (rev|tag) = "[^"]*")?',
                               lambda found: f"{found[1]} = {{ path = {paths[found[1]]}", manifest.read_text()))
    shutil.copy(ROOT / "Cargo.lock", project)
    return manifest


def build(margay: Path) -> Path:
    command = ["cargo", "build", "--release", "--bin", NAME, "--manifest-path", str(generate(margay))]
    if subprocess.run([*command, "--target-dir", "target"], cwd=ROOT).returncode != 0:
        sys.exit("the project cannot be built")
    return ROOT / "target" / "release" / NAME


def without_kernel_auxv() -> None:
    """Makes `prctl(PR_GET_AUXV)` fail in this process, as it does before Linux 6.4.

    Its answer names the vDSO, which Valgrind has unmapped, so rustix would crash on it. rustix then reads
    /proc/self/auxv, which Valgrind corrects.
    """
    prctl_number = {"x86_64": 157, "aarch64": 167}[platform.machine()]
    get_auxv, set_no_new_privs, set_seccomp, by_filter = 0x41555856, 38, 22, 2
    load, if_equal, answer, fail, allow = 0x20, 0x15, 0x06, 0x50000, 0x7FFF0000
    # Classic BPF on `struct seccomp_data`, which has the call at 0 and its first argument at 16.
    steps = [(load, 0, 0, 0), (if_equal, 0, 3, prctl_number), (load, 0, 0, 16), (if_equal, 0, 1, get_auxv),
             (answer, 0, 0, fail | errno.EINVAL), (answer, 0, 0, allow)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    prctl, program = ctypes.CDLL(None).prctl, struct.pack("HP", len(steps), ctypes.addressof(code))
    if prctl(set_no_new_privs, 1, 0, 0, 0) or prctl(set_seccomp, by_filter, program, 0, 0):
        raise OSError("the kernel takes no seccomp filter")


class Counted:
    """One node under callgrind."""

    def __init__(self, server: Path, directory: Path) -> None:
        self.address, self.directory = new_address(), directory
        format_node(verbs_of(server), directory / "data")
        self.process = Process(
            ["valgrind", "--tool=callgrind", "--fair-sched=yes", f"--callgrind-out-file={directory}/counts",
             f"--vgdb-prefix={directory}/vgdb", server, *node_words(directory / "data", self.address)],
            directory / "log", env=os.environ | ENVIRONMENT, preexec_fn=without_kernel_auxv)

    def tell(self, command: str) -> None:
        run_to_end(["vgdb", f"--vgdb-prefix={self.directory}/vgdb", f"--pid={self.process.pid}", command])

    def instructions_per_put(self, options: argparse.Namespace) -> float:
        load = f"--machine map --keys {KEYS} --groups 1 --warmup 0s --duration {options.seconds}s -o json"
        self.tell("zero")
        report = json.loads(run_to_end([Path(options.binaries) / "loadgen", "run", "-e", self.address, *load.split()]))
        self.tell("dump")
        [dump] = self.directory.glob("counts.*")
        [instructions] = re.findall(r"(?m)^totals: (\d+)", dump.read_text())
        dump.unlink()
        # Each run first puts every key once.
        return int(instructions) / (int(report["operations"]["write"]["count"]) + KEYS)


@contextmanager
def running(server: Path, options: argparse.Namespace) -> Iterator[Counted]:
    with tempfile.TemporaryDirectory(prefix="margay-template-") as directory:
        node = Counted(server, Path(directory))
        try:
            bootstrap(verbs_of(server, node.address, 45), "counted", node.address)
            # The first run also creates the keyspace, and grows the buffers.
            node.instructions_per_put(options)
            yield node
        except Wrong:
            print((node.directory / "log").read_text(errors="replace")[-2000:], file=sys.stderr)
            raise
        finally:
            node.process.end()


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--server", type=Path, help="a server that is built already; it must have `map`")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=10, help="of each run")
    options = parser.parse_args()
    if not shutil.which("valgrind"):
        sys.exit("valgrind is not installed")
    margay = Path(options.binaries).resolve() / "margay"
    server = options.server.resolve() if options.server else build(margay)
    rounds = []
    with running(margay, options) as stock, running(server, options) as own:
        for _ in range(options.rounds):
            rounds.append((stock.instructions_per_put(options), own.instructions_per_put(options)))
            print("instructions for a put: stock {:,.0f}, template {:,.0f}".format(*rounds[-1]), flush=True)
    times = median(second / first for first, second in rounds)
    print(f"median ratio {times:.3f}")
    keep(options, {"rounds": rounds, "times": times})
    if times > TARGET:
        sys.exit(f"that is above the target of {TARGET}")


if __name__ == "__main__":
    main()
