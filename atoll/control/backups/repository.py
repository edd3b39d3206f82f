"""Keeps copies in the object store. A copy is a list of pieces; equal pieces are stored once.

    copies/<epoch>-<milliseconds>   the files of that moment, and the pieces of each
    pieces/<digest>                 256 KiB of a file, compressed and encrypted
    latest/<file>                   a file that may be newer; see `latest`

The cluster's secret encrypts the pieces. SQLite changes files page by page. So a copy takes only
about as much space as the pages that changed since the last one.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from itertools import chain
from pathlib import Path

import trio
from blake3 import blake3

from atoll.control.backups.latest import LatestFiles
from atoll.control.backups.retention import superfluous
from atoll.control.location import HOMES
from atoll.crypto.cluster_secret import Secret, versions_of
from atoll.crypto.sealer import Sealer
from atoll.failures import NotFoundError
from atoll.object_store import Account, ConditionError, StoredObject, once, read_whole
from atoll.world import File, World, wall_ms

PIECE_SIZE_BYTES = 256 * 1024
FORMAT_VERSION = 1
COPIES, PIECES = "copies", "pieces"
_PAGE = 1000
_CONTEXT = "atoll 2026 copies of the services' tables"


@dataclass(frozen=True, slots=True)
class Copy:
    """A copy of the tables at some moment.

    Attributes:
        epoch: the epoch of the services that made it.
        time_ms: when it was made, in milliseconds since 1970.
        files: file name → names of its pieces, in order.
    """

    epoch: int
    time_ms: int
    files: Mapping[str, Sequence[str]]

    @property
    def pieces(self) -> frozenset[str]:
        """The names of all pieces of the copy."""
        return frozenset(chain.from_iterable(self.files.values()))

    @property
    def name(self) -> str:
        """The copy's name in the store. Names sort by epoch and time."""
        return f"{self.epoch:012}-{self.time_ms:015}"


def time_of(name: str) -> int:
    """Return when the copy of this name was made, in milliseconds since 1970."""
    return int(name.partition("-")[2])


