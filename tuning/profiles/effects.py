#!/usr/bin/env python3
"""What the settings of a profile change on this machine.

    cargo build --release -p margay -p loadgen
    tuning/profiles/effects.py --binaries target/release nvme vm

The `loadgen` line of each profile runs on three new nodes on loopback, in turns with and without the profile. Printed:
the ratios with their 95 % intervals. An interval that includes 1 shows no effect.
"""

import json
import shlex
import sys
import tempfile
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(HERE.parent))
from cluster import keep, parser_of, run_to_end  # noqa: E402

PROFILES = ["vm", "nvme", "nvme-consumer", "low-latency", "dense"]
ROUND_SECONDS_MAX = 300


def load_of(profile, seconds):
    """The options of the profile's line, for nodes that the generator starts."""
    words = tomllib.loads((HERE / f"{profile}.toml").read_text())["proof"]["run"].split()[2:]
    load = {"--warmup": "2s"} | dict(zip(words[::2], words[1::2])) | {"--duration": f"{seconds}s"}
    del load["-e"]
    return [word for option in load.items() for word in option]


def server(options, directory, profile):
    """A program that runs nodes with this profile, and leaves a file that says so."""
    margay, path = shlex.quote(str(Path(options.binaries).resolve() / "margay")), directory / profile
    path.write_text(f"""#!/bin/sh
case " $* " in
*" run "*) : > "$0.used"; exec {margay} "$@" --profile {profile} ;;
*) exec {margay} "$@" ;;
esac
""")
    path.chmod(0o755)
    return str(path)


def compared(options, profile):
    with tempfile.TemporaryDirectory(prefix="margay-effects-") as name:
        pair = ",".join(server(options, Path(name), it) for it in ("base", profile))
        command = [Path(options.binaries) / "loadgen", "run", "--pair", pair, "--rounds", options.rounds, "-o", "json",
                   "--out", Path(name) / "runs", *load_of(profile, options.seconds)]
        said = run_to_end(command, timeout=options.rounds * (ROUND_SECONDS_MAX + 2 * options.seconds))
        if not (Path(name) / f"{profile}.used").exists():
            sys.exit(f"no node ran with the profile {profile}")
        return {row["name"]: row for row in json.loads(said)["metrics"]}


def main():
    parser = parser_of(__doc__)
    parser.add_argument("profiles", nargs="*", metavar="PROFILE", help=f"of {', '.join(PROFILES)}; default: all")
    parser.add_argument("--rounds", type=int, default=4, help="runs with the profile, and as many without")
    parser.add_argument("--seconds", type=int, default=5, help="of each run")
    options = parser.parse_args()
    unknown = set(options.profiles) - set(PROFILES)
    if unknown:
        parser.error(f"no such profile: {', '.join(sorted(unknown))}; there are {', '.join(PROFILES)}")
    rows = {}
    for profile in options.profiles or PROFILES:
        rows[profile] = compared(options, profile)
        ratios = ("{name} {ratio:.2f} ({low:.2f} to {high:.2f})".format(**row) for row in rows[profile].values())
        print(f"{profile}: {', '.join(ratios)}", flush=True)
    keep(options, rows)


if __name__ == "__main__":
    main()
