"""Saves the payloads that no record refers to, which the disk process would delete."""

from __future__ import annotations

import json
from contextlib import closing
from math import inf
from pathlib import Path

from atoll.world import Disk, UnreadableError, World
from storage.device.payload import (
    PayloadDamagedError,
    PayloadFolder,
    payload_size,
    read_description,
)
from storage.model.fragments import FILE_NAME_SIZE_BYTES
from storage.model.index import Index
from storage.salvage.packs import extract_orphans
from storage.writer.leftovers import Leftovers

_END_BYTES = 64


def keep_orphans(world: World, index: Index, payloads: PayloadFolder, target: Path) -> None:
    """Move them into a folder, and list them in a file beside it; safe to repeat."""
    disk, listing = world.disk, target.with_suffix(".jsonl")

    def keep(name: bytes) -> None:
        disk.rename(payloads.path(name), target / name.hex())
        disk.sync_folder(target)
        disk.sync_folder(payloads.folder(name))

    disk.make_folder(target)
    Leftovers(index, payloads, world, -inf, keep).run_once()
    extract_orphans(index, payloads, target)
    with closing(disk.create(target.parent)) as file:
        for name in disk.entries(target):
            if name.isalnum():
                file.write(f"{json.dumps(_describe(disk, target / name))}\n".encode())
        disk.unlink(listing)
        file.link(listing)
        file.sync()
    disk.sync_folder(target.parent)


def _describe(disk: Disk, path: Path) -> dict[str, object]:
    line: dict[str, object] = {"file": path.name}
    try:
        description = read_description(disk, path)
    except (PayloadDamagedError, UnreadableError):
        return line
    with closing(disk.open(path)) as file:
        end = bytearray(min(file.size(), _END_BYTES))
        file.read_into(end, file.size() - len(end))
    line |= {field: description.get(field) for field in ("account", "container", "name", "etag")}
    is_fragment = len(path.name) == 2 * FILE_NAME_SIZE_BYTES
    return line | {"size_bytes": payload_size(end), "is_fragment": is_fragment}
