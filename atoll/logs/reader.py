"""Reads a log file while processes append to it, and while it is rotated."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Final

from atoll.log import LINE_SIZE_BYTES_MAX

_MARK_SIZE_BYTES: Final = 256


class LogReader:
    """The lines of a log, from its rotated file "NAME.1" on. Each line is returned once."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._rotated = path.with_name(f"{path.name}.1")
        self._offset = 0
        self._mark = b""  # the file's first bytes: they identify it even in a copy
        self._is_new = True

    def lines(self) -> Iterator[bytes]:
        """Yield the complete lines that were written since the last call.

        Raises:
            OSError: a file exists, but cannot be read.
        """
        if self._is_new:
            self._is_new = False
            yield from self._read(self._rotated)
            self._offset, self._mark = 0, b""
        elif not _starts_with(self._path, self._mark):
            if _starts_with(self._rotated, self._mark):
                yield from self._read(self._rotated)
            self._offset, self._mark = 0, b""
        yield from self._read(self._path)

    def _read(self, path: Path) -> Iterator[bytes]:
        try:
            file = path.open("rb")
        except FileNotFoundError:
            return
        with file:
            self._mark = self._mark or file.read(_MARK_SIZE_BYTES)
            yield from self._complete_lines(file)

    def _complete_lines(self, file: BinaryIO) -> Iterator[bytes]:
        file.seek(self._offset, os.SEEK_SET)
        size_max = 2 * LINE_SIZE_BYTES_MAX
        while (line := file.readline(size_max)).endswith(b"\n") or len(line) == size_max:
            self._offset += len(line)
            yield line


def _starts_with(path: Path, mark: bytes) -> bool:
    try:
        with path.open("rb") as file:
            return file.read(len(mark)) == mark
    except FileNotFoundError:
        return False
