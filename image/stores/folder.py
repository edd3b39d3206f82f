"""Stores images as files in a folder. A file gets its name only once it is complete."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import TypeVar

from atoll.failures import NotFoundError, UnavailableError
from atoll.jobs.job import Sink
from atoll.world import DiskError, World
from image.stores.interface import PIECE_SIZE_BYTES, Chunks

T = TypeVar("T")


class FolderStore:
    """See `image.stores.interface.Store`."""

    def __init__(self, world: World, folder: Path) -> None:
        self._disk = world.disk
        self._threads = world.threads
        self._folder = folder

    async def write(self, name: str, chunks: Chunks, _size_bytes: int | None) -> None:
        """Write an image's data."""
        await self._run(self._disk.make_folder, self._folder)
        with closing(await self._run(self._disk.create, self._folder)) as file:
            async for chunk in chunks:
                await self._run(file.write, chunk)
            await self._run(file.sync)
            await self._run(file.link, self._folder / name)
        await self._run(self._disk.sync_folder, self._folder)

    async def read(self, name: str, start: int, stop: int, sink: Sink) -> None:
        """Pass a range to a sink."""
        buffer = memoryview(bytearray(PIECE_SIZE_BYTES))
        with closing(await self._run(self._disk.open, self._folder / name)) as file:
            while size := await self._run(file.read_into, buffer[: stop - start], start):
                await sink(buffer[:size])
                start += size

    async def delete(self, name: str) -> None:
        """Remove a file."""
        await self._run(self._disk.unlink, self._folder / name)

    async def _run(self, function: Callable[..., T], *arguments: object) -> T:
        try:
            return await self._threads.run(function, *arguments)
        except FileNotFoundError as error:
            raise NotFoundError("file", str(error.filename)) from error
        except (DiskError, OSError) as error:
            raise UnavailableError(f"The folder cannot be used: {error}.") from error
