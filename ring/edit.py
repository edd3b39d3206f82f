"""Reads and atomically changes ring files on a disk, and reads lists of devices to add."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeAlias

from atoll.errors import OperatorError
from atoll.text_files import check_text, decode_text
from atoll.world import FileTooLargeError, World
from atoll.world import read_file as read_small_file
from ring.builder import Builder
from ring.errors import RingFileError, RingInputError
from ring.swift_format import GZIP_MAGIC, read_ring_gz

FILE_SIZE_BYTES_MAX = 1 << 30
DEVICE_LIST_SIZE_BYTES_MAX = 64 << 20

DeviceList: TypeAlias = list[tuple[str, Mapping[str, Any]]]
"""For each device its position in the list, as "name:line: ", and its fields."""


def read_file(world: World, path: Path, size_bytes_max: int = FILE_SIZE_BYTES_MAX) -> bytes:
    """Return a file's bytes.

    Raises:
        RingFileError: the file is missing or too large.
        DiskError: the disk failed.
    """
    try:
        return read_small_file(world.disk, path, size_bytes_max)
    except FileNotFoundError as error:
        raise RingFileError(f"{path}: there is no such file") from error
    except FileTooLargeError as error:
        raise RingFileError(f"{path} {error}") from error


def write_new(world: World, path: Path, data: bytes) -> None:
    """Create a file.

    Raises:
        RingInputError: it already exists.
        DiskError: the disk failed.
    """
    if path.name in world.disk.entries(path.parent):
        raise RingInputError(f"{path}: there is a file already")
    world.disk.replace(path, data)


def load(world: World, path: Path) -> Builder:
    """Return the builder in a ring file, or one that continues from a Swift ring.

    Raises:
        RingFileError: there is no file, or it contains no valid ring.
        DiskError: the disk failed.
    """
    return _parse(path, read_file(world, path))


@contextmanager
def editing(world: World, path: Path) -> Iterator[Builder]:
    """Yield the builder in a ring file and write it back, unless the body raises.

    Raises:
        RingInputError: it is a Swift ring.
        RingFileError: the file is missing, contains no valid ring, or was changed by somebody else
            meanwhile.
        DiskError: the disk failed.
    """
    before = read_file(world, path)
    if before.startswith(GZIP_MAGIC):
        raise RingInputError(f"{path}: a Swift ring cannot be changed; import it first")
    builder = _parse(path, before)
    yield builder
    after = builder.dump()
    if read_file(world, path) != before:
        raise RingFileError(f"{path}: changed meanwhile; nothing was done")
    world.disk.replace(path, after)


def parse_device_list(data: bytes, name: str) -> DeviceList:
    """Return the devices of a list in JSON lines.

    Args:
        data: one JSON object per line; empty lines are skipped.
        name: the list's name, for errors.

    Raises:
        RingInputError: a line is not a JSON object.
    """
    found: DeviceList = []
    try:
        text = decode_text(data)
    except ValueError as error:
        raise RingInputError(f"{name}: {error}") from error
    for number, line in enumerate(text.split("\n"), start=1):
        if not line.strip():
            continue
        where = f"{name}:{number}: "
        try:
            fields = json.loads(line)
            check_text(fields, "the device")
        except (ValueError, RecursionError) as error:
            raise RingInputError(f"{where}not JSON: {error}") from error
        if not isinstance(fields, dict):
            raise RingInputError(f"{where}a device must be a JSON object")
        found.append((where, fields))
    return found


def _parse(path: Path, data: bytes) -> Builder:
    try:
        if data.startswith(GZIP_MAGIC):
            return Builder.from_ring(read_ring_gz(data))
        return Builder.load(data)
    except OperatorError as error:
        raise RingFileError(f"{path}: {error}") from error
