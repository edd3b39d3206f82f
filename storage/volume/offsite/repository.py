"""The backups at one target: creating, listing, restoring and pruning them.

    repository                 empty; shows whether a key is the right one
    chunks/SERIES/PARENT/HASH  4 MiB of a volume, a patch, their block hashes, or an index page,
                               first stored by a backup that followed PARENT
    indexes/SERIES/TIME        the chunks of a backup; see `storage.volume.increments`
    backups/SERIES/TIME        its summary

A backup is stored in this order, and exists only after the last step:

1. The chunks that neither its parent nor an earlier attempt has stored.
2. Its index.
3. Its summary.

Pruning needs no lock at the target. It deletes only what is older than the newest backup and unused
by a kept one, and later backups use only the chunks of their parent, or chunks under its name.

Object Lock is extended in the same order, so a summary's lock shows that the whole backup has it.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeVar

import msgpack
import trio
from pydantic import TypeAdapter

from native.volume import BLOCK_BYTES
from storage.volume.backups import ChunkReader, Gap, Sink, Source
from storage.volume.errors import DamagedError, ExistsError, MissingError, VolumeError
from storage.volume.increments.chunks import ChunkWriter, read_chunk
from storage.volume.increments.index import INDEX_VERSION, BackupIndex, Entry, Layer
from storage.volume.offsite.bucket import EncryptedBucket, UnreadableError
from storage.volume.offsite.model import BackupRetention, BackupSubject
from storage.volume.offsite.remote import LockedObjectError
from storage.volume.waiting import AT_ONCE, gather

CHUNK_BYTES: Final = 4 * 2**20
"""Part of the format, and equal to the size that `ChunkReader` reads."""
CHUNKS_MAX: Final = 2**22
"""Keeps an index below the size limit of objects."""
TRANSFERS_MAX: Final = 4
BACKUP_ID: Final = re.compile(r"[0-9a-f]{16}/\d{8}T\d{6}Z")
NO_PARENT: Final = "00000000T000000Z"
_MARKER: Final = "repository"

T = TypeVar("T")
Spend = Callable[[int], Awaitable[None]]
"""Is called with the size of each chunk that is transferred, to pace it or to show progress."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupSummary:
    """A complete backup.

    Attributes:
        parent: the name of the newest backup of the series when this one started.
        data_bytes: the size of its chunks, before compression.
        new_bytes: the size of the chunks and patches that its parent did not have.
        is_encrypted: whether the volume was, so that its restores must be.
    """

    series: str
    name: str
    parent: str
    subject: BackupSubject
    size_bytes: int
    data_bytes: int
    new_bytes: int
    is_encrypted: bool = False

    @property
    def id(self) -> str:
        """Its name at the target."""
        return f"{self.series}/{self.name}"


class ChunkEntry(NamedTuple):
    """A chunk that is not all zeroes, in an index of version 1.

    Attributes:
        name: of its object, below the folder of the series.
        stamp: see `VolumeClient.stamps`; may be empty.
    """

    number: int
    name: str
    stamp: str

    @property
    def hash(self) -> str:
        """The keyed hash of its data."""
        return self.name.partition("/")[2]


class BackupListing(NamedTuple):
    """The backups that can be read, by series and time, and the id and error of all others."""

    backups: list[BackupSummary]
    unreadable: dict[str, str]


class FrozenVolume(NamedTuple):
    """What to back up. `stamps` are by the number of the chunk."""

    subject: BackupSubject
    source: Source
    size_bytes: int
    stamps: Mapping[int, str]
    is_encrypted: bool = False


_SUMMARY: Final = TypeAdapter(BackupSummary)


class _SeriesChunks:
    """Implements `ChunkStore`. Uploads are batched, and complete only after `flush`."""

    is_remote = True

    def __init__(
        self, bucket: EncryptedBucket, series: str, parent: str = "", stored: Sequence[str] = ()
    ) -> None:
        self._bucket = bucket
        self._folder = f"chunks/{series}/"
        self._parent = parent
        self._stored = set(stored)
        self._pending: dict[str, bytes] = {}

    async def hash(self, data: bytes) -> bytes:
        return await self._bucket.hash(data)

    def name(self, digest: bytes) -> str:
        return f"{self._parent}/{digest.hex()}"

    def has(self, name: str) -> bool:
        return name in self._stored

    async def get(self, name: str) -> bytes:
        return await self._bucket.get(self._folder + name)

    async def put(self, name: str, data: bytes) -> None:
        if name not in self._stored:
            self._stored.add(name)
            self._pending[name] = data
        size_bytes = sum(map(len, self._pending.values()))
        if size_bytes >= TRANSFERS_MAX * CHUNK_BYTES or len(self._pending) == AT_ONCE:
            await self.flush()

    async def flush(self) -> None:
        pending, self._pending = self._pending, {}
        await gather(lambda name: self._bucket.put(self._folder + name, pending[name]), pending)


