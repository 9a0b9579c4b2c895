#!/usr/bin/env -S python3 -B
"""Runs "Operating a cluster" from the Debian package, word for word, and then the days after. See README.md."""

import argparse
import contextlib
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness import Process, Wrong, demand
from nspawn import ADDRESSES, NODES, Container, containers, make_hosts, retry, run

TOP = Path(__file__).resolve().parent.parent.parent
ROOT = TOP / "target/journey/root"
MANUAL = TOP / "src/manual/operating.md"
PACKAGES = "systemd,systemd-sysv,dbus,curl,procps,e2fsprogs,openssh-server,openssh-client,prometheus,zstd,etcd-client"


def fetch_root(base: Path, mirror: str) -> None:
    """Debian with Prometheus, which does not start yet, and with a key by which root reaches every copy."""
    if (base / "root/.ssh/config").exists() and (base / "usr/bin/etcdctl").exists():
        return
    shutil.rmtree(base, ignore_errors=True)
    run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", "bookworm", base, mirror)
    run("chroot", base, "sh", "-ec", """systemctl disable prometheus; mkdir -p /root/.ssh; cd /root/.ssh
        ssh-keygen -q -t ed25519 -N '' -f id_ed25519; cp id_ed25519.pub authorized_keys
        printf 'StrictHostKeyChecking accept-new\\nLogLevel error\\n' > config""")


class WebSocket:
    """A session at the gateway of n2. A thread answers its pings."""

    def __init__(self, certs: Path, name: str, keyspace: str) -> None:
        context = ssl.create_default_context(cafile=certs / "ca.crt")
        context.load_cert_chain(certs / f"{name}.crt", certs / f"{name}.key")
        self.socket = context.wrap_socket(socket.create_connection((ADDRESSES["n2"], 7580)), server_hostname="n2")
        head = [f"GET /v1/{keyspace}/session HTTP/1.1", "Host: n2", "Connection: Upgrade", "Upgrade: websocket",
                "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {'A' * 22}==", "", ""]
        self.socket.sendall("\r\n".join(head).encode())
        self.heard = self.socket.recv(4096)
        demand(b" 101 " in self.heard, repr(self.heard))
        self.socket.settimeout(0.2)
        self.outgoing: list[bytes] = []
        threading.Thread(target=self.converse, daemon=True).start()

    def converse(self) -> None:
        while True:
            try:
                # A pong that nobody has asked for is a sign of life, too. The masks are zero.
                text = self.outgoing.pop() if self.outgoing else b""
                self.socket.sendall(bytes([0x81 if text else 0x8A, 0x80 | len(text), 0, 0, 0, 0]) + text)
                self.heard += self.socket.recv(4096) or b"closed"
            except TimeoutError:
                continue
            except OSError:
                self.heard += b"closed"
            if self.heard.endswith(b"closed"):
                return

    def acquire(self, lock: str) -> None:
        self.outgoing.append(json.dumps({"id": lock, "command": "Acquire", "input": {"name": lock}}).encode())
        self.hears(f'"name":"{lock}","fence"')

    def hears(self, words: str) -> None:
        retry(lambda: demand(words.encode() in self.heard, f"no {words} in {self.heard!r}"), 30)


