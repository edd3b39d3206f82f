"""The space that objects leave free on each device of a node, for reserved volumes.

The volume process derives it from the cluster's reservations, and disk processes read it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import Disk, DiskError

FILE: Final = "held.json"
VERSION: Final = 1
INTERVAL_S: Final = 0.5

log = get_logger()


def write_held(disk: Disk, folder: Path, sizes: Mapping[int, int]) -> None:
    """Replace the bytes of all devices. Blocks; raises DiskError."""
    if sizes:
        disk.replace(folder / FILE, json.dumps({"version": VERSION, "devices": sizes}).encode())
    else:
        disk.unlink(folder / FILE)


def read_held(disk: Disk, folder: Path, device: int) -> int:
    """Return the bytes of a device.

    Raises:
        DiskError: the file is unreadable, damaged, or of another version.
    """
    path = folder / FILE
    try:
        with closing(disk.open(path)) as file:
            file.read_into(data := bytearray(file.size()), 0)
        document = json.loads(data)
    except FileNotFoundError:
        return 0
    except ValueError as error:
        raise DiskError("read", path, f"invalid JSON: {error}") from error
    match document:
        case {"version": version} if version != VERSION:
            raise DiskError("read", path, f"unknown version {version}")
        case {"version": _, "devices": dict(sizes)}:
            size_bytes = sizes.get(str(device), 0)
            if isinstance(size_bytes, int) and size_bytes >= 0:
                return size_bytes
    raise DiskError("read", path, "the file is damaged")


async def follow_held(disk: Disk, folder: Path, device: int, hold: Callable[[int], None]) -> None:
    """Pass on the bytes of a device until cancelled. While they are unreadable, the last stay."""
    reason = ""
    while True:
        try:
            hold(read_held(disk, folder, device))
            reason = ""
        except DiskError as error:
            if str(error) != reason:
                reason = str(error)
                log.warning("cannot read the space reserved for volumes; will retry", reason=reason)
        await rest(INTERVAL_S)
