"""`routes.json`: the new addresses of other nodes, while the rings still have their old ones.

A route changes only where this node connects. It must never change which devices vote.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from atoll.errors import RefusedError
from atoll.world import Disk, FileTooLargeError, read_file

FILE_NAME = "routes.json"
FILE_SIZE_BYTES_MAX = 4 * 1024 * 1024
VERSION = 1


def read_routes(disk: Disk, data: Path) -> dict[str, str]:
    """Return the new address for each old one.

    Raises:
        RefusedError: the file is damaged, or a newer release wrote it.
    """
    path = data / FILE_NAME
    try:
        content = json.loads(read_file(disk, path, FILE_SIZE_BYTES_MAX))
        if content["version"] != VERSION:
            raise ValueError(f"it has version {content['version']!r}, not {VERSION}")
        return {old: str(new) for old, new in content["routes"].items()}
    except FileNotFoundError:
        return {}
    except (FileTooLargeError, AttributeError, KeyError, TypeError, ValueError) as error:
        raise RefusedError(f"{path}: damaged: {error}; repeat atoll node address") from error


def write_routes(disk: Disk, data: Path, routes: Mapping[str, str]) -> None:
    """Replace the routes; without any, remove the file."""
    if routes:
        disk.replace(data / FILE_NAME, json.dumps({"version": VERSION, "routes": routes}).encode())
    else:
        with suppress(FileNotFoundError):
            disk.unlink(data / FILE_NAME)