class OffsiteRepository:
    """The backups at a target. Methods raise as those of `EncryptedBucket`.

    Args:
        uses_patches: whether the feature `BACKUP_PATCHES` is active.
    """

    def __init__(
        self, bucket: EncryptedBucket, spend: Spend | None = None, *, uses_patches: bool = False
    ) -> None:
        self._uses_patches = uses_patches
        self._bucket = bucket
        self._spend = spend or (lambda _: trio.lowlevel.checkpoint())

    async def initialize(self) -> None:
        """Claim an unused folder for this key; raises ExistsError if it is in use."""
        if await self._bucket.names(_MARKER) or await self._ids():
            raise ExistsError(f"{self._bucket.address} already has a key; give it with --key-file")
        await self._bucket.put(_MARKER, b"")

    async def check_key(self) -> None:
        """Raise UnreadableError for a wrong key, and MissingError for a folder without backups."""
        try:
            await self._bucket.get(_MARKER)
        except UnreadableError:  # the loss of this one object must not prevent a restore
            listing = await self.list_backups()
            if listing.backups:
                return
            if await self._bucket.names(_MARKER):
                raise
            if listing.unreadable:
                raise UnreadableError(min(listing.unreadable.values())) from None
            raise MissingError(
                f"{self._bucket.address} has no backups; check the address, or start a new "
                "target with --new-key-file"
            ) from None

    async def list_backups(self, series: str = "") -> BackupListing:
        """Return the backups of a series, or of all."""
        listing = BackupListing([], {})

        async def read(id_: str) -> BackupSummary | None:
            try:
                return await self._summary(id_)
            except UnreadableError as error:
                listing.unreadable[id_] = str(error)
                return None

        parent = ""  # of the next backup; one that it skipped lost its lease, and may lack chunks
        for backup in filter(None, reversed(await gather(read, await self._ids(series)))):
            if not parent.startswith(backup.series) or backup.id <= parent:
                listing.backups.append(backup)
                parent = f"{backup.series}/{backup.parent}"
        listing.backups.reverse()
        return listing

    async def find(self, reference: str) -> BackupSummary:
        """Return the backup with an id, or the newest of a series or of a volume's name or id."""
        if BACKUP_ID.fullmatch(reference):
            return await self._summary(reference)
        listing = await self.list_backups()
        newest = {
            backup.series: backup
            for backup in listing.backups
            if reference in (backup.series, backup.subject.id, backup.subject.name)
        }
        if len(newest) > 1:
            ids = ", ".join(backup.id for backup in newest.values())
            raise VolumeError(f"several series have backups of {reference!r}; choose from {ids}")
        if not newest:
            others = f"; {len(listing.unreadable)} cannot be read" if listing.unreadable else ""
            raise MissingError(f"{self._bucket.address} has no backup of {reference!r}{others}")
        (backup,) = newest.values()
        for id_, error in listing.unreadable.items():
            if id_.startswith(backup.series) and id_ > backup.id:
                raise UnreadableError(f"{error}; the newest readable backup is {backup.id}")
        return backup

    async def create(
        self, series: str, name: str, volume: FrozenVolume, *, is_full: bool = False
    ) -> BackupSummary:
        """Store a backup. A full one reuses no chunk of its parent.

        On cancel, and on failure: the backup is complete or absent. The next attempt reuses its
        chunks.
        """
        parent = max(await self._names(series), default=NO_PARENT)
        if parent >= name:
            raise ExistsError(f"the target already has the later backup {series}/{parent}")
        # A lifecycle rule may remove a chunk that is behind a delete marker, so it is not reused.
        stored = await self._bucket.names(f"chunks/{series}/", only_current=True)
        store, inherited = _SeriesChunks(self._bucket, series, parent, stored), None
        if parent != NO_PARENT and not is_full:
            with suppress(UnreadableError):  # then everything is stored again
                inherited = await self._index(f"{series}/{parent}")
        index = await self._store_chunks(store, volume, inherited)
        chunks = index.chunks()
        new = {layer for entry in chunks for layer in entry.layers if layer.name.startswith(parent)}
        summary = BackupSummary(
            series=series,
            name=name,
            parent=parent,
            subject=volume.subject,
            size_bytes=volume.size_bytes,
            data_bytes=CHUNK_BYTES * len(chunks),
            new_bytes=sum(layer.blocks * BLOCK_BYTES or CHUNK_BYTES for layer in new),
            is_encrypted=volume.is_encrypted,
        )
        if self._uses_patches:
            root = msgpack.packb(index.encode())
            await self._bucket.put(f"indexes/{summary.id}", root, INDEX_VERSION)
        else:
            entries = [ChunkEntry(e.number, e.layers[0].name, e.stamp) for e in chunks]
            await self._bucket.put(f"indexes/{summary.id}", msgpack.packb(entries))
        await self._bucket.put(f"backups/{summary.id}", _SUMMARY.dump_json(summary))
        return summary

    async def _store_chunks(
        self, store: _SeriesChunks, volume: FrozenVolume, parent: BackupIndex | None
    ) -> BackupIndex:
        writer = ChunkWriter(store, parent, uses_patches=self._uses_patches)
        reader = ChunkReader(volume.source, volume.size_bytes)
        for number, offset in enumerate(range(0, volume.size_bytes, CHUNK_BYTES)):
            await trio.lowlevel.checkpoint()
            stamp = volume.stamps.get(number, "")
            if not writer.reuse(number, stamp) and (data := await reader.read(offset)):
                await self._spend(len(data))
                await writer.add(number, stamp, data)
            if len(writer.entries) > CHUNKS_MAX:
                raise VolumeError(f"a backup holds at most {CHUNKS_MAX * CHUNK_BYTES >> 40} TiB")
        index = await writer.finish()
        await store.flush()
        return index

    async def restore(
        self, backup: BackupSummary, sink: Sink, *, is_partial: bool = False
    ) -> list[Gap]:
        """Write a backup to a volume of zeroes, and flush it.

        Returns:
            With `is_partial`, the ranges whose chunks are unreadable; otherwise they are an error.
        """
        gaps, store = list[Gap](), _SeriesChunks(self._bucket, backup.series)

        async def download(entry: Entry) -> bytes:
            offset = entry.number * CHUNK_BYTES
            size_bytes = min(CHUNK_BYTES, backup.size_bytes - offset)
            try:
                return await read_chunk(store, entry, size_bytes)
            except DamagedError as error:
                if not is_partial:
                    raise UnreadableError(f"{error} (offset {offset} of {backup.id})") from error
                gaps.append(Gap(offset, size_bytes, str(error)))
                return b""

        for entries in _batches((await self._index(backup.id)).chunks()):
            for entry, data in zip(entries, await gather(download, entries), strict=True):
                if data:
                    await sink.write(entry.number * CHUNK_BYTES, data)
                    await self._spend(len(data))
        await sink.flush()
        return sorted(gaps)

    async def compare(self, backup: BackupSummary, source: Source) -> None:
        """Raise DamagedError unless a volume has exactly the content of a backup."""
        hashes = {entry.number: entry.digest for entry in (await self._index(backup.id)).chunks()}
        reader = ChunkReader(source, backup.size_bytes)
        for number, offset in enumerate(range(0, backup.size_bytes, CHUNK_BYTES)):
            await trio.lowlevel.checkpoint()
            data = await reader.read(offset)
            if (await self._bucket.hash(data) if data else None) != hashes.get(number):
                raise DamagedError(f"{backup.id} was restored with other bytes at offset {offset}")

    async def lock(self, backup: BackupSummary) -> None:
        """Give all that a new backup needs the bucket's default retention, if it has one."""
        folder, summary = self._bucket.folder, f"backups/{backup.id}"
        if (lock := await folder.desired_lock(summary)) is None:
            return
        chunks = (await self._index(backup.id)).objects()
        if await folder.has_lock(f"backups/{backup.series}/{backup.parent}", lock):
            chunks = {name for name in chunks if name.startswith(backup.parent)}
        names = [f"chunks/{backup.series}/{name}" for name in sorted(chunks)]
        await gather(lambda name: folder.extend_lock(name, lock), [*names, f"indexes/{backup.id}"])
        await folder.extend_lock(summary, lock)

    async def prune(self, newest: BackupSummary, retention: BackupRetention) -> None:
        """Delete the expired backups before the newest, and all that only they needed.

        An expired backup that is still locked stays complete.

        The caller must have renewed its lease after it stored `newest`. On cancel, and on failure:
        the remaining backups are complete, and the next call does the rest.
        """
        series, listing = newest.series, await self.list_backups(newest.series)
        ids = [*(backup.id for backup in listing.backups), *listing.unreadable]
        names = {newest.name, *(id_.partition("/")[2] for id_ in ids)}
        kept = retention.kept(name for name in names if name <= newest.name)

        locked, deleted = await self._sweep(f"backups/{series}/", newest.name, kept)
        locked &= {backup.name for backup in listing.backups}
        # A long lock keeps hundreds of backups. Stopping at the oldest saves reading their indexes.
        last_deleted = max(deleted, default="")
        end = min((name for name in locked if name > last_deleted), default=newest.name)
        kept = {name for name in kept | locked if name <= end}
        await self._sweep(f"indexes/{series}/", end, kept)
        chunks: set[str] = set()
        for name in sorted(kept):
            try:
                chunks |= (await self._index(f"{series}/{name}")).objects()
            except UnreadableError as error:
                raise UnreadableError(
                    f"no chunks were pruned, because {error}; repair it, or forget that backup"
                ) from error
        await self._sweep(f"chunks/{series}/", end, chunks)

    async def _sweep(self, folder: str, end: str, needed: set[str]) -> tuple[set[str], set[str]]:
        """Delete the unneeded names before `end`; return the locked ones and the deleted ones."""
        unneeded = {name for name in await self._bucket.names(folder) if name < end} - needed
        locked: set[str] = set()

        async def delete(name: str) -> None:
            try:
                await self._bucket.delete(folder + name)
            except LockedObjectError:
                locked.add(name)

        await gather(delete, sorted(unneeded))
        return locked, unneeded - locked

    async def forget(self, id_: str) -> None:
        """Delete a backup. The next pruning deletes its chunks."""
        series, _, name = id_.partition("/")
        if name not in (names := await self._names(series)):
            raise MissingError(f"{self._bucket.address} has no backup {id_}")
        if name == names[-1]:
            raise VolumeError(f"{id_} is the newest backup of its series, and the next needs it")
        await self._bucket.delete(f"backups/{id_}")

    async def forget_series(self, series: str) -> None:
        """Delete a series that nobody writes to. On cancel: remaining backups are complete."""
        deleted = 0
        for folder in (f"backups/{series}/", f"indexes/{series}/", f"chunks/{series}/"):
            names = [folder + name for name in await self._bucket.names(folder)]
            if names:  # the newest has the longest lock, so a refusal comes before any deletion
                await self._bucket.delete(names[-1])
            deleted += len(await gather(self._bucket.delete, names))
        if not deleted:
            raise MissingError(f"{self._bucket.address} has no series {series}")

    async def _ids(self, series: str = "") -> list[str]:
        prefix = series and f"{series}/"
        ids = (prefix + name for name in await self._bucket.names(f"backups/{prefix}"))
        return list(filter(BACKUP_ID.fullmatch, ids))

    async def _names(self, series: str) -> list[str]:
        return [id_.partition("/")[2] for id_ in await self._ids(series)]

    async def _summary(self, id_: str) -> BackupSummary:
        return _SUMMARY.validate_json(await self._bucket.get(f"backups/{id_}"))

    async def _index(self, id_: str) -> BackupIndex:
        content = msgpack.unpackb(await self._bucket.get(f"indexes/{id_}"), use_list=False)
        if isinstance(content, bytes):
            return await BackupIndex.load(_SeriesChunks(self._bucket, id_.split("/")[0]), content)
        return BackupIndex.of(
            Entry(entry.number, bytes.fromhex(entry.hash), entry.stamp, (Layer(entry.name),))
            for entry in map(ChunkEntry._make, content)
        )


def _batches(items: Sequence[T]) -> Iterator[Sequence[T]]:
    return (items[start : start + TRANSFERS_MAX] for start in range(0, len(items), TRANSFERS_MAX))
