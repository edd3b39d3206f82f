"""Moves volumes into the store that an earlier version kept in the node's data folder.

They become one family, and keep their maps. Every step can be repeated:

1. The blocks that their roots need, and all segments of their logs, are stored as objects.
2. Each gets a register, which lists its log where it lies.
3. The family is written. Only from now on they can be written to and cleaned.
4. The old files are removed; those of logs when they are closed like any others.
"""

from __future__ import annotations

import struct
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import Final

import numpy as np

from atoll.world import read_file
from native import crc32c
from native.volume import SEGMENT_BLOCKS_MAX
from storage.model.seal import DamagedError as BrokenSealError
from storage.model.seal import unpack
from storage.volume.catalog.register import (
    Attachment,
    Copy,
    Family,
    Listing,
    Phase,
    Register,
    Snapshot,
)
from storage.volume.cluster import NO_DEVICE, Site
from storage.volume.errors import DamagedError
from storage.volume.model import DEFAULT_ATTACHMENT, DEFAULT_POOL
from storage.volume.segments.layout import ClosedHead, object_name
from storage.volume.segments.walking import Places, walk
from storage.volume.volumes import Volumes

REGISTER_BYTES_MAX: Final = 16 * 2**20
_HEAD: Final = struct.Struct("<36xQI")  # the key, and the checksum of all before


class Adoption:
    """Of the volumes below one folder. `run` raises DiskError and the errors of volumes."""

    def __init__(self, volumes: Volumes, folder: Path) -> None:
        self._volumes = volumes
        self._folder = folder
        self._disk = volumes.world.disk

    def ids(self) -> list[str]:
        """Return the volumes that wait for it."""
        return [one for one in self._disk.entries(self._folder / "registers") if "." not in one]

    async def run(self) -> None:
        """Do all steps."""
        ids, catalog, folder = self.ids(), self._volumes.catalog, self._folder
        family = ids[-1]  # its file goes last
        numbers = await self._volumes.world.threads.run(self._gather_files)
        if await catalog.families.get(family) is None:
            registers = [self._read(one, family) for one in ids]
            await self._store(family, registers, numbers)
            members = {one.id: await self._add(one) for one in registers}
            made = Family(members, serial=max(numbers, default=0))
            await catalog.families.change(family, lambda now: now or made)
        living = [one for one in (await catalog.members(family)).values() if one]
        for number in {*numbers} - {one.number for each in living for one in each.log}:
            self._volumes.readers.of(family).forget(number)
            self._disk.unlink(folder / "open" / f"{number:06x}")
        for id_ in ids:
            self._disk.unlink(folder / "registers" / id_)
            self._disk.sync_folder(folder / "registers")
        for one in living:
            await self._volumes.route(one.ref).call("checkpoint", True)
            await self._volumes.cleaner.close(one)

    def _gather_files(self) -> list[int]:
        """Put all segments where copies lie, and return their numbers."""
        old, new = self._folder / "segments", self._folder / "open"
        self._disk.make_folder(self._folder, ["segments", "open", "spare"])
        for name in self._disk.entries(old):
            self._disk.rename(old / name, new / name)
        self._disk.sync_folder(new)
        self._disk.sync_folder(old)
        return [int(name, 16) for name in self._disk.entries(new) if "+" not in name]

    def _listing(self, number: int, key: int = 0) -> Listing:
        copy = Copy(Site(self._volumes.cluster.node, NO_DEVICE), f"{number:06x}")
        return Listing(number - 1, number, key, (copy,), quorum=1)

    def _key(self, number: int) -> int:
        head = bytearray(_HEAD.size)
        with closing(self._disk.open(self._folder / "open" / f"{number:06x}")) as file:
            file.read_into(head, 0)
        key, check = _HEAD.unpack(head)
        if check != crc32c(head[:-4]):
            raise DamagedError(f"the head of segment {number:06x} is damaged")
        return int(key)

    def _read(self, id_: str, family: str) -> Register:
        data = read_file(self._disk, self._folder / "registers" / id_, REGISTER_BYTES_MAX)
        try:
            fields = unpack("volumes", id_.encode(), data)
        except BrokenSealError as error:
            raise DamagedError(str(error)) from error
        name, size_bytes, made_s, token, root, position, log, snapshots = fields[2:]
        attachment = Attachment(DEFAULT_ATTACHMENT, token, self._volumes.cluster.node)
        return replace(
            Register(f"{DEFAULT_POOL}/{name}", id_, family, size_bytes, made_s, Phase.READY),
            attachments=(attachment,) if token else (),
            root=root,
            position=position,
            log=tuple(self._listing(one, self._key(one)) for one in log),
            snapshots=tuple(Snapshot(one[0], id_ + one[0], *one[1:]) for one in snapshots),
        )

    async def _store(self, family: str, registers: list[Register], numbers: list[int]) -> None:
        volumes, found = self._volumes, list[Places]()
        reader, blocks = volumes.readers.of(family), volumes.copies.layout.blocks
        for one in (one for each in registers for one in each.log):
            head = ClosedHead(one.serial, np.arange(SEGMENT_BLOCKS_MAX) < blocks).dump()
            data = bytes(await volumes.copies.blocks(one.copies[0], 0, blocks))
            await volumes.cluster.segments.put(object_name(family, one.number), [head, data], None)
        for number in numbers:
            reader.expect(self._listing(number))
        roots = {root for one in registers for root in one.roots}
        await walk(reader, roots, found.append, found.append)
        needed = np.unique(np.concatenate(found))
        for number in numbers:
            await volumes.cleaner.store(family, needed, self._listing(number))

    async def _add(self, new: Register) -> str:
        """Write a register, under a longer name if another node had its own; return its key."""
        held = await self._volumes.catalog.registers.change(new.key, lambda now: now or new)
        if held and held.id == new.id:
            return new.key
        return await self._add(replace(new, key=f"{DEFAULT_POOL}/{new.name[:30]}.{new.id}"))
