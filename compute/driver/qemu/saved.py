"""The memory file of a suspended guest: a migration stream, followed by its BLAKE3 digest."""

from __future__ import annotations

from pathlib import Path

import trio
from blake3 import blake3
from typing_extensions import Buffer

from atoll.world import File, World

_PIECE_SIZE_BYTES = 2**20
_DIGEST_SIZE_BYTES = 32


class SavedState:
    """A memory file as a `Stream`, either written or read. Methods raise `DiskError`."""

    def __init__(self, world: World, file: File) -> None:
        self._world = world
        self._file = file
        self._hash = blake3()
        self._offset = 0

    async def send(self, data: Buffer, /) -> None:
        """Append bytes."""
        self._hash.update(bytes(data))
        await self._world.threads.run(self._file.write, data)

    async def keep(self, path: Path) -> None:
        """Append the digest and link the file to `path`, durably. On cancel: it may be linked."""

        def finish() -> None:
            self._file.write(self._hash.digest())
            self._file.sync()
            self._file.link(path)
            self._file.sync()  # persists its link count
            self._world.disk.sync_folder(path.parent)

        await self._world.threads.run(finish)

    async def is_intact(self) -> bool:
        """Return whether the contents match the digest, and rewind to the start."""
        while data := await self.receive():
            self._hash.update(data)
        digest = bytearray(_DIGEST_SIZE_BYTES)
        self._file.read_into(digest, self._offset)
        self._offset = 0
        return digest == self._hash.digest()

    async def receive(self) -> bytes:
        """Return the next bytes; empty at the end."""
        rest_bytes = self._file.size() - _DIGEST_SIZE_BYTES - self._offset
        data = bytearray(max(0, min(rest_bytes, _PIECE_SIZE_BYTES)))
        size_bytes = await self._world.threads.run(self._file.read_into, data, self._offset)
        self._offset += size_bytes
        return bytes(data[:size_bytes])

    async def aclose(self) -> None:
        """Close the file. If it was never linked, that deletes it."""
        self._file.close()
        await trio.lowlevel.checkpoint()
