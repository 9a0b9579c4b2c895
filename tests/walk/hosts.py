"""The nodes as processes, and the command line that operators type at them."""

import itertools
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import (
    HOST, PATIENCE, Answer, Children, Process, Words, Wrong, attempts, claim_port, format_node, node_words,
)
from journal import Journal
from relays import Network, Relay, inode_of

Json = dict[str, Any]

# The exit codes of a verb that has no bug. See "Errors and exit codes" in the manual.
VERB_EXITS = (0, 2, 3, 4, 5, 6, 10)
NODE_IS_GONE = 20
# The kernel refuses each node more memory than this.
CAP_BYTES = 448 << 20
# The values of `io.driver` and `io.direct` that each node takes in turn. With `auto` in the place of `uring`, the walk
# also runs where io_uring is refused.
IO_TURNS = [("auto", "auto"), ("epoll", "auto"), ("auto", "off"), ("epoll", "off")]
TUNING_TURNS: list[list[str]] = [
    [],
    ["disk.iops=1000", "disk.bandwidth=100MiB"],
    ["log.write_interval_us=2000"],
    ["shards.poll_us=50"],
    ["disk.iops=3000", "log.write_interval_us=500"],
]


@dataclass(eq=False)
class Node:
    name: str
    data: Path
    binary: Path
    shards: int
    zone: str | None
    # Others dial the relay at `port`; the process listens at `own_port`.
    port: int
    own_port: int
    process: Process | None = None
    relay: Relay | None = None
    is_paused: bool = False
    older_disk: Path | None = None
    starts: int = 0

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"

    @property
    def log(self) -> Path:
        return self.data.with_suffix(".log")

    def runs(self) -> bool:
        process = self.process
        return process is not None and process.poll() is None

    def send(self, number: signal.Signals) -> None:
        if process := self.process:
            process.send_signal(number)


