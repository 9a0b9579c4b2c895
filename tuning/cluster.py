"""Three servers on loopback and a load, for the experiments of this folder: each starts them in a temporary directory,
measures, and ends them.
"""

import argparse
import functools
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

# Also for the experiments, which import this file first.
sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))
from harness import Process, attempts, bootstrap, eventually, format_node, new_address, node_words, verbs_of

# Time that any one command may take before an experiment gives up.
STEP_SECONDS_MAX = 180
# What `loadgen run` ends with when the generator itself was late.
INVALID_RUN = 11


class ControlGroup:
    """Processes that share a limit of one resource, under either version of the kernel's interface."""

    def __init__(self, resource, suffix=""):
        root, name = Path("/sys/fs/cgroup"), f"margay-{resource}-{os.getpid()}{suffix}"
        self.is_unified = (root / "cgroup.controllers").exists()
        if self.is_unified:
            (root / "cgroup.subtree_control").write_text(f"+{resource}")
        self.path = root / name if self.is_unified else root / resource / name
        self.path.mkdir()

    def join(self):
        """Called in a child, before it becomes a server."""
        (self.path / "cgroup.procs").write_text(str(os.getpid()))

    def remove(self):
        """Once everything in it has ended."""
        for _ in range(100):
            try:
                self.path.rmdir()
                return
            except OSError:
                time.sleep(0.05)


class Group(ControlGroup):
    """One with a quota of processor time."""

    def __init__(self, quota, period_ms):
        super().__init__("cpu")
        self.set_quota(quota, period_ms)

    def set_quota(self, quota, period_ms):
        """Another quota for what runs there."""
        period_us = int(period_ms * 1000)
        quota_us = int(period_us * quota)
        if self.is_unified:
            (self.path / "cpu.max").write_text(f"{quota_us} {period_us}")
        else:
            (self.path / "cpu.cfs_period_us").write_text(str(period_us))
            (self.path / "cpu.cfs_quota_us").write_text(str(quota_us))


class MemoryLimit(ControlGroup):
    """One with so much memory."""

    def __init__(self, limit_bytes):
        super().__init__("memory")
        limit = "memory.max" if self.is_unified else "memory.limit_in_bytes"
        (self.path / limit).write_text(str(limit_bytes))


class Node:
    """One server process."""

    def __init__(self, margay, directory, name, group, settings=()):
        self.margay, self.name, self.group = margay, name, group
        self.data = directory / name
        self.log = directory / f"{name}.log"
        self.settings = list(settings)
        self.address = new_address()
        self.process = self.profile = None
        format_node(verbs_of(margay), self.data)

    def start(self):
        command = [self.margay, *node_words(self.data, self.address, self.settings, self.profile)]
        self.process = Process(command, self.log, preexec_fn=self.group.join if self.group else None)

    def disk_bytes(self):
        """What its files take on the disk. `du` passes over segments that are deleted meanwhile."""
        return int(subprocess.run(["du", "-s", "-B1", self.data], capture_output=True, text=True).stdout.split()[0])

    def wipe(self):
        """Makes a blank node of one that does not run."""
        shutil.rmtree(self.data)
        format_node(verbs_of(self.margay), self.data)

    def stop(self):
        if self.process is None:
            return
        self.process.send_signal(signal.SIGCONT)
        self.process.end()
        self.process = None


@functools.cache
def tell_once(text):
    print(text, file=sys.stderr)


def is_done(code, what):
    """A run whose generator was late has its report all the same; whoever reads it is told."""
    if code == INVALID_RUN:
        tell_once(f"{what}: the generator itself was late: the latencies show it too")
    return code in (0, INVALID_RUN)


def output_of(process, what, timeout=STEP_SECONDS_MAX):
    answer = process.answer(timeout)
    return answer.out if is_done(answer.code, what) else answer.must()


def run_to_end(command, timeout=STEP_SECONDS_MAX, **options):
    return output_of(Process(command, **options), command[0], timeout)


