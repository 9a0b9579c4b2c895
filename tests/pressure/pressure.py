#!/usr/bin/env -S python3 -B
"""Real processes under caps, at their real sizes. See README.md beside this file."""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from crowding import crowding
from disks import disks
from distant import distant
from filling import expiring, filling, small_keys
from growing import growing
from harness import Wrong
from holes import checkpoints, holes, shared_pages
from loading import restores, starts
from rig import Rig

ALL = (holes, shared_pages, checkpoints, expiring, filling, small_keys, growing, crowding, disks, distant, starts,
       restores)
SCENES = {it.__name__: it for it in ALL}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scene", choices=SCENES)
    parser.add_argument("--margay", type=Path, required=True, metavar="PATH", help="the binary to test")
    parser.add_argument("--cap", choices=["ulimit", "group"], default="ulimit", help="how memory is capped")
    asked = parser.parse_args()
    rig = Rig(asked.margay.resolve(), Path(tempfile.mkdtemp(prefix="margay-pressure-")), asked.cap)
    print(f"the logs are in {rig.folder}, and stay if anything is wrong", flush=True)
    try:
        SCENES[asked.scene](rig)
        rig.demand_alive()
    except Wrong as wrong:
        sys.exit(f"wrong: {wrong}")
    finally:
        rig.end()
    shutil.rmtree(rig.folder)
    print("right")


if __name__ == "__main__":
    main()