class Hosts:
    def __init__(self, margay: Path, folder: Path, journal: Journal, seed: int) -> None:
        self.margay, self.folder, self.journal = margay, folder, journal
        self.children = Children()
        self.network = Network(journal, seed, self._process_ids)
        # The nodes that belong to the cluster, as far as the walk knows; and all that were ever made.
        self.members: list[Node] = []
        self.everybody: list[Node] = []
        self._seed = seed
        self._numbers = itertools.count(1)
        self._certificates: Path | None = None

    def _process_ids(self) -> list[int]:
        return [process.pid for node in list(self.everybody) if (process := node.process)]

    def use_tls(self) -> None:
        folder = self.folder / "certs"
        self.demand("certs", "init", folder, "--cluster", "walk")
        self.demand("certs", "node", folder, "node", "--hosts", HOST)
        self.demand("certs", "client", folder, "root")
        for variable, name in ("CA", "ca.crt"), ("CERT", "root.crt"), ("KEY", "root.key"):
            self.children.environment[f"MARGAY_TLS_{variable}"] = str(folder / name)
        self._certificates = folder

    def security_settings(self) -> list[str]:
        if not (folder := self._certificates):
            return []
        settings = ["security.mode=required", "security.admin=root", f"security.ca={folder}/ca.crt"]
        return [*settings, f"security.cert={folder}/node.crt", f"security.key={folder}/node.key"]

    # Nodes

    def _new(self, binary: Path, shards: int, zone: str | None, port: int | None = None) -> Node:
        name = f"n{next(self._numbers)}"
        node = Node(name, self.folder / name, binary, shards, zone, port or claim_port(), claim_port())
        self.everybody.append(node)
        return node

    def blank(self, binary: Path, shards: int, zone: str | None, port: int | None = None) -> Node:
        """A node that is formatted and runs."""
        node = self._new(binary, shards, zone, port)
        format_node(lambda *words: self.run(binary, words), node.data)
        self.start(node)
        return node

    def copy(self, node: Node) -> Node:
        """A node at another address with a copy of the directory of a stopped one. It does not run yet."""
        twin = self._new(node.binary, node.shards, node.zone)
        shutil.copytree(node.data, twin.data)
        self.journal.say(f"{twin.name} is a copy of {node.name}")
        return twin

    def io_settings(self, node: Node) -> list[str]:
        """Neighbours begin with different drivers, and each start changes it. A release may lack these settings."""
        driver, direct = IO_TURNS[(self._seed + self.everybody.index(node) + node.starts) % len(IO_TURNS)]
        tuning = TUNING_TURNS[(self._seed + 2 * self.everybody.index(node) + node.starts) % len(TUNING_TURNS)]
        return [f"io.driver={driver}", f"io.direct={direct}", *tuning] if node.binary == self.margay else []

    def launch(self, node: Node, cut_from: Node | None = None) -> None:
        """Starts the process, and does not wait for it."""
        node.starts += 1
        io = self.io_settings(node)
        settings = ["log.segment_bytes=4MiB", *io, *self.security_settings()]
        words = node_words(node.data, f"{HOST}:{node.own_port}", settings, "laptop", node.shards)
        node.process = self.children.start(node.binary, words, node.log, CAP_BYTES)
        if cut_from:
            # It must not get a word through before the cut is there.
            node.send(signal.SIGSTOP)
            self.cut(node, cut_from)
            node.send(signal.SIGCONT)
        self.journal.say(f"start {node.name} at {node.address}: process {node.process.pid}, {node.shards} shards, {io}")

    def start(self, node: Node, cut_from: Node | None = None) -> None:
        """Starts the process, and opens its address once it listens."""
        self.launch(node, cut_from)
        for _ in attempts(lambda: f"{node.name} does not listen", pause=0.05):
            if not node.runs() or inode_of(node.own_port, 0):
                break
        if node.process:
            node.relay = Relay(self.network, node.port, node.own_port, node.process.pid)

    def stop(self, node: Node, how: signal.Signals = signal.SIGKILL) -> None:
        self.journal.say(f"stop {node.name} with {how.name}")
        if process := node.process:
            node.send(how)
            node.send(signal.SIGCONT)
            try:
                code = process.wait(PATIENCE)
            except subprocess.TimeoutExpired:
                raise Wrong(f"{node.name} does not end after {how.name}") from None
            if code not in (0, NODE_IS_GONE, -how):
                raise Wrong(f"{node.name} has ended with {code}")
        if node.relay:
            node.relay.close()
        node.process, node.relay, node.is_paused = None, None, False

    def await_end(self, node: Node, why: str) -> int:
        """The exit code of a node that must end by itself."""
        for _ in attempts(lambda: f"{node.name} runs on, although {why}", pause=0.1):
            if not node.runs():
                break
        code = node.process.returncode if node.process else 0
        self.stop(node)
        return code

    def pause(self, node: Node, is_paused: bool) -> None:
        self.journal.say(f"{'pause' if is_paused else 'continue'} {node.name}")
        node.is_paused = is_paused
        node.send(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def cut(self, one: Node, other: Node) -> None:
        if one.process and other.process and one is not other:
            self.journal.say(f"cut {one.name} from {other.name}")
            self.network.cut(one.process.pid, other.process.pid)

    def mend(self) -> None:
        if self.network.cuts:
            self.journal.say("mend all cuts")
        self.network.mend()

    # The command line

    def endpoints(self) -> str:
        members = list(self.members)
        awake = [it for it in members if it.runs() and not it.is_paused]
        return ",".join(it.address for it in awake or members)

    def run(self, binary: Path, words: Words, seconds: float = PATIENCE) -> Answer:
        answer = self.children.start(binary, words).answer(seconds)
        if answer.code not in VERB_EXITS or "For more information, try" in answer.err:
            raise Wrong(f"`{answer.line}` ends with {answer}")
        return answer

    def verb(self, *words: object, timeout: int = 5, is_quiet: bool = False) -> Answer:
        """Types a verb. A refusal is a right answer."""
        typed, began = [str(it) for it in words], time.monotonic()
        if not is_quiet:
            self.journal.say(f"$ {' '.join(typed)}")
        where = ["--endpoints", self.endpoints()] if self.members else []
        # A verb of several steps has its timeout for each.
        answer = self.run(self.margay, [*where, "--timeout", f"{timeout}s", *typed], 8 * timeout + PATIENCE)
        if not is_quiet:
            self.journal.count("verbs done" if answer.is_done else "verbs refused")
            self.journal.say(f"  {' '.join(typed[:2])}, after {time.monotonic() - began:.1f} s: {answer}")
        return answer

    def demand(self, *words: object, is_quiet: bool = False, exits: tuple[int, ...] = (0,)) -> Answer:
        """Repeats a verb until it succeeds."""
        answer = Answer(0, "", "")
        for _ in attempts(lambda: f"`{' '.join(map(str, words))}` does not succeed: {answer}", pause=0.5):
            answer = self.verb(*words, timeout=20, is_quiet=is_quiet)
            if answer.code in exits:
                break
        return answer

    def ask(self, *words: object) -> Json:
        return self.demand(*words, "-o", "json", is_quiet=True, exits=(0, 10)).json()

    def rows(self) -> dict[str, Json]:
        """The nodes that the cluster has, by their addresses."""
        return {it["address"]: it for it in self.ask("node", "list")["nodes"] if it["life"] != "gone"}

    def delete_keyspace(self, name: str) -> None:
        for _ in attempts(lambda: f"keyspace {name} cannot be deleted"):
            if all(it["name"] != name for it in self.ask("keyspace", "list")["keyspaces"]):
                break
            if self.verb("keyspace", "delete", name, "--yes", timeout=20).is_done:
                break