class Repository:
    """The copies in the store.

    Args:
        account: the store account of the service `atoll.control.location.SERVICE`.
        secret: the cluster's secret.
        world: provides disk, threads and random numbers.
    """

    def __init__(self, account: Account, secret: Secret, world: World) -> None:
        self._account = account
        self._world = world
        self._sealer = Sealer(secret, _CONTEXT, world.random)
        current = versions_of(secret).current  # a copy lists its pieces, so their names may change
        self._digest_key = blake3(current, derive_key_context=f"{_CONTEXT}, names").digest()
        self._copies: dict[str, Copy] = {}
        self.latest = LatestFiles(account, self._sealer, world)

    async def names(self) -> list[str]:
        """Return the names of all copies, oldest first."""
        return [stored.name async for stored in self._list(COPIES)]

    async def read(self, name: str) -> Copy:
        """Return a copy.

        Raises:
            NotFoundError: it was deleted.
            ValueError: its format is of a version that this program does not know.
        """
        fields = json.loads(await self._read(COPIES, name))
        if fields.pop("format_version") != FORMAT_VERSION:
            raise ValueError(f"the copy {name} was made by another version of Atoll")
        return Copy(**fields)

    async def put(
        self,
        folder: Path,
        epoch: int,
        days: int,
        time_ms: int = 0,
        confirm: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    ) -> Copy:
        """Store a copy of the files in a folder, and delete copies that are no longer needed.

        Args:
            folder: contains the files.
            epoch: the epoch of the services.
            days: how long copies are kept.
            confirm: see `thin`.
        """
        names = await self.names()
        copy = await self.add(folder, epoch, names[-1] if names else None, time_ms)
        await self.thin(copy, days, confirm)
        return copy

    async def add(self, folder: Path, epoch: int, base: str | None, time_ms: int = 0) -> Copy:
        """Store a copy of the files in a folder.

        Args:
            base: an earlier copy, whose pieces are not stored again. Nobody may be deleting it.
            time_ms: a moment before which the files have every commit; by default now.
        """
        stored: set[str] = set()
        with suppress(NotFoundError):
            stored |= (await self._read_once(base)).pieces if base else set()
        files = {}
        for name in self._world.disk.entries(folder):
            files[name] = await self._put_file(folder / name, stored)
        copy = Copy(epoch, time_ms or wall_ms(self._world.clock), files)
        while True:
            text = json.dumps({"format_version": FORMAT_VERSION, **asdict(copy)}).encode()
            with suppress(ConditionError):
                await self._account.write(COPIES, copy.name, once(text), condition=_is_absent)
                break
            copy = replace(copy, time_ms=copy.time_ms + 1)  # the name may be a checkpoint's
        self._copies[copy.name] = copy
        return copy

    async def thin(self, newest: Copy, days: int, confirm: Callable[[], Awaitable[None]]) -> None:
        """Delete copies that need not be kept, then pieces that no copy uses any more.

        This process may freeze and resume after another one has taken over. So it deletes only
        what it listed before `confirm`, and no piece that was stored again since.

        Args:
            newest: is kept in any case.
            days: how long copies are kept.
            confirm: returns only if no other process has started to store copies.
        """
        names = await self.names()
        now_s = min(newest.time_ms // 1000, int((await self._account.cluster_time()).confirmed_s()))
        old = superfluous((time_of(name) // 1000 for name in names), now_s, days)
        kept = {name for name in names if time_of(name) // 1000 not in old} | {newest.name}
        if kept.issuperset(names):
            return
        self._copies = {name: await self._read_once(name) for name in kept}
        needed = {piece for copy in self._copies.values() for piece in copy.pieces}
        unused = [piece async for piece in self._list(PIECES) if piece.name not in needed]
        await confirm()
        for name in sorted(set(names) - kept):
            await self._account.delete(COPIES, name)
        for piece in unused:
            with suppress(ConditionError):
                await self._account.delete(PIECES, piece.name, condition=partial(_is_same, piece))

    async def bring(self, copy: Copy, folder: Path) -> None:
        """Write the files of a copy into a folder.

        Raises:
            NotFoundError: it was deleted meanwhile.
            UnsealError: it was made by another cluster.
        """
        for name, pieces in copy.files.items():
            file = self._world.disk.create(folder)
            try:
                for piece in pieces:
                    sealed = await self._read(PIECES, piece)
                    file.write(zlib.decompress(self._sealer.open(sealed, piece.encode())))
                await self._world.threads.run(file.sync)
                file.link(folder / name)
                await self._world.threads.run(file.sync)  # its count of links
            finally:
                file.close()

    async def bring_latest(self, copy: Copy, folder: Path) -> list[str]:
        """Replace those files of a copy that were stored again since; return their names."""
        names = []
        for name in copy.files:
            if image := await self.latest.get(name, copy.time_ms):
                self._world.disk.replace(folder / name, image)
                names.append(name)
        return names

    async def forget_lost(self) -> None:
        """Unlist the copies and locations whose objects were lost together with their devices."""
        for container in (COPIES, HOMES):
            for name in [stored.name async for stored in self._list(container)]:
                with suppress(ConditionError):  # only an object that exists can be deleted
                    await self._account.write(container, name, once(b""), condition=_is_absent)
                with suppress(ConditionError):
                    await self._account.delete(container, name, condition=_is_empty)

    async def _put_file(self, path: Path, there: set[str]) -> list[str]:
        """Store those pieces of a file that the store lacks; return the names of all pieces."""
        pieces = []
        file = self._world.disk.open(path)
        try:
            for start in range(0, file.size(), PIECE_SIZE_BYTES):
                piece, sealed = await self._world.threads.run(self._pack, file, start, there)
                if sealed:
                    await self._account.write(PIECES, piece, once(sealed))
                    there.add(piece)
                pieces.append(piece)
        finally:
            file.close()
        return pieces

    def _pack(self, file: File, start: int, there: set[str]) -> tuple[str, bytes]:
        """Return the name of a piece, and the bytes to store unless the store already has it."""
        data = bytearray(PIECE_SIZE_BYTES)
        del data[file.read_into(data, start) :]
        piece = blake3(data, key=self._digest_key).hexdigest()
        return piece, b"" if piece in there else self._sealer.seal(
            zlib.compress(data, 1), piece.encode()
        )

    async def _read_once(self, name: str) -> Copy:
        return self._copies.get(name) or await self.read(name)

    async def _list(self, container: str) -> AsyncIterator[StoredObject]:
        after = ""
        while page := await self._account.list(container, after=after, limit=_PAGE):
            for stored in page:
                yield stored
            after = page[-1].name

    async def _read(self, container: str, name: str) -> bytes:
        return (await read_whole(self._account, container, name))[1]


def _is_absent(current: StoredObject | None) -> bool:
    return current is None


def _is_empty(current: StoredObject | None) -> bool:
    return current is not None and not current.size_bytes


def _is_same(listed: StoredObject, current: StoredObject | None) -> bool:
    """Return whether a piece was not stored again; that would have given it another nonce."""
    return current is not None and current.etag == listed.etag
