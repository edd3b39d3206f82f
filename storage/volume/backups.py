"""Backups of volumes, as objects that any node can read.

A backup is a list of chunks. Chunks are named by what they hold, so a backup takes only the room of
what no other one has, and each of them can go at any time.

    volumes/NAME        the list: version, size of the volume, when, and the chunks' names
    chunks/HASH         4 MiB of a volume
    proofs/NAME         its date tells when the backup was last restored and compared
    making/ID           somebody makes a backup, and relies on chunks that are there
    removing/ID         somebody removes chunks that no backup needs

Whoever begins either says so first, and then looks whether the other is under way.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, Protocol

import msgpack
import trio
from blake3 import blake3
from pydantic import TypeAdapter

from atoll.errors import OperatorError
from atoll.failures import NotFoundError
from atoll.object_store import Account, StoredObject
from atoll.world import World, wall_s
from storage.volume.export import Extent
from storage.volume.model import NAME

CONTAINER: Final = "volume-backups"
VERSION: Final = 1
CHUNK_BYTES: Final = 4 * 2**20
LOOK_AHEAD_BYTES: Final = 2**30
STALE_S: Final = 24 * 3600
"""After which a sign is that of somebody who died."""
UNSIGN_S_MAX: Final = 10.0
RENEW_CHUNKS: Final = 1000
_LISTS, _CHUNKS, _MAKING, _REMOVING = "volumes/", "chunks/", "making/", "removing/"
_PROOFS: Final = "proofs/"


class Source(Protocol):
    """Bytes to back up, such as those of an `ExportClient`."""

    async def read(self, offset: int, size_bytes: int, /) -> bytes | memoryview:
        """Return some."""

    async def extents(self, offset: int, size_bytes: int, /) -> Sequence[Extent]:
        """Tell of the first of some bytes, or of more, whether they are holes."""


class Sink(Protocol):
    """Zeroes to restore to."""

    async def write(self, offset: int, data: bytes, /) -> None:
        """Write bytes."""

    async def flush(self) -> None:
        """Have them last."""


class Scratch(Source, Sink, Protocol):
    """Zeroes to restore to, and to read back."""


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup.

    Attributes:
        size_bytes: of the volume.
        made_s: when, in seconds since 1970.
        chunks: hashes of its parts; empty for zeroes.
    """

    size_bytes: int
    made_s: int
    chunks: Sequence[bytes]

    @property
    def data_bytes(self) -> int:
        """How much restoring it writes, at most."""
        return sum(CHUNK_BYTES for one in self.chunks if one)


_Renew = Callable[[], Awaitable[None]]


