#!/usr/bin/env python3
"""A cluster under steady load and ordinary events, for minutes or for days. See README.md beside this file."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.extend(str(Path(__file__).resolve().parents[1] / it) for it in (".", "walk"))

from course import Course  # noqa: E402
from harness import Wrong  # noqa: E402
from journal import Journal  # noqa: E402
from plant import Plant  # noqa: E402


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--margay", type=Path, required=True, metavar="PATH", help="the binary to test")
    parser.add_argument("--minutes", type=float, default=45, help="how long, once the nodes are filled (45)")
    parser.add_argument("--seed", type=int, default=1, help="chooses sizes and keys (1)")
    parser.add_argument("--state-mib", type=int, default=512, help="what each node holds (512)")
    parser.add_argument("--cap-mib", type=int, default=2048, help="the memory of each node (2048)")
    parser.add_argument("--out", type=Path, metavar="FOLDER", help="for data, logs and the plot (a temporary one)")
    asked = parser.parse_args()
    unpacked = Path(__file__).resolve().parents[2] / "target/programs/usr/bin"
    asked.prometheus = shutil.which("prometheus") or shutil.which("prometheus", path=unpacked)
    if not asked.prometheus:
        parser.error("there is no `prometheus` in PATH; on Debian, .ci/programs gets one")
    if not shutil.which(asked.margay.resolve()):
        parser.error(f"{asked.margay} is no program")
    if asked.minutes <= 0 or asked.state_mib < 16:
        parser.error("--minutes must be above 0, and --state-mib at least 16")
    if asked.out and any(asked.out.glob("*")):
        parser.error(f"{asked.out} is not empty")
    return asked


def interrupt(number: int, _: object) -> None:
    # `timeout` sends its signal twice, and the second must not cut the last plot short.
    signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main() -> None:
    asked = parse()
    folder = Path(asked.out or tempfile.mkdtemp(prefix="margay-soak-")).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    print(f"seed {asked.seed}; soak.svg, soak.csv and the logs are in {folder}", flush=True)
    journal = Journal(folder / "soak.log")
    plant = Plant(asked.margay.resolve(), folder, journal, asked.cap_mib)
    signal.signal(signal.SIGTERM, interrupt)
    try:
        Course(plant, asked.minutes).run(asked.state_mib, asked.seed, asked.prometheus)
    except Wrong as wrong:
        journal.say(f"wrong: {wrong}")
        sys.exit(f"wrong: {wrong}")
    except KeyboardInterrupt:
        print("interrupted, so there is no verdict", file=sys.stderr)
        sys.exit(130)
    finally:
        journal.say("all processes are killed now, so later faults mean nothing")
        plant.children.end()
        counts = ", ".join(f"{count} {what}" for what, count in sorted(journal.counts.items()))
        plant.tell(f"{counts}; {sum(os.times()[:4]) / (time.monotonic() - journal.began):.2f} cores on average")
    for node in plant.members:
        shutil.rmtree(node.data)
    print("right")


if __name__ == "__main__":
    main()
