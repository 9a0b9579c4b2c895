#!/usr/bin/env -S python3 -B
"""Runs the scenes of the program `kept`, and collects the numbers that it prints.

    cargo build --release --example kept
    tuning/kept/scenes.py --binaries target/release

The scenes `kept-map` and `map` store the same values in kept entries and in a checkpointed state. They run in
interleaved rounds at half of their size, and each number is the median. The scenes `stuck`, `flow` and `restart` run
once at their full size. tuning/figures.md describes all of them.
"""

import argparse
import re
import sys
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from cluster import keep, parser_of  # noqa: E402
from harness import demand, output  # noqa: E402

SCENE_SECONDS_MAX = 600
WRITES = {"log_written": r"written to the log: \d+ MiB, (\S+)", "copied": r"copies: \d+ MiB, (\S+)"}
OVERWRITES = {"live_mib": r"the live (\d+) MiB", "per_s": r"writes a second: (\d+)", "disk": r"(\S+) times the live",
              "restart_s": r"first answer after (\S+) s", **WRITES}
# For each scene, the name of each number and the pattern that finds it.
PATTERNS = {
    "kept-map": OVERWRITES,
    "map": OVERWRITES,
    "stuck": {"second_tenth_mib": r"each tenth: \[\d+, (\d+)", "last_tenth_mib": r"each tenth: .* (\d+)\]"},
    "flow": {"per_s": r"items a second: (\d+)", **WRITES},
    "restart": {"restart_s": r"with [1-9]\d* entries: first answer after (\S+) s",
                "entry_bytes": r"resident: .*; (\S+) bytes an entry"},
}


def run_scene(options: argparse.Namespace, scene: str, scale: float) -> dict[str, float]:
    said = output([Path(options.binaries) / "examples/kept", "measure", scene, "--scale", scale], SCENE_SECONDS_MAX)
    print(said, end="", flush=True)
    numbers: dict[str, float] = {}
    for name, pattern in PATTERNS[scene].items():
        found = re.findall(pattern, said)
        demand(found, f"the scene {scene} has not printed {name}")
        numbers[name] = float(found[0])
    return numbers


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="of `kept-map` and `map`")
    parser.add_argument("--scale", type=float, default=1.0, help="shrinks all scenes")
    options = parser.parse_args()
    pair = "kept-map", "map"
    rounds = [{scene: run_scene(options, scene, options.scale / 2) for scene in pair} for _ in range(options.rounds)]
    numbers = {scene: {name: median(it[scene][name] for it in rounds) for name in OVERWRITES} for scene in pair}
    numbers |= {scene: run_scene(options, scene, options.scale) for scene in PATTERNS if scene not in pair}
    keep(options, numbers)


if __name__ == "__main__":
    main()
