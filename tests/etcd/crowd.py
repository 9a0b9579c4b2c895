"""etcd's own client holds many leases and watchers on one connection, through restarts and a killed leader."""

import argparse
import subprocess
import time
from pathlib import Path

from harness import Process, Words, Wrong, new_address
from stores import JUDGE, Etcd, Margay

BUDGET_MIB = 256
# What the manual gives a door besides.
PROCESS_MIB = 128
AWAY_SECONDS = 2


def judge(options: argparse.Namespace, directory: Path) -> str:
    with Etcd(directory, 3) if options.etcd else Margay(directory, options.binary, 0) as store:
        if isinstance(store, Margay):
            store.open_doors([new_address()], "--create", "--memory-budget", f"{BUDGET_MIB}MiB")
        door, watchers, peak = store.doors[0], options.leases * 2 // 5, 0
        command: Words = [JUDGE, "crowd", f"-leases={options.leases}", f"-watchers={watchers}", door.address]
        client = Process(command, stdin=subprocess.PIPE, stderr=subprocess.STDOUT)

        def demand(word: str) -> None:
            assert client.stdout
            # gRPC logs each attempt to connect.
            line = next((it for it in client.stdout if it.startswith((word, "judge:"))), "the client has ended")
            if not line.startswith(word):
                raise Wrong(line)

        with client:
            demand("ready")
            for fault in "kill", "stop", "kill", "stop", "kill", "leader":
                victim, peak = store.leader() if fault == "leader" else door, max(peak, int(door.process.peak_mib()))
                # The fault comes amid the writes.
                print(file=client.stdin, flush=True)
                time.sleep(0.3)
                # etcd takes so long to stop that its only client loses leases at any size.
                (victim.stop if fault == "stop" and not options.etcd else victim.kill)()
                time.sleep(AWAY_SECONDS)
                victim.start()
                door.await_health()
                print(file=client.stdin, flush=True)
                demand("ok")
        if (peak := max(peak, int(door.process.peak_mib()))) > BUDGET_MIB + PROCESS_MIB and not options.etcd:
            raise Wrong(f"the door took {peak} MiB")
    return f"{options.leases} leases, {watchers} watchers, at most {peak} MiB"