class Journey:
    def __init__(self, hosts: dict[str, Container], package: Path) -> None:
        self.hosts, self.package, self.variables = hosts, package, ""
        self.nodes = [host for name, host in hosts.items() if name != "ops"]

    def ops(self, script: str, codes: tuple[int, ...] = (0,)) -> str:
        return self.hosts["ops"].sh(self.variables + script, codes)

    def well(self) -> None:
        self.ops("margay health --wait --timeout 90s")
        demand(self.ops("margay kv get users ada").strip() == "lovelace", "the key is lost")

    def follow(self, chapter: str) -> str:
        """Runs each block of commands, and returns what they have printed."""
        shutil.copy(self.package, self.hosts["ops"].root / "root")
        said = ""
        blocks = re.findall(r"([Oo]n\s+`ops`|On\s+each\s+node):\n\n```sh\n(.*?)```", chapter, re.DOTALL)
        demand(len(blocks) == chapter.count("```sh"), "a block of the manual does not say where it runs")
        for place, block in blocks:
            if "ops" in place:
                said += self.ops(block)
                self.variables += "".join(re.findall(r"^export .*\n", block, re.MULTILINE))
            else:
                block = re.sub(r"(margay check .*)", r"\1 || test $? = 10", block)
                said += "".join(node.sh(block) for node in self.nodes)
        return said

    def the_manual(self) -> None:
        said = self.follow(MANUAL.read_text())
        demand(said.count("lovelace") == 2 and "will not start" not in said, said)

    def the_manual_again(self) -> None:
        before = [node.sh("systemctl show -P MainPID margay; cat /etc/fstab /etc/margay/*") for node in self.nodes]
        self.the_manual()
        after = [node.sh("systemctl show -P MainPID margay; cat /etc/fstab /etc/margay/*") for node in self.nodes]
        demand(before == after, "the second time has changed a node")

    def restarts_that_trust_etcdctl(self) -> None:
        etcdctl = "etcdctl --endpoints https://n1:2379,https://n2:2379,https://n3:2379 --cacert certs/ca.crt " \
                  "--cert certs/root.crt --key certs/root.key"
        for node in self.nodes:
            node.sh("systemctl stop margay; test -z \"$(pgrep -x margay)\"")
            self.ops(f"{etcdctl} endpoint health --cluster", codes=(1,))
            self.ops(f"for n in $(seq 40); do head -c 1000000 /dev/zero | {etcdctl} put large/$n; done")
            node.sh("systemctl start margay")
            retry(lambda: self.ops(f"{etcdctl} endpoint health --cluster"))
            group = json.loads(self.ops("margay group list --keyspace etcd -o json"))["groups"][0]
            self.ops(f"{etcdctl} del --prefix large/; margay group transfer {group['group']} --to {node.name}")
        first = self.ops(f"{etcdctl} member list").split(" n1,")[0].splitlines()[-1].split(",")[0]
        self.ops(f"{etcdctl} move-leader {first}")
        self.well()

    def a_door_that_keeps_dying(self) -> None:
        node = self.nodes[0]
        process = node.sh("systemctl show -P MainPID margay").strip()
        for _ in range(3):
            retry(lambda: node.sh(f"pkill -KILL -P {process} -f ' etcd '"))
        retry(lambda: self.ops("curl -f n1:2379/readyz"))
        node.sh(f"test $(systemctl show -P MainPID margay) = {process}; journalctl -u margay -p err | grep M264")

    def monitoring(self) -> None:
        def query(text: str, wanted: str) -> None:
            answer = json.loads(self.ops(f"curl -sS localhost:9090/api/v1/query --data-urlencode 'query={text}'"))
            demand([it["value"][1] for it in answer["data"]["result"]] == [wanted], f"{text}: {answer}")

        retry(lambda: query("sum(up)", "3"))
        taken = 'margay_keyspace_backup_timestamp_seconds{keyspace="users"}'
        retry(lambda: query(f"count(time() - {taken} < 900)", "3"))
        self.ops("margay keyspace create later --machine map")
        retry(lambda: query('count(ALERTS{alertname="MargayBackupMissing",keyspace="later"})', "1"))
        self.ops("curl -f n1:7480/readyz; curl -f n1:2379/readyz; curl -f n1:7580/health")
        self.ops("curl -f n1:7480/metrics", codes=(22,))
        self.nodes[0].sh("""systemctl enable --now margay-tune || journalctl -u margay-tune | grep -q 'Read-only'
            test -s /usr/share/man/man1/margay-debug-bundle.1.gz""")

    def reboot_with_a_late_disk(self) -> None:
        first, second, _ = self.nodes
        second.sh("systemctl stop margay; umount /var/lib/margay; rmdir /var/lib/margay")
        for node, mend in [(second, "mkdir /var/lib/margay"), (first, "true")]:
            node.reboot()
            retry(lambda: self.ops("curl -f n3:2379/readyz; curl -f n3:7580/health"))
            retry(lambda: node.sh("journalctl -b -u margay -p warning | grep M136"))
            # The time for founding has not passed yet.
            node.sh("test ! -e /var/lib/margay/manifest.a")
            node.sh(f"{mend}; sleep 3; mount /var/lib/margay")
            self.well()

    def unreadable_key(self) -> None:
        node = self.nodes[2]
        node.sh("chown root /etc/margay/node.key")
        node.sh("margay generate systemd -c /etc/margay/margay.toml 2>&1 | grep 'cannot read /etc/margay/node.key'")
        node.sh("systemctl restart margay", codes=(1,))
        retry(lambda: node.sh("journalctl -u margay -n 20 | grep -A3 M270 | grep node.key"))
        node.sh("chown margay /etc/margay/node.key; systemctl start margay")
        retry(lambda: self.ops("curl -f n3:7580/health"))
        self.well()

    def spread(self, names: str) -> None:
        """Overwrites these files of `certs` wherever the manual has put them, and has the services read them."""
        self.ops(f"""for name in {names}; do
            for to in /etc/margay /etc/prometheus; do test ! -e $to/$name || cat certs/$name > $to/$name; done
            for host in n1 n2 n3; do
                ssh $host "test ! -e /etc/margay/$name || cat > /etc/margay/$name" < certs/${{name/node/$host}}
            done; done
            for host in n1 n2 n3; do ssh -n $host systemctl reload margay; done
            # Doors and gateways notice the files within two seconds.
            sleep 3""")

    def certificates(self) -> None:
        certs = self.hosts["ops"].root / "root/certs"
        self.ops("margay keyspace create locks --machine lock; margay access grant app write locks; sleep 2")
        old = WebSocket(certs, "app", "locks")
        old.acquire("old")
        self.ops("for host in n1 n2 n3; do margay certs node certs $host --hosts $host --renew; done")
        self.spread("node.crt node.key")
        old.acquire("renewed")
        self.ops("cp -r certs former; margay certs init new --cluster prod; cat new/ca.crt >> certs/ca.crt")
        self.spread("ca.crt")
        self.ops("""for host in n1 n2 n3; do margay certs node new $host --hosts $host; done
            for name in root app backup prometheus; do margay certs client new $name; done
            for file in $(ls new | grep -v '^ca'); do cp new/$file certs/; done""")
        self.spread(" ".join(f"{it}.crt {it}.key" for it in ("node", "backup", "prometheus")))
        holder = WebSocket(certs, "app", "locks")
        holder.acquire("held")
        self.ops("cp new/ca.* certs/")
        self.spread("ca.crt")
        old.hears("trusted no more")
        # Longer than a session lasts without its client.
        time.sleep(12)
        self.ops("margay lock held --no-wait -- true", codes=(10,))
        self.ops("margay lock old --no-wait -- true")
        holder.acquire("later")
        self.ops("margay status --tls-cert former/root.crt --tls-key former/root.key", codes=(5,))
        self.well()

    def upgrade_under_load(self) -> None:
        self.ops("""dpkg-deb --raw-extract margay_*.deb next; sed -i '/^Version/s/$/.1/' next/DEBIAN/control
            dpkg-deb -Znone --build next""")
        load = "loadgen run -e n1,n2,n3 --rate 300 --clients 8 --warmup 0s --duration 120s --check --out load"
        with Process(self.hosts["ops"].words(self.variables + load), stderr=subprocess.STDOUT) as running:
            retry(lambda: self.ops("test $(margay session list | wc -l) -gt 8"))
            for node in self.nodes:
                process = node.sh("systemctl show -P MainPID margay")
                said = self.ops(f"scp next.deb {node.name}:; ssh -n {node.name} apt-get install -y ./next.deb")
                demand("keep the old version" in said and node.sh("systemctl show -P MainPID margay") == process, said)
                self.ops(f"margay node stop-check {node.name}")
                node.sh("systemctl restart margay")
                self.well()
            demand(running.poll() is None, "the load has ended before the upgrade")
            said = running.communicate()[0]
        report = json.loads(self.ops("cat load/run.json"))
        demand(report["check"]["applied_exactly_once"] and report["operations"]["write"]["errors"] == 0, said)

    def timer(self) -> None:
        self.ops("""margay generate systemd --backup --to /backups --keep 2 --schedule '*:*:0/10' --cluster prod \\
            --tls-ca /etc/margay/ca.crt --tls-cert /etc/margay/backup.crt --tls-key /etc/margay/backup.key
            systemctl daemon-reload; systemctl restart margay-backup.timer""")
        retry(lambda: self.ops("test $(journalctl -u margay-backup | grep -c 'is verified') -ge 4"))
        self.ops("systemctl stop margay-backup.timer")
        retry(lambda: self.ops("test $(systemctl is-active margay-backup.service) = inactive"))
        taken = re.findall(r"/backups/(\w+) is verified", self.ops("journalctl -u margay-backup"))
        demand(self.ops("ls /backups").split() == taken[-2:], f"left of {taken}: {self.ops('ls /backups')}")

    def bundle(self) -> None:
        self.nodes[2].sh("systemctl kill --signal STOP margay")
        said = self.ops("margay debug bundle; tar -tf margay-bundle-*.tar.zst")
        self.nodes[2].sh("systemctl kill --signal CONT margay")
        demand("n3:7400" in said and said.count("/log.txt") == 2, said)
        self.ops("tar -xOf margay-bundle-*.tar.zst | grep -e 'PRIVATE KEY' -e lovelace", codes=(1,))
        self.well()

    def removal(self) -> None:
        for node in self.nodes:
            node.sh("apt-get purge -y margay; test -z \"$(pgrep margay)\"; test ! -e /usr/bin/margay")
        for node in self.nodes:
            node.sh("apt-get install -y ./next.deb; systemctl enable --now margay")
        self.well()


