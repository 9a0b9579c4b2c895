#!/usr/bin/env python3
"""How Margay compares with Dragonboat, on the same disk in the same minutes; and what starts etcd for same_api.py.

    cargo build --release -p margay -p loadgen
    tuning/peers/compare.py --binaries target/release

Each system gets three new nodes on loopback with its default settings, and durable writes of 256 bytes. Both
machines only count. Dragonboat is a library, so its proposers run inside its leaders (dragonboat.go): they have no
connections and no sessions.

The first run builds Dragonboat in target/peers. That needs Go and its module registry, and takes some minutes.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE.parent))
from cluster import keep, parser_of, run_to_end  # noqa: E402
from harness import Process, Wrong, demand, eventually, exchange, new_address  # noqa: E402

# The tests of the etcd door choose its version.
JUDGE = HERE.parents[1] / "tests" / "etcd" / "judge"
ETCD = re.search(r"go.etcd.io/etcd/server/v3 (\S+)", (JUDGE / "go.mod").read_text())[1]
DRAGONBOAT = "v4.0.0-20250723143628-076c7f6497dc"
BUILT = HERE.parents[1] / "target" / "peers"
# The files of each program's module. They cannot share one, because they need different versions of the same libraries.
MODULES = {
    "etcd": {name: (JUDGE / name).read_text() for name in ("go.mod", "go.sum")},
    "dragonboat": {"go.mod": f"module peer\n\ngo 1.27\n\nrequire github.com/lni/dragonboat/v4 {DRAGONBOAT}\n"},
}
DRAGONBOAT_GROUPS = 1, 48
PROPOSERS, IN_FLIGHT = 2048, 16
START_SECONDS_MAX = 60
# `key`, in Base64.
KEY = "a2V5"


def build(name):
    """Does nothing if the program was built from the same files."""
    files, place = MODULES[name] | {"main.go": (HERE / f"{name}.go").read_text()}, BUILT / f"{name}-module"
    built_from = place / "built-from.json"
    if (BUILT / name).exists() and built_from.exists() and json.loads(built_from.read_text()) == files:
        return
    if not shutil.which("go"):
        sys.exit("Go is not installed, and the peers are built with it; see https://go.dev/doc/install")
    place.mkdir(parents=True, exist_ok=True)
    for file, text in files.items():
        (place / file).write_text(text)
    command = ["go", "build", "-mod=mod", "-buildvcs=false", "-o", BUILT / name, "."]
    if subprocess.run(command, cwd=place, stdout=sys.stderr).returncode != 0:
        sys.exit(f"{name} cannot be built")
    built_from.write_text(json.dumps(files))


@contextmanager
def running(commands_in, **streams):
    """Processes with a temporary directory, from which `commands_in` makes their commands."""
    with tempfile.TemporaryDirectory(prefix="margay-peers-") as directory, ExitStack() as ends:
        said, streams = Path(directory) / "said", {"stdout": None, **streams}
        processes = [ends.enter_context(Process(command, said, **streams)) for command in commands_in(Path(directory))]
        try:
            yield processes
        except (SystemExit, Wrong):
            print(said.read_text(errors="replace")[-3000:], file=sys.stderr)
            raise


def addresses(count):
    return [new_address() for _ in range(count)]


def ask(address, path, question):
    """Waits until etcd answers."""
    def attempt():
        response, content = exchange(address, f"/v3/{path}", json.dumps(question), 5)
        demand(response.status == 200, f"{response.status} {content}")
        return content

    return json.loads(eventually(f"etcd answers at {address}", attempt, START_SECONDS_MAX, 0.2, (Wrong, OSError)))


def leader(served):
    """Its address, once all members have applied what was written: each answers a linearizable read."""
    for address in served:
        ask(address, "kv/range", {"key": KEY})
    for address in served:
        status = ask(address, "maintenance/status", {})
        if status.get("leader") == status["header"]["member_id"]:
            return address
    sys.exit("etcd has no leader")


@contextmanager
def etcd_members():
    """Three new ones; gives the addresses for clients."""
    six = addresses(6)
    served, linked = six[:3], six[3:]
    members = ",".join(f"n{at}=http://{address}" for at, address in enumerate(linked))

    def commands_in(directory):
        for at in range(3):
            client, peer = f"http://{served[at]}", f"http://{linked[at]}"
            yield [BUILT / "etcd", "--name", f"n{at}", "--data-dir", directory / str(at),
                   "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
                   "--initial-advertise-peer-urls", peer, "--initial-cluster", members, "--log-level", "error"]

    with running(commands_in):
        yield served


def line_of(node, pattern):
    """Dragonboat's own messages may come between those of the program."""
    for line in node.stdout:
        if re.fullmatch(pattern, line.strip()):
            return line
    sys.exit(f"a node of Dragonboat ended with {node.wait()}")


def dragonboat(groups, seconds):
    members = ",".join(addresses(3))

    def commands_in(directory):
        return [[BUILT / "dragonboat", "-node", node, "-addresses", members, "-data", directory / str(node),
                 "-groups", groups, "-proposers", PROPOSERS, "-duration", f"{seconds}s"] for node in (1, 2, 3)]

    with running(commands_in, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as nodes:
        for node in nodes:
            line_of(node, "ready")
        for node in nodes:
            print(file=node.stdin, flush=True)
        return {"per_s": sum(float(line_of(node, r"\d[\d.e+]*")) for node in nodes)}


def margay(options, shape):
    times = ["--warmup", f"{options.seconds}s", "--duration", f"{options.seconds}s"]
    command = [Path(options.binaries) / "loadgen", "run", "-o", "json", "--check", "--size", 256, *times]
    operation = next(iter(json.loads(run_to_end(command + shape.split()))["operations"].values()))
    return {"per_s": operation["per_s"], "p50_us": operation["latency_us"]["p50"]}


def one_round(options):
    """For each load, the numbers of the peer and those of Margay."""
    pairs = {}
    for groups in DRAGONBOAT_GROUPS:
        shape = f"--groups {groups} --clients {PROPOSERS // IN_FLIGHT} --in-flight {IN_FLIGHT}"
        pairs[f"groups_{groups}"] = dragonboat(groups, options.seconds), margay(options, shape)
    return pairs


def main():
    parser = parser_of(__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="the one with the median ratio counts")
    parser.add_argument("--seconds", type=int, default=3, help="of each run, roughly")
    options = parser.parse_args()
    build("dragonboat")
    rounds = [one_round(options) for _ in range(options.rounds)]
    rows = {}
    for name in rounds[0]:
        pairs, key = [it[name] for it in rounds], "per_s"
        each = [{"peer": theirs[key], "margay": ours[key], "times": ours[key] / theirs[key]} for theirs, ours in pairs]
        row = rows[name] = sorted(each, key=lambda it: it["times"])[len(each) // 2]
        print(f"{name}, {key}: Dragonboat {row['peer']:,.0f}, Margay {row['margay']:,.0f}, {row['times']:.2f} times")
    keep(options, rows)


if __name__ == "__main__":
    main()
