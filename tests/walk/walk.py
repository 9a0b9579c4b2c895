#!/usr/bin/env -S python3 -B
"""A seeded operator types random verbs at real nodes under faults, while clients write and check. See README.md."""

import argparse
import random
import resource
import shlex
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from copies import blind_twin, moved_away, older_disk, twins
from deaths import lose_majority, lose_one
from harness import Wrong
from hosts import Hosts
from journal import Journal
from ledger import Excuses
from mending import heal_and_check
from outages import hog, outages, reboot, renumber, storm, upgrade
from rivals import holders
from stage import Stage

Scene = Callable[[Stage], None]

# Each scene, with how often it is drawn.
SCENES: dict[Scene, int] = {
    outages: 4,
    storm: 3,
    hog: 2,
    reboot: 2,
    holders: 2,
    renumber: 1,
    lose_one: 2,
    lose_majority: 2,
    older_disk: 2,
    twins: 1,
    blind_twin: 1,
    moved_away: 1,
}
TWIN_SCENES = (twins, blind_twin, moved_away)
ROUND_SECONDS_MAX = 400


class Interrupted(BaseException):
    """A signal has ended the walk."""


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--margay", type=Path, required=True, metavar="PATH", help="the binary to test")
    add("--seed", type=int, default=1, help="fixes the draws, but not the timing")
    add("--rounds", type=int, default=5)
    add("--release", type=Path, metavar="PATH", help="begin with this older binary; the first round upgrades it")
    add("--scenes", nargs="+", choices=[it.__name__ for it in SCENES], help="draw only these")
    lacks = ["flips", "pauses", "starvation", "twins", "one-moment"]
    add("--without", nargs="+", choices=lacks, default=[], help="leave these out")
    add("--mutant", metavar="NAME", help="break this rule; the binary needs the feature `mutants`")
    add("--keep", action="store_true", help="keep the logs of a walk that passes, too")
    return parser.parse_args()


def draw_scenes(asked: argparse.Namespace) -> list[Scene]:
    scenes = [it for it in SCENES if not asked.scenes or it.__name__ in asked.scenes]
    scenes = [it for it in scenes if it not in TWIN_SCENES or "twins" not in asked.without]
    drawn = random.Random(f"scenes {asked.seed}").choices(scenes, [SCENES[it] for it in scenes], k=asked.rounds)
    return [upgrade, *drawn[1:]] if asked.release else drawn


def walk(hosts: Hosts, asked: argparse.Namespace) -> None:
    signal.alarm(ROUND_SECONDS_MAX)
    stage = Stage(hosts, asked.seed, asked.release and asked.release.resolve(), asked.without)
    print(f"{len(hosts.members)} nodes, {'with' if stage.has_tls else 'without'} TLS", flush=True)
    for number, scene in enumerate(draw_scenes(asked), 1):
        signal.alarm(ROUND_SECONDS_MAX)
        began = time.monotonic()
        hosts.journal.say(f"==== round {number}: {scene.__name__}, with {' '.join(it.name for it in hosts.members)}")
        # How often a round draws depends on its timing. That must not change the next one.
        stage.draw = random.Random(f"round {asked.seed} {number}")
        stage.ledger.excuses, stage.has_older_disk = Excuses(), False
        stage.clients.work()
        scene(stage)
        heal_and_check(stage)
        print(f"round {number}: {scene.__name__}, {time.monotonic() - began:.0f} s", flush=True)


def describe(hosts: Hosts) -> None:
    """Adds to the journal what the cluster says of itself."""
    for words in "health", "status", "change list", "node list", "group list", "recover plan":
        try:
            answer = hosts.verb(*words.split(), timeout=3, is_quiet=True)
            hosts.journal.say(f"$ {words}\n{answer.out}{answer.err}")
        except Wrong as wrong:
            hosts.journal.say(str(wrong))


def on_signal(number: int, _: object) -> None:
    if number == signal.SIGALRM:
        raise Wrong(f"a round takes more than {ROUND_SECONDS_MAX} s")
    raise Interrupted


def main() -> int:
    asked = parse()
    for number in signal.SIGALRM, signal.SIGTERM, signal.SIGINT:
        signal.signal(number, on_signal)
    # Each connection takes two descriptors here, and each of its pieces waits for the interpreter's lock.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    sys.setswitchinterval(0.001)
    folder = Path(tempfile.mkdtemp(prefix=f"margay-walk-{asked.seed}-"))
    journal = Journal(folder / "journal.log")
    hosts = Hosts(asked.margay.resolve(), folder, journal, asked.seed)
    if asked.mutant:
        hosts.children.environment["MARGAY_MUTANT"] = asked.mutant
    code, verdict = 0, "right"
    try:
        walk(hosts, asked)
    except Wrong as wrong:
        code, verdict = 1, f"WRONG: {wrong}"
        journal.say(verdict)
        describe(hosts)
    except Interrupted:
        code, verdict = 2, "interrupted"
    except Exception:
        code, verdict = 2, f"the walk itself has failed: {traceback.format_exc()}"
    finally:
        signal.alarm(0)
        journal.say("the end")
        hosts.children.end()
    print(f"seed {asked.seed}, {time.monotonic() - journal.began:.0f} s: {verdict}")
    print(", ".join(f"{count} {what}" for what, count in sorted(journal.counts.items())))
    if code:
        print(f"To repeat it: {shlex.join(sys.argv)}")
    if code or asked.keep:
        print(f"The logs are in {folder}")
    else:
        shutil.rmtree(folder)
    return code


if __name__ == "__main__":
    sys.exit(main())