class Cluster:
    """Three nodes in one control group, with a keyspace to drive."""

    def __init__(self, options, directory, quota=None):
        self.margay = str(Path(options.binaries) / "margay")
        self.loadgen = str(Path(options.binaries) / "loadgen")
        self.directory = directory
        self.options = options
        self.group = Group(1.0, options.period_ms) if quota else None
        self.nodes = [self.node(directory, name) for name in ("n1", "n2", "n3")]
        self.endpoints = ",".join(node.address for node in self.nodes)
        try:
            self.form()
            if quota:
                self.group.set_quota(quota, options.period_ms)
        except BaseException:
            self.end()
            raise

    def form(self):
        for node in self.nodes:
            node.start()
        verb = verbs_of(self.margay, self.endpoints, 20)
        eventually("a cluster", lambda: bootstrap(verb, "tuning", self.endpoints), 30, pause=0.2)
        self.run_load(["--clients", "2", "--in-flight", "1", "--duration", "1s", "--warmup", "0s"])

    def node(self, directory, name):
        return Node(self.margay, directory, name, self.group, self.options.set or ())

    def load_command(self, arguments):
        shape = ["--size", str(self.options.size), "--groups", str(self.options.groups), "-o", "json"]
        return [self.loadgen, "run", "-e", self.endpoints, *shape, *arguments]

    def run_load(self, arguments):
        return json.loads(run_to_end(self.load_command(arguments)))

    def start_load(self, arguments):
        return Process(self.load_command(arguments))

    def ask(self, *arguments):
        """The exit code of an operator's command, and what it printed."""
        answer = verbs_of(self.margay, self.endpoints)(*arguments, "-o", "json")
        return answer.code, answer.out + answer.err

    def replace(self, blank, seconds_max):
        """Puts a blank node in the place of the lost one at its address; the seconds until it is whole."""
        time.sleep(1)  # until it listens
        begun = time.monotonic()
        for _ in attempts(lambda: f"{blank.name} is not whole after {seconds_max} s", 0.5, seconds_max):
            code, said = self.ask("node", "replace", blank.address, blank.address, "--timeout", "60s")
            seconds = time.monotonic() - begun
            if code == 0:
                return seconds
            print(f"    after {seconds:.0f} s: {' '.join(said.split())[-300:]}", flush=True)

    def overview(self):
        """What the nodes say of themselves, as `status` prints it; nothing when nobody answers."""
        answer = verbs_of(self.margay, self.endpoints, 5)("status", "-o", "json")
        return answer.json() if answer.is_done else None

    def end(self):
        for node in self.nodes:
            node.stop()
        if self.group:
            self.group.remove()


def ended(process, what):
    return json.loads(output_of(process, what))


def p99_us_by_second(report):
    """Infinite for a second in which nothing was answered."""
    return [second.get("p99_us", math.inf) for second in report["per_second"]]


def started_at(directory, kind="write"):
    """Seconds since the epoch at which a run began to measure, as its log of histograms says."""
    for line in (directory / f"{kind}.hlog").read_text().splitlines():
        if line.startswith("#[StartTime:"):
            return float(line.split(":")[1].split()[0])
    sys.exit(f"{directory} does not say when it was started")


def by_quarters(samples):
    """The greatest sample of each quarter."""
    quarter = len(samples) // 4
    return [max(samples[at * quarter:(at + 1) * quarter]) for at in range(4)]


def mib(number):
    return number / (1 << 20)


def parser_of(about):
    """The options that every experiment has; `about` is what it says of itself."""
    parser = argparse.ArgumentParser(description=about, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binaries", required=True, help="folder with margay and loadgen")
    parser.add_argument("--json", type=Path, help="file for all numbers")
    return parser


def keep(options, numbers):
    """Writes what was measured where it is wanted."""
    if options.json:
        options.json.write_text(json.dumps(numbers, indent=1) + "\n")
