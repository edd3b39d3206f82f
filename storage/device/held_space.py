"""The space that objects leave free on each device of a node, for reserved volumes.

The volume process derives it from the cluster's reservations, and disk processes read it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

from atoll.world import Disk, DiskError

FILE: Final = "held.json"
VERSION: Final = 1


def write_held(disk: Disk, folder: Path, sizes: Mapping[int, int]) -> None:
    """Replace the bytes of all devices. Blocks; raises DiskError."""
    if sizes:
        disk.replace(folder / FILE, json.dumps({"version": VERSION, "devices": sizes}).encode())
    else:
        disk.unlink(folder / FILE)


def read_held(disk: Disk, folder: Path, device: int) -> int:
    """Return the bytes of a device. An unreadable file holds nothing, and stops no device."""
    try:
        with closing(disk.open(folder / FILE)) as file:
            file.read_into(data := bytearray(file.size()), 0)
        return int(json.loads(data)["devices"][str(device)])
    except (OSError, DiskError, ValueError, LookupError, TypeError):
        return 0