class Backups:
    """The backups in an account."""

    def __init__(self, account: Account, world: World, *, is_alone: bool = False) -> None:
        """Take the account. Who is alone never makes and removes at once, and needs no signs."""
        self._is_alone = is_alone
        self._account = account
        self._world = world

    async def names(self) -> list[StoredObject]:
        """Return the lists of all backups, whose names are theirs."""
        return await self._all(_LISTS)

    async def proofs(self) -> dict[str, float | None]:
        """Return when each backup was last rehearsed, in seconds since 1970; None for never."""
        dates = {one.name.removeprefix(_PROOFS): one.modified_s for one in await self._all(_PROOFS)}
        names = (one.name.removeprefix(_LISTS) for one in await self.names())
        return {name: dates.get(name) for name in names}

    async def make(
        self,
        name: str,
        export: Source,
        size_bytes: int,
        *,
        is_full: bool = False,
        parent: str = "",
        changed: Sequence[tuple[int, int]] = (),
    ) -> int:
        """Back up an export that does not change; return how many bytes were stored.

        A full backup relies on no chunk that is there, and so replaces damaged ones.
        Otherwise, if the export differs from the backup `parent` only in the ranges `changed`
        (offset and size), nothing else is read.

        On cancel, and on failure: there is no backup, but chunks that the next one can use.

        Raises:
            OperatorError: there is one of that name, or chunks are being removed.
            ExportError: the volume cannot be read.
            Failure: the store cannot take it.
        """
        if not NAME.fullmatch(name):
            raise OperatorError(f"{name!r} is no name for a backup")
        if any(one.name == _LISTS + name for one in await self.names()):
            raise OperatorError(f"there is a backup {name!r} already")
        async with self._sign(_MAKING, _REMOVING) as renew:
            known = set() if is_full else {one.name for one in await self._all(_CHUNKS)}
            same = await self._unchanged(parent, changed, known) if parent and not is_full else {}
            chunks: list[bytes] = []
            new_bytes, source = 0, _Chunks(export, size_bytes)
            for offset in range(0, size_bytes, CHUNK_BYTES):
                if len(chunks) % RENEW_CHUNKS == 0:
                    await renew()
                if len(chunks) in same and offset + CHUNK_BYTES <= size_bytes:
                    chunks.append(same[len(chunks)])
                    continue
                data = await source.read(offset)
                digest = blake3(data).digest() if data else b""
                chunks.append(digest)
                if digest and _CHUNKS + digest.hex() not in known:
                    await self._put(_CHUNKS + digest.hex(), data)
                    known.add(_CHUNKS + digest.hex())
                    new_bytes += len(data)
            await self._account.delete(CONTAINER, _PROOFS + name)  # of an earlier one
            made_s = int(wall_s(self._world.clock))
            await self._put(_LISTS + name, msgpack.packb((VERSION, size_bytes, made_s, chunks)))
        return new_bytes

    async def _unchanged(
        self, parent: str, changed: Sequence[tuple[int, int]], known: set[str]
    ) -> dict[int, bytes]:
        """Return the hashes of a backup's whole chunks that are stored and did not change."""
        try:
            old = await self.get(parent)
        except OperatorError:
            return {}
        whole = enumerate(old.chunks[: old.size_bytes // CHUNK_BYTES])
        same = {number: one for number, one in whole if not one or _CHUNKS + one.hex() in known}
        for offset, size_bytes in changed:
            for number in range(offset // CHUNK_BYTES, -(-(offset + size_bytes) // CHUNK_BYTES)):
                same.pop(number, None)
        return same

    async def get(self, name: str) -> Backup:
        """Return a backup.

        Raises:
            OperatorError: there is none of that name.
        """
        try:
            version, *fields = msgpack.unpackb(await self._get(_LISTS + name))
            if version != VERSION:
                raise OperatorError(f"the backup {name!r} has version {version}, not {VERSION}")
            return Backup(*TypeAdapter(tuple[int, int, list[bytes]]).validate_python(fields))
        except NotFoundError as error:
            raise OperatorError(f"there is no backup {name!r}") from error
        except (ValueError, TypeError) as error:
            raise OperatorError(f"the object {_LISTS}{name} in {CONTAINER} is no backup") from error

    async def restore(self, backup: Backup, export: Sink) -> None:
        """Write a backup to an export of zeroes, and flush it.

        Raises:
            OperatorError: a chunk is not what it was.
            ExportError: the volume cannot be written.
            Failure: the store cannot be read.
        """
        for number, digest in enumerate(backup.chunks):
            if digest:
                data = await self._get(_CHUNKS + digest.hex())
                if blake3(data).digest() != digest:
                    raise OperatorError(f"the chunk {digest.hex()} is damaged")
                await export.write(number * CHUNK_BYTES, data)
        await export.flush()

    async def rehearse(self, name: str, scratch: Scratch) -> None:
        """Restore a backup, read all of it back, and date the proof; raises as `restore`."""
        backup = await self.get(name)
        await self._account.delete(CONTAINER, _PROOFS + name)
        await self.restore(backup, scratch)
        source = _Chunks(scratch, backup.size_bytes)
        for number, digest in enumerate(backup.chunks):
            offset = number * CHUNK_BYTES
            data = await source.read(offset)
            if (data and blake3(data).digest()) != digest:
                raise OperatorError(f"{name!r} was restored with other bytes from {offset} on")
        await self._put(_PROOFS + name, b"-")

    async def remove(self, name: str) -> None:
        """Remove a backup if it is there, and the chunks that no other one needs.

        On cancel, and on failure: the next removal does the rest.

        Raises:
            OperatorError: a backup is being made.
        """
        async with self._sign(_REMOVING, _MAKING):
            await self._account.delete(CONTAINER, _PROOFS + name)
            await self._account.delete(CONTAINER, _LISTS + name)
            needed: set[str] = set()
            for one in await self.names():
                backup = await self.get(one.name.removeprefix(_LISTS))
                needed |= {_CHUNKS + digest.hex() for digest in backup.chunks}
            for one in await self._all(_CHUNKS):
                if one.name not in needed:
                    await self._account.delete(CONTAINER, one.name)

    @asynccontextmanager
    async def _sign(self, ours: str, theirs: str) -> AsyncIterator[_Renew]:
        """Say what is being done, unless others do what excludes it."""
        if self._is_alone:
            yield trio.lowlevel.checkpoint
            return
        sign = ours + self._world.random.randbytes(8).hex()

        async def renew() -> None:
            await self._put(sign, b"-")

        await renew()
        try:
            now_s = wall_s(self._world.clock)
            if any(one.modified_s > now_s - STALE_S for one in await self._all(theirs)):
                raise OperatorError(f"another command is {theirs[:-1]} backups; try again later")
            yield renew
        finally:
            with trio.move_on_after(UNSIGN_S_MAX, shield=True):
                await self._account.delete(CONTAINER, sign)

    async def _all(self, prefix: str) -> list[StoredObject]:
        found: list[StoredObject] = []
        while page := await self._account.list(
            CONTAINER, prefix=prefix, after=found[-1].name if found else ""
        ):
            found += page
        return found

    async def _put(self, name: str, data: bytes) -> None:
        async def chunks() -> AsyncIterator[bytes]:
            yield data

        await self._account.write(CONTAINER, name, chunks())

    async def _get(self, name: str) -> bytes:
        async with self._account.read(CONTAINER, name) as opened:
            return b"".join([bytes(chunk) async for chunk in opened.chunks])


class _Chunks:
    """Reads chunks in ascending order. Within a hole, it asks further and further ahead."""

    def __init__(self, export: Source, size_bytes: int) -> None:
        self._export = export
        self._size_bytes = size_bytes
        self._hole_end = 0
        self._ahead_bytes = CHUNK_BYTES

    async def read(self, offset: int) -> bytes:
        """Return a chunk, or nothing if it holds nothing but zeroes."""
        stop = min(offset + CHUNK_BYTES, self._size_bytes)
        while (at := max(offset, self._hole_end)) < stop:
            first, *_ = await self._export.extents(
                at, min(self._ahead_bytes, self._size_bytes - at)
            )
            if not first.is_hole:
                self._ahead_bytes = CHUNK_BYTES
                data = bytes(await self._export.read(offset, stop - offset))
                return data if data.strip(b"\0") else b""
            self._hole_end = at + first.size_bytes
            self._ahead_bytes = min(2 * self._ahead_bytes, LOOK_AHEAD_BYTES)
        return b""
