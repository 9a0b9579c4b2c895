#!/usr/bin/env -S python3 -B
"""Runs the image under runc without privileges, and the archive's programs in an empty root. See README.md."""

import argparse
import contextlib
import json
import re
import shlex
import socket
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import Process, demand
from nspawn import ADDRESSES, HOSTS_FILE, NODES, make_hosts, retry, run

RESOLVER = "10.0.0.254"
COMPOSE = Path(__file__).resolve().parents[2] / "src/package/compose.yaml"

# The host `ops` keeps the authority in its volume, and acts as the administrator.
ADMINISTRATOR = {"ca": "/data/certs/ca.crt", "cert": "/data/certs/root.crt", "key": "/data/certs/root.key"}


def composed(until: str) -> list[str]:
    """The variables that the compose file gives a node."""
    text = COMPOSE.read_text().replace("${FOUND_UNTIL:-none}", until)
    return [f"{name}={value}" for name, value in re.findall(r'^    (MARGAY_\w+): "?(.*?)"?$', text, re.MULTILINE)]


class Image:
    def __init__(self, packages: Path, work: Path) -> None:
        self.work, self.profile, self.count = work, json.loads((packages / "seccomp.json").read_text()), 0
        run("tar", "-xf", next(packages.glob("*.oci.tar")), "-C", work)
        manifest = json.loads(self.blob(json.loads((work / "index.json").read_text())["manifests"][0]).read_text())
        self.config = json.loads(self.blob(manifest["config"]).read_text())["config"]
        (work / "root").mkdir()
        run("tar", "-xpf", self.blob(manifest["layers"][0]), "-C", work / "root")
        (work / "hosts").write_text(HOSTS_FILE)
        for name in ADDRESSES:
            run("cp", "-a", work / "root/data", work / name)

    def blob(self, descriptor: dict[str, str]) -> Path:
        path = self.work / "blobs" / descriptor["digest"].replace(":", "/")
        demand(run("sha256sum", path).split()[0] == path.name, f"{path} has another hash")
        return path

    def words(self, host: str, line: str = "", profile: Any = None, until: str = "none") -> list[str]:
        """The command that runs a container on this host. `line` takes the place of the image's command."""
        self.count += 1
        bundle, user = self.work / f"{self.work.name}-{self.count}", int(self.config["User"].split(":")[0])
        arguments = line.split() if line else self.config["Entrypoint"] + self.config["Cmd"]
        variables = self.config["Env"] + ([] if line else composed(until))
        if host == "ops":
            variables += [f"MARGAY_TLS_{name.upper()}={path}" for name, path in ADMINISTRATOR.items()]
        spaces: list[dict[str, str]] = [{"type": kind} for kind in ("pid", "mount", "ipc", "uts")]
        bundle.mkdir()
        (bundle / "config.json").write_text(json.dumps({
            "ociVersion": "1.0.2", "hostname": host, "root": {"path": str(self.work / "root"), "readonly": True},
            "process": {"args": arguments, "env": variables, "cwd": "/", "user": {"uid": user, "gid": user},
                        "noNewPrivileges": True, "capabilities": {}},
            "mounts": [{"destination": "/proc", "type": "proc"}, {"destination": "/dev", "type": "tmpfs"},
                       {"destination": "/sys", "type": "sysfs", "options": ["ro"]},
                       {"destination": "/data", "source": str(self.work / host), "options": ["bind"]},
                       {"destination": "/etc/hosts", "source": str(self.work / "hosts"), "options": ["bind", "ro"]}],
            "linux": {"namespaces": [*spaces, {"type": "network", "path": f"/run/netns/{host}"}],
                      "seccomp": profile or self.profile},
        }))
        return ["runc", "run", "--bundle", str(bundle), bundle.name]


