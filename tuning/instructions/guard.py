#!/usr/bin/env python3
"""Fails if a bench needs more instructions or allocations than `counts.json` allows. Other load on the machine does not
change them.

    cargo build --release -p instructions
    tuning/instructions/guard.py [--write]

Counts are for one entry or command. They depend on the compiler, so another one than that of `counts.json` gets a wider
margin. On another architecture they are only printed.
"""
import argparse
import json
import os
import platform
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
MARGIN = 0.03
OTHER_COMPILER_MARGIN = 0.15
# Allocations belong to batches, not to commands: one more for every twentieth command is too much.
ALLOCATIONS_MARGIN = 0.05


def skip(need: str, why: str) -> None:
    """Says that nothing is judged on this host. `.ci/skipped` reads the file."""
    print(f"SKIPPED the instruction counts: {why}")
    if path := os.environ.get("MARGAY_SKIPPED"):
        with open(path, "a") as file:
            file.write(f"{need}\tthe instruction counts\t{why}\n")


def count(program, bench):
    command = ["valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null",
               "--toggle-collect=instructions::counted*", program, bench]
    done = subprocess.run(command, capture_output=True, text=True, timeout=600)
    found = re.search(r"Collected : ([1-9]\d*)", done.stderr)
    if done.returncode != 0 or not found:
        sys.exit(f"callgrind counted nothing for {bench}:\n{done.stderr}")
    operations, allocations = map(int, done.stdout.split())
    return round(int(found[1]) / operations, 1), round(allocations / operations, 3)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=HERE / "../../target/release/instructions")
    parser.add_argument("--write", action="store_true", help="accept the present counts")
    options = parser.parse_args()
    if not shutil.which("valgrind"):
        skip("valgrind", "valgrind is not installed")
        return
    known = json.loads((HERE / "counts.json").read_text())
    with ThreadPoolExecutor() as pool:
        counts, allocations = zip(*pool.map(lambda bench: count(options.program, bench), known["counts"]))
    here = {"architecture": platform.machine(),
            "compiler": subprocess.check_output(["rustc", "--version"], text=True).split()[1],
            "counts": dict(zip(known["counts"], counts)),
            "allocations": dict(zip(known["counts"], allocations))}
    margin = MARGIN if here["compiler"] == known["compiler"] else OTHER_COMPILER_MARGIN
    changes = {bench: now / known["counts"][bench] - 1 for bench, now in here["counts"].items()}
    for bench, change in changes.items():
        print(f"{bench:16} {here['counts'][bench]:10,.1f} instructions {change:+7.1%} "
              f"{here['allocations'][bench]:7.3f} allocations")
    allocating = [bench for bench, now in here["allocations"].items()
                  if now > known["allocations"][bench] + ALLOCATIONS_MARGIN]
    grown = [bench for bench, change in changes.items() if change > margin]
    if options.write:
        (HERE / "counts.json").write_text(json.dumps(here, indent=2) + "\n")
    elif allocating:
        sys.exit(f"{', '.join(allocating)}: more allocations than counts.json says. If that is intended, use --write.")
    elif here["architecture"] != known["architecture"]:
        skip("architecture", f"the known counts are for {known['architecture']}")
    elif grown:
        sys.exit(f"{', '.join(grown)}: more than {margin:.0%} above counts.json. If that is intended, use --write.")


if __name__ == "__main__":
    main()
