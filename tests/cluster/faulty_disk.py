"""A file system of its own for one device, which fails as real ones do: the kernel does it all."""

import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SIZE_BYTES = 512 * 2**20
_SHUTDOWN = 0x8004587D  # FS_IOC_SHUTDOWN: from now on all that reaches for the disk is an error
_WITHOUT_LOG = struct.pack("I", 2)


class FaultyDisk:
    """An ext4 in a file, mounted where a device lies.

    Args:
        image: the file.
        folder: of the device.
    """

    def __init__(self, image: Path, folder: Path) -> None:
        self._image = image
        self.folder = folder

    def mount(self, size_bytes: int = SIZE_BYTES) -> bool:
        """Mount a new file system; tell whether that can be done here."""
        if os.geteuid():
            return False
        self._image.unlink(missing_ok=True)
        with self._image.open("wb") as file:
            file.truncate(size_bytes)
        self.folder.mkdir(parents=True, exist_ok=True)
        options = ["-q", "-m", "0", "-O", "^has_journal", "-E", "root_owner=0:0"]
        _run("mkfs.ext4", *options, str(self._image))
        return not _run(
            "mount", "-o", "loop,errors=remount-ro", str(self._image), str(self.folder), check=False
        )

    def vanish(self) -> None:
        """Take the disk away, as a controller does: what is open fails, and the folder is empty."""
        self.break_down()
        self.unmount()

    def unmount(self) -> None:
        """Take it away in peace."""
        _run("umount", "--lazy", str(self.folder), check=False)

    def break_down(self) -> None:
        """Answer every read and write with an error."""
        descriptor = os.open(self.folder, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, _SHUTDOWN, _WITHOUT_LOG)
        finally:
            os.close(descriptor)

    def turn_read_only(self) -> None:
        """Refuse writes, as ext4 does when it met an error."""
        device = os.stat(self.folder).st_dev
        name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
        Path(f"/sys/fs/ext4/{name}/trigger_fs_error").write_text("as a test wants it")

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """Let every write wait until the block ends."""
        _run("fsfreeze", "--freeze", str(self.folder))
        try:
            yield
        finally:
            _run("fsfreeze", "--unfreeze", str(self.folder))

    @contextmanager
    def full(self) -> Iterator[None]:
        """Have no room until the block ends."""
        with filled(self.folder):
            yield


@contextmanager
def filled(folder: Path) -> Iterator[None]:
    """Take all free space of a folder's file system until the block ends."""
    filler = folder / "filler"
    for size_bytes in (2**20, 4096):
        with filler.open("ab", buffering=0) as file, suppress(OSError):
            while file.write(bytes(size_bytes)):
                pass
    try:
        yield
    finally:
        filler.unlink()


def _run(*command: str, check: bool = True) -> int:
    return subprocess.run(command, check=check, capture_output=True, timeout=60).returncode
