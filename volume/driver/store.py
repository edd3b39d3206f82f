"""The `store` driver: disks are block store volumes, which any node can export and fence."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import ParamSpec, TypeVar

import trio

from atoll.world import World
from storage.volume.client import VolumeClient
from storage.volume.errors import (
    ERRORS,
    DamagedError,
    ExistsError,
    FailedError,
    MissingError,
    UnreachableError,
    VolumeError,
)
from storage.volume.model import CINDER_POOL, Limits, Mode, Origin
from storage.volume.nbd.client import ExportError, open_export
from volume.driver.blocks import Blocks
from volume.driver.interface import DriverError, check_fit
from volume.protocol import Capacity, Open

POOL = CINDER_POOL
RETRIES_S = 20.0
"""How long a call with an unknown outcome is retried; the `nbd` process may be restarting."""
RETRY_S = 0.5
DEADLINE_S = 120.0
_PART = ".part"

P = ParamSpec("P")
T = TypeVar("T")


class _NotFoundError(DriverError):
    """The disk does not exist."""


class _ExistsError(DriverError):
    """An earlier attempt has created the disk."""


async def _call(call: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call the block store with retries, and convert its errors to DriverError."""
    retry_until_s = trio.current_time() + RETRIES_S
    with trio.move_on_after(DEADLINE_S):
        while True:
            try:
                return await call(*args, **kwargs)
            except MissingError as error:
                raise _NotFoundError(str(error)) from error
            except ExistsError as error:
                raise _ExistsError(str(error)) from error
            except (VolumeError, DamagedError, FailedError, UnreachableError) as error:
                if not isinstance(error, UnreachableError) or trio.current_time() > retry_until_s:
                    raise DriverError(str(error)) from error
            await trio.sleep(RETRY_S)
    raise DriverError(f"The store did not answer within {DEADLINE_S:g} s.")


class StoreDriver:
    """See `volume.driver.interface.Driver`."""

    name = "store"
    is_shared = True

    def __init__(self, node: Path, world: World, *, encrypts: bool = False) -> None:
        """Use the storage node whose data folder is `node`."""
        self._client = VolumeClient(world.network, node, POOL)
        self._node, self._world, self._encrypts = node, world, encrypts

    def encrypting(self) -> StoreDriver:
        """Return a driver of the same disks whose new disks are encrypted."""
        return StoreDriver(self._node, self._world, encrypts=True)

    async def is_encrypted(self, disk_id: str) -> bool:
        """Return whether a disk is encrypted."""
        return (await _call(self._client.get, disk_id)).is_encrypted

    async def rewrite(self, disk_id: str) -> None:
        """Write a disk's data again. That may take longer than `DEADLINE_S`."""
        try:
            await self._client.flatten(disk_id)
        except ERRORS as error:
            raise DriverError(str(error)) from error

    async def capacity(self) -> Capacity:
        """Return the total and the free capacity."""
        usage = await _call(self._client.room)
        return Capacity(
            size_bytes=usage.free_bytes + usage.stored_bytes, free_bytes=usage.free_bytes
        )

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all disks."""
        volumes = await _call(self._client.volumes)
        return {one.name: one.size_bytes for one in volumes if not one.name.endswith(_PART)}

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Create an empty disk."""
        with suppress(_ExistsError):
            await _call(self._client.create, disk_id, size_bytes, is_encrypted=self._encrypts)

    async def adopt(self, disk_id: str, size_bytes: int, origin: Origin) -> None:
        """Create a disk that reads an object in place."""
        with suppress(_ExistsError):
            await _call(self._client.create, disk_id, size_bytes, origin=origin, is_encrypted=False)

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Create a copy-on-write clone."""
        check_fit((await _call(self._client.get, source_id)).size_bytes, size_bytes)
        with suppress(_ExistsError):
            await _call(
                self._client.clone,
                source_id,
                disk_id,
                size_bytes=size_bytes,
                encrypts=self._encrypts,
            )

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Clone several disks at the same instant."""

        async def replace_all() -> None:
            for disk_id in sources:  # clones from an earlier attempt show another instant
                await self._remove(disk_id)
            await self._client.clone_together(sources)

        await _call(replace_all)

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return the version stamps from the disk's block map."""
        return await _call(self._client.stamps, disk_id, chunk_bytes)

    @asynccontextmanager
    async def filling(self, disk_id: str, size_bytes: int) -> AsyncIterator[Blocks]:
        """Yield a temporary volume, which is cloned to the disk on success."""
        part = disk_id + _PART
        await self._remove(part)
        await self.create(part, size_bytes)
        async with self._opened(part, is_read_only=False) as blocks:
            yield blocks
            await blocks.flush()
        await self.clone(disk_id, size_bytes, part)
        await self._remove(part)

    @asynccontextmanager
    async def reading(self, disk_id: str) -> AsyncIterator[Blocks]:
        """Open a disk for reading, without the I/O limits of its last attachment."""
        await self.throttle(disk_id, Limits())
        async with self._opened(disk_id, is_read_only=True) as blocks:
            yield blocks

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Extend a disk to at least a size."""
        if (await _call(self._client.get, disk_id)).size_bytes < size_bytes:
            await _call(self._client.resize, disk_id, size_bytes, disconnects=True)

    async def delete(self, disk_id: str) -> None:
        """Delete a disk and its exports."""
        await self._remove(disk_id + _PART)
        await self._remove(disk_id)

    async def export(self, task: Open) -> str:
        """Export a disk. Never takes over an export, because a delayed task must be harmless."""
        mode = Mode.BESIDE if task.is_beside else Mode.ALONE
        names = task.disk_id, task.export_id
        attached = await _call(self._client.attach, *names, mode, is_read_only=task.is_read_only)
        if attached.uri is None:
            raise DriverError(f"The attachment is served by the node {attached.node}.")
        await self.throttle(task.disk_id, task.limits)
        return attached.uri

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export has a client."""
        volume = await _call(self._client.get, disk_id)
        return any(one.clients for one in volume.attachments if one.name == export_id)

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Change the limits of a disk."""
        if (await _call(self._client.get, disk_id)).limits != limits:
            await _call(self._client.limit, disk_id, limits)

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """Close an export; the block store fences a node that does not respond."""
        with suppress(_NotFoundError):
            await _call(self._client.detach, disk_id, export_id)

    async def revive(self) -> None:
        """Do nothing: the supervisor restarts the `nbd` process."""
        await trio.lowlevel.checkpoint()

    @asynccontextmanager
    async def _opened(self, name: str, *, is_read_only: bool) -> AsyncIterator[Blocks]:
        own = f"agent-{self._world.random.randbytes(8).hex()}"
        try:
            attached = await _call(self._client.attach, name, own, is_read_only=is_read_only)
            async with open_export(self._world.network, attached.uri or "") as export:
                yield export
        except ExportError as error:
            raise DriverError(f"The store's volume failed: {error}") from error
        finally:
            with trio.move_on_after(RETRIES_S, shield=True):
                await self.unexport(name, own)

    async def _remove(self, name: str) -> None:
        with suppress(_NotFoundError):
            for attachment in (await _call(self._client.get, name)).attachments:
                await self.unexport(name, attachment.name)
            await _call(self._client.delete, name)
