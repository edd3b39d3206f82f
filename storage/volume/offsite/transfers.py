"""Moves volumes into backups and out of them, through scratch volumes of the local node."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Protocol

from atoll.world import World
from storage.volume.backups import Gap
from storage.volume.copying import Scratch
from storage.volume.errors import MissingError
from storage.volume.model import CINDER_POOL
from storage.volume.nbd.client import open_export
from storage.volume.offsite.model import BackupSubject
from storage.volume.offsite.repository import (
    CHUNK_BYTES,
    BackupSummary,
    FrozenVolume,
    OffsiteRepository,
)


class VolumeAccess(Protocol):
    """What a scheduler needs of volumes."""

    def freeze(self, subject: BackupSubject) -> AbstractAsyncContextManager[FrozenVolume]:
        """Yield a volume as it is now, while its guests continue to write."""

    async def rehearse(self, repository: OffsiteRepository, backup: BackupSummary) -> None:
        """Restore a backup to a scratch volume, and compare all of it."""


class OffsiteTransfers:
    """Implements `VolumeAccess`. Methods raise as `VolumeClient` does, and ExportError."""

    def __init__(self, world: World, data: Path) -> None:
        self._world = world
        self._data = data

    @asynccontextmanager
    async def freeze(self, subject: BackupSubject) -> AsyncIterator[FrozenVolume]:
        """Yield a clone of a volume."""
        scratch = Scratch(self._world, self._data, subject.pool)
        async with AsyncExitStack() as stack:
            try:
                clone = await stack.enter_async_context(scratch.frozen(subject.disk, None))
            except MissingError as error:
                moved = ", or has left the store back end" if subject.pool == CINDER_POOL else ""
                raise MissingError(f"the volume was deleted{moved}; unschedule it") from error
            export = await stack.enter_async_context(open_export(self._world.network, clone.uri))
            stamps = await scratch.client.stamps(clone.name, CHUNK_BYTES)
            yield FrozenVolume(subject, export, clone.size_bytes, stamps, clone.is_encrypted)

    async def restore(
        self,
        repository: OffsiteRepository,
        backup: BackupSummary,
        pool: str,
        name: str,
        *,
        is_partial: bool = False,
    ) -> list[Gap]:
        """Create a volume from a backup. On cancel, and on failure: there is no such volume."""
        scratch = Scratch(self._world, self._data, pool)
        async with (
            scratch.filling(
                name, backup.size_bytes, backup.data_bytes, encrypts=backup.is_encrypted
            ) as uri,
            open_export(self._world.network, uri) as export,
        ):
            return await repository.restore(backup, export, is_partial=is_partial)

    async def rehearse(self, repository: OffsiteRepository, backup: BackupSummary) -> None:
        """Restore a backup to a scratch volume, and compare all of it."""
        free_bytes_min = 2 * backup.data_bytes  # guests come first
        scratch = Scratch(self._world, self._data)
        async with (
            scratch.filling(
                None, backup.size_bytes, free_bytes_min, encrypts=backup.is_encrypted
            ) as uri,
            open_export(self._world.network, uri) as export,
        ):
            await repository.restore(backup, export)
            await repository.compare(backup, export)