def serve_names() -> None:
    """Answers questions of DNS for the addresses of NAME.test."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((RESOLVER, 53))
    while True:
        asked, client = server.recvfrom(512)
        end = asked.index(0, 12) + 5
        address = ADDRESSES.get(asked[13:13 + asked[12]].decode()) if asked[end - 4:end - 2] == b"\0\1" else None
        answer = b"\xc0\x0c\0\1\0\1\0\0\0\1\0\4" + socket.inet_aton(address) if address else b""
        head = asked[:2] + bytes([0x81, 0x80, 0, 1, 0, bool(answer), 0, 0, 0, 0])
        server.sendto(head + asked[12:end] + answer, client)


def try_archive(packages: Path, root: Path, certs: Path) -> None:
    (root / "etc").mkdir(parents=True)
    (root / "data").mkdir()
    run("cp", "-r", certs, root / "data")
    tls = [f"--tls-{name}={path}" for name, path in ADMINISTRATOR.items()]
    run("tar", "-xf", next(packages.glob("*.tar.gz")), "--strip-components=1", "-C", root)
    (root / "etc/resolv.conf").write_text(f"nameserver {RESOLVER}\nsearch test\n")
    run("ip", "address", "add", f"{RESOLVER}/24", "dev", "br0")
    threading.Thread(target=serve_names, daemon=True).start()
    demand("lovelace" in run("chroot", root, "/bin/margay", *"-e n2.test kv get users ada".split(), *tls), "no key")
    run("chroot", root, "/bin/loadgen", *"run -e n1.test --rate 200 --duration 2s --check --out /out".split(), *tls,
        codes=(0, 11))
    print("archive: both programs run in an empty root, and resolve names by DNS")


def install_certificates(image: Image, certs: Path) -> None:
    """Installs them as the compose file says. Each also has the name that `try_archive` resolves."""
    run(*image.words("ops", "margay certs init /data/certs --cluster margay --nodes n1,n2,n3"))
    for host in NODES:
        run(*image.words("ops", f"margay certs node /data/certs {host} --hosts {host},{host}.test --renew"))
        install = shlex.join(image.words(host, "margay certs install"))
        run("sh", "-c", f'cat "$0"/{host}.* "$0"/ca.crt | {install}', certs)


def start_nodes(image: Image, stack: contextlib.ExitStack, until: str) -> None:
    usual = [it for it in image.profile["syscalls"][0]["names"] if not it.startswith("io_uring")]
    without = {**image.profile, "syscalls": [{"action": "SCMP_ACT_ALLOW", "names": usual},
                                             {"action": "SCMP_ACT_ERRNO", "names": ["io_uring_setup"]}]}
    for host in reversed(NODES):
        words = image.words(host, profile=without if host == "n1" else None, until=until)
        node = Process(words, image.work / f"{host}.log")
        stack.callback(node.wait, 30)
        stack.callback(node.terminate)


def await_doors() -> None:
    for host in NODES:
        retry(lambda: run("ip", "netns", "exec", host, "curl", "--noproxy", "*", "-f", "127.0.0.1:2379/readyz"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("packages", type=Path, help="the folder that src/package/build has filled")
    packages = parser.parse_args().packages.resolve()
    make_hosts()
    with tempfile.TemporaryDirectory(dir=packages.parent) as folder, contextlib.ExitStack() as stack:
        image = Image(packages, Path(folder))
        hosts = Path(folder, "hosts")
        demand("M111" in run(*image.words("n1"), codes=(3,)), "an empty volume is taken without a time for founding")
        certs = Path(folder, "ops/certs")
        install_certificates(image, certs)
        hosts.write_text("")
        start_nodes(image, stack, time.strftime("%FT%TZ", time.gmtime(time.time() + 3600)))
        retry(lambda: demand("M199" in Path(folder, "n1.log").read_text(), "it does not say that it waits"))
        hosts.write_text(HOSTS_FILE)
        await_doors()
        for line in ["keyspace create users --machine map", "kv put users ada lovelace", "health --wait",
                     "backup create --to /data/backups --keyspace users", "debug bundle --to /data/bundle"]:
            run(*image.words("ops", f"margay -e n1,n2,n3 {line}"))
        run(*image.words("ops", "loadgen run -e n1,n2,n3 --duration 5s --check --out /data/load"), codes=(0, 11))
        demand(json.loads(Path(folder, "ops/load/run.json").read_text())["check"]["applied_exactly_once"], "the load")
        logs = "".join(Path(folder, f"{host}.log").read_text() for host in NODES)
        demand("os error 38" not in logs, f"the profile lacks a call: {logs}")
        print("image: three containers without privileges found a cluster, and take a load")
        try_archive(packages, Path(folder, "empty"), certs)
        stack.close()
        for host in NODES:
            run("ip", "-n", host, "address", "flush", "dev", "eth0")
            run("ip", "-n", host, "address", "add", f"{ADDRESSES[host]}0/24", "dev", "eth0")
        hosts.write_text(re.sub(r" (n\d)", r"0 \1", HOSTS_FILE))
        start_nodes(image, stack, "none")
        await_doors()
        demand("lovelace" in run(*image.words("ops", "margay -e n1,n2,n3 kv get users ada")), "the key is lost")
        print("image: they come back at new addresses")


if __name__ == "__main__":
    main()
