#!/usr/bin/env -S python3 -B
"""Loads the image into containerd and Podman, and runs it with the defaults of Podman. See README.md."""

import argparse
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import Process, demand
from nspawn import ADDRESSES, make_hosts, retry, run


def try_containerd(archive: Path, name: str, work: Path) -> None:
    """Docker keeps its images there, and looks them up by their full names."""
    (work / "containerd.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n')
    address = "--address=/run/journey.sock"
    words = ["containerd", address, f"--config={work}/containerd.toml", f"--root={work}/containerd"]
    with Process(words, work / "containerd.log") as daemon:
        try:
            retry(lambda: run("ctr", address, "images", "import", "--no-unpack", archive))
            names = run("ctr", address, "images", "list", "--quiet")
        finally:
            daemon.terminate()
            daemon.wait()
    demand(name in names.split(), names)
    print("containerd: the image has its full name")


def try_podman(archive: Path, name: str, work: Path) -> None:
    def podman(line: str) -> str:
        return run("podman", f"--root={work}/podman", "--storage-driver=vfs", "--cgroup-manager=cgroupfs",
                   "--events-backend=none", *line.split())

    def margay(host: str, line: str, options: str = "--rm") -> str:
        return podman(f"run --pull=never --cap-drop=ALL --network=ns:/run/netns/{host} {options} {name} {line}")

    def wait_for(container: str, words: str) -> None:
        retry(lambda: demand(words in (log := podman(f"logs {container}")), log))

    there = ADDRESSES["n1"]
    nodes = f"--timeout 60s -e {there}:7400,{there}:7401,{there}:7402"
    podman(f"load --input {archive}")
    try:
        margay("n1", "dev --listen 0.0.0.0 --etcd", "--detach --name dev")
        wait_for("dev", "all is well")
        podman("exec --detach dev margay gateway --listen 0.0.0.0:7580 --insecure")
        for place in ("7480/readyz", "2379/readyz", "7580/health"):
            retry(lambda: run("ip", "netns", "exec", "ops", "curl", "-f", "--noproxy", "*", f"{there}:{place}"))
        margay("ops", f"{nodes} kv put demo greeting hello")
        margay("ops", f"{nodes} kv watch demo greeting --after 0", "--detach --name watch")
        wait_for("watch", "hello")
        margay("n2", "format", "--rm --volume n2:/data")
        margay("n2", "", "--detach --name node --volume n2:/data --env MARGAY_SECURITY_MODE=off")
        margay("ops", f"bootstrap --name one --nodes {ADDRESSES['n2']} --timeout 60s")
        print(margay("ops", f"status -e {ADDRESSES['n2']}"))
        for container, code in (("watch", "143"), ("dev", "0"), ("node", "0")):
            podman(f"stop --time 30 {container}")
            demand(podman(f"wait {container}").split()[-1] == code, f"{container} does not obey SIGTERM")
    finally:
        podman("rm --all --force --time 0")
    print("podman: a node and `dev` serve other hosts without a profile, and all obey SIGTERM")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", type=Path, help="the folder that src/package/build has filled")
    packages = parser.parse_args().packages.resolve()
    archive = next(packages.glob("*.oci.tar"))
    make_hosts()
    with tempfile.TemporaryDirectory(dir=packages.parent) as folder:
        for attempt in (try_containerd, try_podman):
            attempt(archive, f"localhost/margay:{archive.name.split('-')[1]}", Path(folder))


if __name__ == "__main__":
    main()
