"""Whole volumes on their way into backups and out of them, as any client could move them.

Commands work on volumes of the scratch pool, which users do not see. So one that is killed leaves
nothing in their way, and `storage.volume.hosting.scratch` gives the room back.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

import trio

from atoll.cluster import read_cluster
from atoll.errors import OperatorError
from atoll.world import World
from storage.auth.users_file import read_users_file
from storage.data_folder import StorageFolder
from storage.model.features import BACKUP_FENCING, BACKUP_PATCHES
from storage.proxy.engine import Engine
from storage.services.account import StoredAccount
from storage.volume.backups import CHUNK_BYTES, Backups, Gap
from storage.volume.client import VolumeClient
from storage.volume.errors import ERRORS, ExistsError, MissingError, NoRoomError
from storage.volume.keys import DataKeys
from storage.volume.model import DEFAULT_POOL, SCRATCH_POOL
from storage.volume.nbd.client import open_export

ATTACHMENT: Final = "command"
UNDO_S_MAX: Final = 30.0


class Frozen(NamedTuple):
    """A scratch volume that nobody writes to."""

    name: str
    size_bytes: int
    uri: str
    is_encrypted: bool


class Scratch:
    """Scratch volumes for those of a pool. Methods raise as those of `VolumeClient`."""

    def __init__(self, world: World, data: Path, pool: str = DEFAULT_POOL) -> None:
        self.client = VolumeClient(world.network, data, SCRATCH_POOL)
        self._users = VolumeClient(world.network, data, pool)
        self._pool = pool
        self._random = world.random

    @asynccontextmanager
    async def frozen(self, name: str, snapshot: str | None) -> AsyncIterator[Frozen]:
        """Yield a clone of a snapshot, or of a volume as it is now."""
        async with self._name() as own:
            made = await self._users.clone(
                name, own, snapshot=snapshot, into=SCRATCH_POOL, encrypts=False
            )
            attached = await self.client.attach(own, ATTACHMENT, is_read_only=True)
            yield Frozen(own, made.size_bytes, attached.uri or "", made.is_encrypted)

    @asynccontextmanager
    async def filling(
        self, new: str | None, size_bytes: int, data_bytes: int, *, encrypts: bool = False
    ) -> AsyncIterator[str]:
        """Yield the URI of zeroes. If the block ends well, they become a new volume, if named."""
        room = await self._users.room()
        if new is not None:
            with suppress(MissingError):
                await self._users.get(new)
                raise ExistsError(f"there is a volume {new!r} already")
            if 0 < room.quota_bytes < room.provisioned_bytes + size_bytes:
                raise NoRoomError(f"{size_bytes} bytes more exceed the quota of {room.quota_bytes}")
        if data_bytes > (free_bytes := room.free_bytes):
            raise NoRoomError(f"that needs room for {data_bytes} bytes, and {free_bytes} are free")
        async with self._name() as own:
            await self.client.create(own, size_bytes, is_encrypted=encrypts or None)
            yield (await self.client.attach(own, ATTACHMENT)).uri or ""
            if new is not None:
                await self.client.clone(own, new, into=self._pool, encrypts=False)

    @asynccontextmanager
    async def _name(self) -> AsyncIterator[str]:
        """Yield the name for a volume that is deleted afterwards: now, or else by the cloud."""
        name = self._random.randbytes(8).hex()
        try:
            yield name
        finally:
            with trio.move_on_after(UNDO_S_MAX, shield=True), suppress(*ERRORS):
                await self.client.detach(name, ATTACHMENT)
                await self.client.delete(name)


class Archive:
    """The backups of `atoll volume`, which lie in the account of the first user.

    Methods raise as those of `Backups` and `VolumeClient`.
    """

    def __init__(self, world: World, data: Path, store: Engine, pool: str = DEFAULT_POOL) -> None:
        user = next(iter(read_users_file(StorageFolder(data).users, world).values()), None)
        if user is None:
            raise OperatorError("backups belong to the first user, and users.toml has none")

        async def engine() -> Engine:
            return store

        cluster = read_cluster(world.disk, data)
        account = StoredAccount(user.account, engine)
        self.backups = Backups(
            account,
            world,
            cloud=cluster.cluster_id if cluster else "",
            uses_patches=store.features.is_active(BACKUP_PATCHES),
            uses_fencing=store.features.is_active(BACKUP_FENCING),
            keys=DataKeys.of_node(world, data),
        )
        self._world = world
        self._scratch = Scratch(world, data, pool)

    async def make(self, name: str, snapshot: str | None, backup: str, *, is_full: bool) -> int:
        """Back up a snapshot, or a volume as it is now; return how many bytes were stored."""
        async with (
            self._scratch.frozen(name, snapshot) as state,
            open_export(self._world.network, state.uri) as export,
        ):
            stamps = await self._scratch.client.stamps(state.name, CHUNK_BYTES)
            return await self.backups.make(
                backup,
                export,
                state.size_bytes,
                is_full=is_full,
                volume=name,
                stamps=stamps,
                is_encrypted=state.is_encrypted,
            )

    async def restore(self, backup: str, new: str, *, is_partial: bool = False) -> list[Gap]:
        """Make a volume of a backup; see `Backups.restore`."""
        found = await self.backups.get(backup)
        async with (
            self._scratch.filling(
                new, found.size_bytes, found.data_bytes, encrypts=bool(found.key)
            ) as uri,
            open_export(self._world.network, uri) as export,
        ):
            return await self.backups.restore(found, export, is_partial=is_partial)

    async def rehearse(self, backup: str) -> None:
        """Restore a backup to a scratch volume, compare its hashes, and date the proof."""
        found = await self.backups.get(backup)
        room_bytes = 2 * found.data_bytes  # guests come first
        async with (
            self._scratch.filling(
                None, found.size_bytes, room_bytes, encrypts=bool(found.key)
            ) as uri,
            open_export(self._world.network, uri) as export,
        ):
            await self.backups.rehearse(backup, export)