def prepare_hosts(about: str | None) -> Path:
    """Reads the command line, and starts this program again beside the hosts. Returns the package."""
    parser = argparse.ArgumentParser(description=about)
    parser.add_argument("packages", type=Path, help="the folder that src/package/build has filled")
    parser.add_argument("--mirror", default="http://deb.debian.org/debian", help="for the root of the containers")
    options = parser.parse_args()
    package: Path | None = max(options.packages.glob("*.deb"), key=os.path.getmtime, default=None)
    if package is None:
        sys.exit(f"{options.packages} has no Debian package: run src/package/build")
    if os.geteuid() == 0:
        fetch_root(ROOT, options.mirror)
    make_hosts()
    run("ip", "address", "add", "10.0.0.254/24", "dev", "br0")
    return package


@contextlib.contextmanager
def booted(package: Path, nodes: tuple[str, ...]) -> Iterator[Journey]:
    """Bare hosts. A failure prints their logs."""
    with tempfile.TemporaryDirectory(dir=ROOT.parent) as work, containers(ROOT, Path(work), (*nodes, "ops")) as hosts:
        try:
            yield Journey(hosts, package)
        except Wrong:
            for host in hosts.values():
                print(host.sh("journalctl -u 'margay*' -n 25 --no-pager || true"))
            raise


def main() -> None:
    with booted(prepare_hosts(__doc__), NODES) as journey:
        for scene in (journey.the_manual, journey.the_manual_again, journey.monitoring,
                      journey.restarts_that_trust_etcdctl, journey.a_door_that_keeps_dying,
                      journey.reboot_with_a_late_disk, journey.unreadable_key, journey.certificates,
                      journey.upgrade_under_load, journey.timer, journey.bundle, journey.removal):
            began = time.monotonic()
            try:
                scene()
            except Wrong as failure:
                raise Wrong(f"{scene.__name__} has failed: {failure}") from None
            print(f"{scene.__name__}: passed in {time.monotonic() - began:.0f} s", flush=True)


if __name__ == "__main__":
    main()
