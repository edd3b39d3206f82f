"""Stores disks as files in a folder: `disks/ID.raw` or `disks/ID.qcow2`.

Files with other names are incomplete. The format is taken from the name, never from the content,
which a guest controls. Exports have their own folder; see `export`.

The folder may be on NFS and hang with its server, so each operation first touches it in a thread.
On file systems with reflinks (XFS, Btrfs), a clone is instant and initially takes no space.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TypeVar
from weakref import WeakValueDictionary

import trio

from atoll.qmp import QmpError
from atoll.world import DiskError, World
from storage.volume.model import Limits
from volume.driver.blocks import Blocks, create_file, open_file
from volume.driver.files.export import Export, sockets_folder
from volume.driver.files.program import run
from volume.driver.interface import DriverError, check_fit
from volume.protocol import Capacity, Open

DEADLINE_S = 3600.0
THREADS_MAX = 8
_RAW, _QCOW2 = ".raw", ".qcow2"
_QCOW2_SIZE = slice(24, 32)

T = TypeVar("T")


class FilesDriver:
    """See `volume.driver.interface.Driver`."""

    name = "files"
    is_shared = False

    def __init__(self, folder: Path, exports: Path, world: World, disk_format: str = "raw") -> None:
        """Use a folder. Incomplete disks in it are deleted at the first operation.

        Args:
            folder: must not be shared with another driver.
            exports: the folder for the state of export processes.
            disk_format: the format of new disks, "raw" or "qcow2".
        """
        self._disks, self._exports = folder / "disks", exports
        self._suffix = f".{disk_format}"
        self._world = replace(world, threads=world.threads.limited(THREADS_MAX))
        self._files = world.disk
        self._serving = trio.Lock()
        self._copying: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()
        self._preparing, self._is_prepared = trio.Lock(), False
        for path, mode in ((exports, 0o700), (sockets_folder(exports), 0o711)):
            self._files.make_folder(path)
            path.chmod(mode)
        for export_id in self._files.entries(exports):  # earlier releases let everyone connect
            with suppress(OSError):  # a grant that cannot be applied leaves the socket closed
                self._export(export_id).restrict()

    def _prepare(self) -> None:
        self._files.make_folder(self._disks)
        for name in self._files.entries(self._disks):
            is_open = name.startswith(".")  # NFS renames what is deleted while it is open
            if not is_open and not name.endswith((_RAW, _QCOW2)):
                self._files.unlink(self._disks / name)
        self._is_prepared = True

    async def _in_thread(self, function: Callable[..., T], *arguments: object) -> T:
        """Run a function that reads the folder in a thread. On cancel: the thread is abandoned."""
        with _driver_errors():
            async with self._preparing:
                if not self._is_prepared:
                    await self._world.threads.run(self._prepare)
            return await self._world.threads.run_apart(function, *arguments)

    async def capacity(self) -> Capacity:
        """Return the total and the free capacity."""
        stats = await self._in_thread(os.statvfs, self._disks)
        return Capacity(
            size_bytes=stats.f_blocks * stats.f_frsize, free_bytes=stats.f_bavail * stats.f_frsize
        )

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all disks."""

        def sizes() -> dict[str, int]:
            found = {}
            for path in (self._disks / name for name in self._files.entries(self._disks)):
                if path.suffix in (_RAW, _QCOW2):
                    with suppress(FileNotFoundError):  # another task has just deleted it
                        found[path.stem] = _size(path)
            return found

        return await self._in_thread(sizes)

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Create an empty disk."""
        async with self.filling(disk_id, size_bytes):
            pass

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Clone a disk. If it is exported, its export process does the copying."""
        source = await self._path(source_id)
        async with self._creating(disk_id) as raw:
            check_fit(_size(source), size_bytes)
            if exports := self._exports_of(source_id):
                await create_file(raw, _size(source), self._world)
                async with self._serving:
                    await exports[0].start(source)
                async with self._copying.setdefault(source_id, trio.Lock()):
                    await exports[0].copy(raw)
            elif source.suffix == _RAW:
                words = ("cp", "--reflink=auto", "--sparse=always", "--")
                await run(*words, source, raw, deadline_s=DEADLINE_S)
            else:
                await _convert(source, "qcow2", raw, "raw")
            os.truncate(raw, size_bytes)

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Raise DriverError: separate processes export the disks, so there is no common instant."""
        raise DriverError("The files driver cannot clone several disks at once.")

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return no stamps, because files do not track changes."""
        await trio.lowlevel.checkpoint()
        return {}

    @asynccontextmanager
    async def filling(self, disk_id: str, size_bytes: int) -> AsyncIterator[Blocks]:
        """Yield a zeroed file that becomes a disk on success."""
        async with self._creating(disk_id) as raw:
            await create_file(raw, size_bytes, self._world)
            with open_file(raw, self._world) as blocks:
                yield blocks

    @asynccontextmanager
    async def reading(self, disk_id: str) -> AsyncIterator[Blocks]:
        """Open a disk for reading."""
        path = await self._path(disk_id)
        with self._scratch() as raw:
            if path.suffix == _QCOW2:
                await _convert(path, "qcow2", raw, "raw")
            with open_file(path if path.suffix == _RAW else raw, self._world) as blocks:
                yield blocks

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Extend a disk to at least a size."""
        path = await self._path(disk_id)
        if await self._in_thread(_size, path) < size_bytes:
            async with self._paused(disk_id):
                command = ("qemu-img", "resize", "-q", "-f", path.suffix[1:], path, str(size_bytes))
                await run(*command, deadline_s=DEADLINE_S)
                await self._sync(path)

    async def delete(self, disk_id: str) -> None:
        """Delete a disk and its exports."""
        for export in self._exports_of(disk_id):
            await self.unexport(disk_id, export.id)
        with _driver_errors():
            await self._world.threads.run(self._files.unlink, await self._path(disk_id))

    async def export(self, task: Open) -> str:
        """Export a disk from a daemon process of its own."""
        export, path = self._export(task.export_id), await self._path(task.disk_id)
        async with self._serving:
            if others := [one for one in self._exports_of(task.disk_id) if one.id != export.id]:
                raise DriverError(f"The disk is already exported for attachment {others[0].id}.")
            with _driver_errors():
                path.stat()
                if export.disk_id() != task.disk_id:  # it exported the disk that this one replaces
                    await export.end()
                export.record(task)
                await export.start(path)
        return export.uri

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export has a client."""
        async with self._serving:
            with _driver_errors():
                return self._export(export_id).is_connected()

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Change the I/O limits of an exported disk."""
        for export in self._exports_of(disk_id):
            if (task := export.task()).limits != limits:
                async with self._paused(disk_id):
                    export.record(task.model_copy(update={"limits": limits}))

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """Close an export."""
        export = self._export(export_id)
        async with self._serving:
            with _driver_errors():
                if export.disk_id() in ("", disk_id):
                    await export.end()

    async def revive(self) -> None:
        """Restart the exports whose process has died."""
        problems = []
        async with self._serving:
            for export in map(self._export, self._files.entries(self._exports)):
                try:
                    with _driver_errors():
                        if (disk_id := export.disk_id()) and not export.is_served():
                            await export.start(await self._path(disk_id))
                except DriverError as error:
                    problems.append(f"{export.id}: {error}")
        if problems:
            raise DriverError("; ".join(problems))

    @asynccontextmanager
    async def _paused(self, disk_id: str) -> AsyncIterator[None]:
        """Stop a disk's export processes during the block. Guests wait and then reconnect."""
        async with self._serving:
            with _driver_errors():
                for export in self._exports_of(disk_id):
                    await export.stop()
                yield
                for export in self._exports_of(disk_id):
                    await export.start(await self._path(disk_id))

    @asynccontextmanager
    async def _creating(self, disk_id: str) -> AsyncIterator[Path]:
        """Yield the path for a raw file that becomes a disk on success."""
        path = await self._path(disk_id)
        with self._scratch() as raw, self._scratch() as packed:
            yield raw
            if path.exists():
                return
            if path.suffix == _QCOW2:
                await _convert(raw, "raw", packed, "qcow2")
            complete = raw if path.suffix == _RAW else packed
            await self._sync(complete)
            await self._world.threads.run(self._files.rename, complete, path)
            await self._world.threads.run(self._files.sync_folder, self._disks)

    @contextmanager
    def _scratch(self) -> Iterator[Path]:
        path = self._disks / f"{self._world.random.randbytes(8).hex()}.part"
        with _driver_errors():
            try:
                yield path
            finally:
                self._files.unlink(path)

    async def _sync(self, path: Path) -> None:
        with open_file(path, self._world) as blocks:
            await blocks.flush()

    def _exports_of(self, disk_id: str) -> list[Export]:
        exports = map(self._export, self._files.entries(self._exports))
        return [one for one in exports if one.disk_id() == disk_id]

    def _export(self, export_id: str) -> Export:
        return Export(self._exports / export_id, self._world)

    async def _path(self, disk_id: str) -> Path:
        paths = [self._disks / f"{disk_id}{suffix}" for suffix in (self._suffix, _RAW, _QCOW2)]
        return await self._in_thread(next, filter(Path.exists, paths), paths[0])


def _size(path: Path) -> int:
    if path.suffix == _RAW:
        return path.stat().st_size
    with path.open("rb") as file:
        return int.from_bytes(file.read(_QCOW2_SIZE.stop)[_QCOW2_SIZE], "big")


async def _convert(source: Path, source_format: str, target: Path, target_format: str) -> None:
    formats = ("-f", source_format, "-O", target_format)
    await run("qemu-img", "convert", *formats, source, target, deadline_s=DEADLINE_S)


@contextmanager
def _driver_errors() -> Iterator[None]:
    """Convert file system and QMP errors to DriverError."""
    try:
        yield
    except FileNotFoundError as error:
        raise DriverError(f"There is no file {error.filename}.") from error
    except (OSError, DiskError, QmpError) as error:
        raise DriverError(str(error)) from error
