"""A file system on the disk of disk.c."""

import subprocess
from pathlib import Path

# Nothing is left for the kernel to initialise in the background, since that would flush the cache.
MAKERS = {
    "ext4": ["mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0"],
    "xfs": ["mkfs.xfs", "-q"],
}


def run(*words: str | Path) -> None:
    """Never raises `Wrong`: a tool that fails must not count as a lost write."""
    subprocess.run(words, check=True)


class Disk:
    def __init__(self, program: Path, mount_point: Path, file_system: str) -> None:
        self.mount_point, self._program = mount_point, program
        self._image, self._file = mount_point.with_suffix(".image"), mount_point.with_suffix(".file")
        mount_point.mkdir()
        self._file.touch()
        run("truncate", "--size=400M", self._image)
        run(*MAKERS[file_system], self._image)

    def mount(self, seed: int) -> None:
        line = [str(it) for it in (self._program, self._image, self._file, seed)]
        # Out of the reach of Ctrl-C, because nodes cannot end while they wait for it. It ends with its input.
        self._process = subprocess.Popen(line, 0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0)
        assert self._process.stdin and self._process.stdout
        self._orders, self._reports = self._process.stdin, self._process.stdout
        if not self._reports.readline():
            raise OSError("the disk does not start")
        run("mount", "-o", "loop", self._file, self.mount_point)

    def cut(self) -> None:
        self._orders.write(b".")

    def release(self) -> int:
        """After a cut, lets those end that wait for the disk. Returns the number of writes that were in its cache."""
        self._orders.write(b".")
        return int(self._reports.readline())

    def unmount(self) -> bool:
        """Fails while the kernel still holds files of a killed process."""
        if subprocess.run(["umount", self.mount_point], stderr=subprocess.DEVNULL).returncode:
            return False
        run("umount", "--lazy", self._file)
        self._process.communicate()
        return True
