"""Whole volumes on their way into backups and out of them, as any client could move them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import trio

from atoll.errors import OperatorError
from atoll.world import World
from storage.auth.users_file import read_users_file
from storage.data_folder import StorageFolder
from storage.proxy.engine import Engine
from storage.services.account import StoredAccount
from storage.volume.backups import Backups
from storage.volume.client import VolumeClient
from storage.volume.errors import MissingError, NoRoomError
from storage.volume.model import SnapshotInfo
from storage.volume.nbd.client import open_export

FILLING: Final = "filling"
"""The attachment of a volume that is not whole yet. If its maker is killed, it keeps guests off."""
REHEARSAL_POOL: Final = "rehearsal"
UNDO_S_MAX: Final = 30.0


@asynccontextmanager
async def frozen(
    world: World, client: VolumeClient, name: str, snapshot: str | None
) -> AsyncIterator[SnapshotInfo]:
    """Yield a snapshot; for None, one of the present state that is deleted afterwards."""
    kept = f"copy.{world.random.randbytes(4).hex()}" if snapshot is None else snapshot
    volume = await (client.snapshot(name, kept) if snapshot is None else client.get(name))
    found = next((one for one in volume.snapshots if one.name == kept), None)
    if found is None:
        raise MissingError(f"{name} has no snapshot {kept!r}")
    try:
        yield found
    finally:
        if snapshot is None:
            with trio.move_on_after(UNDO_S_MAX, shield=True):
                await client.delete(name, kept)


@asynccontextmanager
async def filling(
    client: VolumeClient, name: str, size_bytes: int, data_bytes: int, *, keeps: bool = True
) -> AsyncIterator[str]:
    """Make a volume, and yield the URI to fill it by. If that fails, there is none."""
    if data_bytes > (free_bytes := (await client.room()).free_bytes):
        raise NoRoomError(f"that needs room for {data_bytes} bytes, and {free_bytes} are free")
    await client.create(name, size_bytes)
    is_whole = False
    try:
        yield (await client.attach(name, FILLING)).uri or ""
        is_whole = True
    finally:
        with trio.move_on_after(UNDO_S_MAX, shield=True):
            await client.detach(name, FILLING)
            if not (is_whole and keeps):
                await client.delete(name)


class Archive:
    """The backups of `atoll volume`, which lie in the account of the first user.

    Methods raise as those of `Backups` and `VolumeClient`.
    """

    def __init__(self, world: World, data: Path, store: Engine) -> None:
        user = next(iter(read_users_file(StorageFolder(data).users, world).values()), None)
        if user is None:
            raise OperatorError("backups belong to the first user, and users.toml has none")

        async def engine() -> Engine:
            return store

        self.backups = Backups(StoredAccount(user.account, engine), world)
        self._world = world
        self._client = VolumeClient(world.network, data)
        self._scratch = VolumeClient(world.network, data, REHEARSAL_POOL)

    async def make(self, name: str, snapshot: str | None, backup: str, *, is_full: bool) -> int:
        """Back up a snapshot, or a volume as it is now; return how many bytes were stored."""
        async with (
            frozen(self._world, self._client, name, snapshot) as state,
            open_export(self._world.network, state.uri) as export,
        ):
            return await self.backups.make(backup, export, state.size_bytes, is_full=is_full)

    async def restore(self, backup: str, new: str) -> None:
        """Make a volume of a backup."""
        found = await self.backups.get(backup)
        async with (
            filling(self._client, new, found.size_bytes, found.data_bytes) as uri,
            open_export(self._world.network, uri) as export,
        ):
            await self.backups.restore(found, export)

    async def rehearse(self, backup: str) -> None:
        """Restore a backup to a scratch volume, compare its hashes, and date the proof."""
        found = await self.backups.get(backup)
        await self.drop_scratch()
        room_bytes = 2 * found.data_bytes  # guests come first
        name = self._world.random.randbytes(8).hex()
        async with (
            filling(self._scratch, name, found.size_bytes, room_bytes, keeps=False) as uri,
            open_export(self._world.network, uri) as export,
        ):
            await self.backups.rehearse(backup, export)

    async def drop_scratch(self) -> None:
        """Remove what rehearsals left that were killed on this node."""
        for one in await self._scratch.volumes():
            if not one.clients and all(each.uri for each in one.attachments):
                await self._scratch.detach(one.name, FILLING)
                await self._scratch.delete(one.name)
