"""Small files, read whole: settings, secrets, rings."""

from __future__ import annotations

from pathlib import Path

from atoll.world.interface import Disk


class FileTooLargeError(Exception):
    """A file is larger than its expected content can be. Whoever wrote it is at fault."""

    def __init__(self, path: Path, size_bytes_max: int) -> None:
        self.path = path
        super().__init__(f"is larger than {size_bytes_max} bytes")


def read_file(disk: Disk, path: Path, size_bytes_max: int) -> bytes:
    """Return the bytes of a file.

    Args:
        disk: the disk with the file.
        size_bytes_max: a larger file is not read into memory.

    Raises:
        FileNotFoundError: there is no such file.
        FileTooLargeError: it is larger.
        DiskError: it cannot be read.
    """
    file = disk.open(path)
    try:
        size_bytes = file.size()
        if size_bytes > size_bytes_max:
            raise FileTooLargeError(path, size_bytes_max)
        data = bytearray(size_bytes)
        return bytes(data[: file.read_into(data, 0)])
    finally:
        file.close()
