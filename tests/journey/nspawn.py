"""Hosts on a bridge without a way out, and containers that boot on them."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from harness import Process, Wrong, eventually, isolate

ADDRESSES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "ops": "10.0.0.4",
             "n4": "10.0.0.5", "n5": "10.0.0.6"}
NODES = ("n1", "n2", "n3")
HOSTS_FILE = "127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items())


def run(*words: str | Path, codes: tuple[int, ...] = (0,)) -> str:
    """Returns both outputs."""
    return Process(words, stdin=subprocess.PIPE, stderr=subprocess.STDOUT).answer(900).must(codes)


def retry(step: Callable[[], object], seconds: float = 90) -> None:
    """Until it does not fail, whatever it returns."""
    eventually("a step succeeds", lambda: step() or True, seconds, pause=0.5, despite=(Wrong,))


def make_hosts() -> None:
    """Runs the script again in namespaces of its own, which take all its processes and mounts along when it ends."""
    if os.geteuid() != 0:
        sys.exit("this needs root")
    isolate("--mount", "--pid", "--kill-child", "--mount-proc")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    run("sh", "-ec", "mount -t tmpfs none /run; ip link add br0 type bridge; ip link set br0 up")
    for name, address in ADDRESSES.items():
        run("sh", "-ec", f"""ip netns add {name}; ip link add {name} type veth peer eth0 netns {name}
            ip link set {name} master br0 up; ip -n {name} address add {address}/24 dev eth0
            ip -n {name} link set eth0 up; ip -n {name} link set lo up""")


class Container:
    """A Debian with a live systemd, and a disk."""

    def __init__(self, name: str, base: Path, work: Path, group: Path) -> None:
        self.name, self.root, self.group, self.log = name, work / name, group / name, work / f"{name}.console"
        upper, scratch, image = (work / f"{name}.{part}" for part in ("upper", "scratch", "disk"))
        for folder in (self.root, upper, scratch, self.group):
            folder.mkdir()
        run("mount", "-t", "overlay", "-o", f"lowerdir={base},upperdir={upper},workdir={scratch}", "none", self.root)
        (self.root / "etc/hosts").write_text(HOSTS_FILE)
        (self.root / "etc/hostname").write_text(name)
        (self.root / "etc/machine-id").write_text(os.urandom(16).hex())
        run("truncate", "--size", "4G", image)
        self.disk = run("losetup", "--find", "--show", "--direct-io=on", image).strip()
        self.nspawn: Process | None = None
        self.init = ""

    def boot(self) -> None:
        words = ["systemd-nspawn", "--boot", "--quiet", "--register=no", "--keep-unit", "--console=pipe",
                 "--resolv-conf=off", "--timezone=off", "--link-journal=no", "--capability=CAP_IPC_LOCK",
                 f"--directory={self.root}", f"--network-namespace-path=/run/netns/{self.name}",
                 f"--bind={self.disk}:/dev/nvme1n1"]
        self.remove_groups()
        self.group.mkdir()
        enter = f'echo $$ > {self.group}/cgroup.procs && exec "$@"'
        self.nspawn = Process(["sh", "-c", enter, "sh", *words], self.log)
        retry(self.find_init)
        # This is the work of udev, which a container lacks.
        retry(lambda: self.sh("mkdir -p /dev/disk/by-label; ln -sf /dev/nvme1n1 /dev/disk/by-label/margay; "
                              "systemctl is-active ssh"))

    def find_init(self) -> None:
        assert self.nspawn
        for child in Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split():
            with contextlib.suppress(OSError):
                if Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    self.init = child
                    return
        raise Wrong(f"{self.name} does not boot: {self.log.read_text()[-2000:]}")

    def words(self, script: str) -> list[str]:
        return ["nsenter", "--target", self.init, "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "env", "-i",
                "--chdir=/root", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "bash", "-ec", script]

    def sh(self, script: str, codes: tuple[int, ...] = (0,)) -> str:
        return run(*self.words(script), codes=codes)

    def reboot(self) -> None:
        assert self.nspawn
        self.sh("systemctl reboot", codes=(0, 1, -9, -15, 137, 143))
        self.nspawn.wait(timeout=120)
        self.boot()

    def remove_groups(self) -> None:
        for folder, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(folder)

    def end(self) -> None:
        if self.nspawn and self.nspawn.poll() is None:
            os.kill(int(self.init or self.nspawn.pid), signal.SIGKILL)
            self.nspawn.wait()
        run("losetup", "--detach", self.disk)
        self.remove_groups()


@contextlib.contextmanager
def containers(base: Path, work: Path, names: tuple[str, ...]) -> Iterator[dict[str, Container]]:
    # Each systemd needs a tree of control groups of its own, below that of this script.
    run("mount", "-t", "cgroup2", "none", "/sys/fs/cgroup")
    own = next(line[3:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::"))
    group = Path(f"/sys/fs/cgroup{own}", work.name)
    with contextlib.ExitStack() as stack:
        stack.callback(run, "umount", "--lazy", "/sys/fs/cgroup")
        group.mkdir()
        stack.callback(group.rmdir)
        hosts = {}
        for name in names:
            hosts[name] = Container(name, base, work, group)
            stack.callback(run, "umount", "--lazy", hosts[name].root)
            stack.callback(hosts[name].end)
            hosts[name].boot()
        yield hosts
