"""Keeps disks as volumes of the store, which every node can serve, clone and fence."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import ParamSpec, TypeVar

import trio

from atoll.world import World
from storage.volume.client import VolumeClient
from storage.volume.errors import (
    DamagedError,
    ExistsError,
    FailedError,
    MissingError,
    UnreachableError,
    VolumeError,
)
from storage.volume.model import Limits, Mode, Origin
from storage.volume.nbd.client import ExportError, open_export
from volume.driver.blocks import Blocks
from volume.driver.interface import DriverError, check_fit
from volume.protocol import Open, Room

POOL = "cinder"
PATIENCE_S = 20.0
"""For so long a call is repeated whose outcome is unknown: the `nbd` process may be restarting."""
RETRY_S = 0.5
DEADLINE_S = 120.0
_PART = ".part"

P = ParamSpec("P")
T = TypeVar("T")


class _MissingError(DriverError):
    """There is no such disk."""


class _ExistsError(DriverError):
    """An earlier attempt has made the disk."""


async def _ask(call: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs) -> T:
    """Return what the store answers, or raise its reason as drivers do."""
    patience_s = trio.current_time() + PATIENCE_S
    with trio.move_on_after(DEADLINE_S):
        while True:
            try:
                return await call(*args, **kwargs)
            except MissingError as error:
                raise _MissingError(str(error)) from error
            except ExistsError as error:
                raise _ExistsError(str(error)) from error
            except (VolumeError, DamagedError, FailedError, UnreachableError) as error:
                if not isinstance(error, UnreachableError) or trio.current_time() > patience_s:
                    raise DriverError(str(error)) from error
            await trio.sleep(RETRY_S)
    raise DriverError(f"The store did not answer within {DEADLINE_S:g} s.")


class StoreDriver:
    """See `volume.driver.interface.Driver`."""

    name = "store"
    is_shared = True

    def __init__(self, node: Path, world: World) -> None:
        """Take the data folder of this host's node of the store."""
        self._client = VolumeClient(world.network, node, POOL)
        self._world = world

    async def room(self) -> Room:
        """Return how much there can be."""
        room = await _ask(self._client.room)
        return Room(size_bytes=room.free_bytes + room.stored_bytes, free_bytes=room.free_bytes)

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all disks."""
        found = await _ask(self._client.volumes)
        return {one.name: one.size_bytes for one in found if not one.name.endswith(_PART)}

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk of zeroes."""
        with suppress(_ExistsError):
            await _ask(self._client.create, disk_id, size_bytes)

    async def adopt(self, disk_id: str, size_bytes: int, origin: Origin) -> None:
        """Have a disk that reads through to an object."""
        with suppress(_ExistsError):
            await _ask(self._client.create, disk_id, size_bytes, origin=origin)

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Have a disk that shares its blocks with another one."""
        check_fit((await _ask(self._client.get, source_id)).size_bytes, size_bytes)
        with suppress(_ExistsError):
            await _ask(self._client.clone, source_id, disk_id, size_bytes=size_bytes)

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Make disks as their sources all are at one moment."""

        async def anew() -> None:
            for disk_id in sources:  # of another moment
                await self._remove(disk_id)
            await self._client.clone_together(sources)

        await _ask(anew)

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return what the map of a disk tells."""
        return await _ask(self._client.stamps, disk_id, chunk_bytes)

    @asynccontextmanager
    async def filling(self, disk_id: str, size_bytes: int) -> AsyncIterator[Blocks]:
        """Yield a volume of another name, whose clone becomes the disk."""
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
        """Yield the bytes of a disk, without the limits of its last guest."""
        await self.throttle(disk_id, Limits())
        async with self._opened(disk_id, is_read_only=True) as blocks:
            yield blocks

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk at least so large."""
        if (await _ask(self._client.get, disk_id)).size_bytes < size_bytes:
            await _ask(self._client.resize, disk_id, size_bytes, disconnects=True)

    async def delete(self, disk_id: str) -> None:
        """Have no such disk."""
        await self._remove(disk_id + _PART)
        await self._remove(disk_id)

    async def export(self, order: Open) -> str:
        """Serve a disk. It never takes over: an order may be late, and must then do no harm."""
        mode = Mode.BESIDE if order.is_beside else Mode.ALONE
        names = order.disk_id, order.export_id
        attached = await _ask(self._client.attach, *names, mode, is_read_only=order.is_read_only)
        if attached.uri is None:
            raise DriverError(f"The attachment is served by the node {attached.node}.")
        await self.throttle(order.disk_id, order.limits)
        return attached.uri

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export has a client."""
        found = await _ask(self._client.get, disk_id)
        return any(one.clients for one in found.attachments if one.name == export_id)

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Change the limits of a disk."""
        if (await _ask(self._client.get, disk_id)).limits != limits:
            await _ask(self._client.limit, disk_id, limits)

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """End an export; the store fences a node that does not answer."""
        with suppress(_MissingError):
            await _ask(self._client.detach, disk_id, export_id)

    async def revive(self) -> None:
        """Do nothing: the supervisor restarts the `nbd` process."""
        await trio.lowlevel.checkpoint()

    @asynccontextmanager
    async def _opened(self, name: str, *, is_read_only: bool) -> AsyncIterator[Blocks]:
        own = f"agent-{self._world.random.randbytes(8).hex()}"
        try:
            attached = await _ask(self._client.attach, name, own, is_read_only=is_read_only)
            async with open_export(self._world.network, attached.uri or "") as export:
                yield export
        except ExportError as error:
            raise DriverError(f"The store's volume failed: {error}") from error
        finally:
            with trio.move_on_after(PATIENCE_S, shield=True):
                await self.unexport(name, own)

    async def _remove(self, name: str) -> None:
        with suppress(_MissingError):
            for one in (await _ask(self._client.get, name)).attachments:
                await self.unexport(name, one.name)
            await _ask(self._client.delete, name)
