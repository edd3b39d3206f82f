"""Backups of volumes, as objects that any node can read.

A backup is a list of chunks. Chunks are named by what they hold, so a backup takes only the room of
what no other one has, and each of them can go at any time.

    volumes/NAME        the list: version, size of the volume, when, and the root of its index
                        (`storage.volume.increments`); in version 1, the hashes of its chunks; in
                        version 3, also the wrapped key with which its chunks are encrypted
    chunks/HASH         4 MiB of a volume, a patch, or a page of an index
    stamps/VOLUME/NAME  marks NAME as a backup of VOLUME; in version 1, it has the hash of the chunk
                        that had each stamp
    proofs/NAME         version, and a hash of the cloud's id, the list, and the ETags of its
                        chunks. While these match, its date is that of the last rehearsal.
    damaged/HASH        the chunk could not be restored; the next backup that has it stores it again
    making/, removing/  see `storage.volume.backup_lease`
    fence               see `storage.volume.backup_fence`

An empty list is a *reservation*: its backup is about to be committed, and does not exist yet.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from hashlib import md5
from typing import Final, NamedTuple, Protocol

import msgpack
import trio
from blake3 import blake3
from pydantic import TypeAdapter

from atoll.errors import OperatorError
from atoll.failures import Failure, NotFoundError, UnavailableError
from atoll.object_store import Account, Condition, ConditionError, StoredObject, once, read_whole
from atoll.world import World, wall_s
from native.volume import BLOCK_BYTES, BLOCKS_MAX
from storage.model.errors import PayloadLostError
from storage.model.reserved import VOLUME_BACKUPS
from storage.volume.backup_fence import BackupFence, FencedError, is_write
from storage.volume.backup_lease import MAKING, REMOVING, Renew, hold_lease
from storage.volume.errors import DamagedError
from storage.volume.export import Extent
from storage.volume.increments.chunks import ChunkWriter, read_chunk
from storage.volume.increments.encryption import BackupKey, content_hash
from storage.volume.increments.index import INDEX_VERSION, BackupIndex, Entry, Layer
from storage.volume.keys import DataKeys, metadata_for
from storage.volume.model import NAME

CONTAINER: Final = VOLUME_BACKUPS
VERSION: Final = 1
ENCRYPTED_VERSION: Final = 3
CHUNK_BYTES: Final = 4 * 2**20
LOOK_AHEAD_BYTES: Final = 2**30
_LISTS, _CHUNKS = "volumes/", "chunks/"
_PROOFS, _STAMPS, _DAMAGED = "proofs/", "stamps/", "damaged/"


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
        made_s: when, in seconds since 1970.
        chunks: hashes of its parts; empty for zeroes.
        index: None in version 1, where each chunk is one object.
    """

    size_bytes: int
    made_s: int
    chunks: Sequence[bytes]
    index: BackupIndex | None = None
    key: BackupKey | None = None

    def indexed(self) -> BackupIndex:
        """Return its index, in either version."""
        return self.index or BackupIndex.of(
            Entry(number, digest, "", (Layer(digest.hex()),))
            for number, digest in enumerate(self.chunks)
            if digest
        )

    @property
    def data_bytes(self) -> int:
        """How much restoring it writes, at most."""
        return sum(CHUNK_BYTES for one in self.chunks if one)


class Gap(NamedTuple):
    """A range of a volume whose chunk is missing or damaged."""

    offset: int
    size_bytes: int
    reason: str


class Backups:
    """The backups in an account."""

    def __init__(
        self,
        account: Account,
        world: World,
        *,
        cloud: str = "",
        is_alone: bool = False,
        uses_patches: bool = False,
        uses_fencing: bool = False,
        keys: DataKeys | None = None,
    ) -> None:
        """Take the account.

        Args:
            world: the clock and randomness.
            cloud: its id; rehearsals in another cloud prove nothing about this copy.
            is_alone: the caller does not start a backup and a removal at once, and needs no leases.
            uses_patches: whether the feature `BACKUP_PATCHES` is active.
            uses_fencing: whether the feature `BACKUP_FENCING` is active.
        """
        self._uses_fencing = uses_fencing
        self._uses_patches = uses_patches
        self._keys = keys or DataKeys(world.random)
        self._cloud = cloud
        self._is_alone = is_alone
        self._account = account
        self._world = world

    async def names(self) -> list[StoredObject]:
        """Return the lists of all backups, whose names are theirs."""
        return [stored for stored in await self._all(_LISTS) if stored.size_bytes]

    async def exists(self, name: str) -> bool:
        """Return whether there is a backup of this name."""
        return any(one.name == _LISTS + name for one in await self.names())

    async def proofs(self) -> dict[str, float | None]:
        """Return when each backup was last rehearsed, in seconds since 1970.

        It is None unless this cloud restored the backup from the very objects that it has now, and
        none of them has been found damaged since.
        """
        proofs = {one.name.removeprefix(_PROOFS): one for one in await self._all(_PROOFS)}
        etags, damaged = await self._etags(), await self._damaged()
        sound = {digest: etag for digest, etag in etags.items() if digest not in damaged}
        dates: dict[str, float | None] = {}
        for one in await self.names():
            dates[name := one.name.removeprefix(_LISTS)] = None
            if proof := proofs.get(name):
                with suppress(OperatorError):  # its list is gone or damaged
                    expected = self._proof(await self.get(name), sound)
                    if proof.etag == md5(expected, usedforsecurity=False).hexdigest():
                        dates[name] = proof.modified_s
        return dates

    def _proof(self, backup: Backup, etags: Mapping[str, str]) -> bytes:
        """Return the content of a backup's proof, given the ETags of the stored chunks."""
        chunks = [(one, etags.get(one.hex())) for one in backup.chunks]
        if backup.index:
            chunks = [(digest, None) for digest in backup.chunks]
            chunks += [(name.encode(), etags.get(name)) for name in sorted(backup.index.objects())]
        facts = msgpack.packb((self._cloud, backup.size_bytes, backup.made_s, chunks))
        proof: bytes = msgpack.packb((VERSION, blake3(facts).digest()))
        return proof

    async def _etags(self, renew: Renew = trio.lowlevel.checkpoint) -> dict[str, str]:
        """Return the ETag of each stored chunk, by its hash."""
        return {one.name.removeprefix(_CHUNKS): one.etag for one in await self._all(_CHUNKS, renew)}

    async def _damaged(self) -> set[str]:
        """Return the hashes of the chunks that are known to be damaged."""
        return {one.name.removeprefix(_DAMAGED) for one in await self._all(_DAMAGED)}

    async def make(
        self,
        name: str,
        export: Source,
        size_bytes: int,
        *,
        is_full: bool = False,
        volume: str = "",
        stamps: Mapping[int, str] | None = None,
        is_encrypted: bool = False,
    ) -> int:
        """Back up an export that does not change; return how many bytes were stored.

        A full backup relies on no chunk that is there, and so replaces even those whose
        damage no restore has found yet. Otherwise chunks are not read that had their stamp in the
        latest backup of `volume`; see `VolumeClient.stamps`.

        On cancel, and on failure: there is no backup, but chunks that the next one can use.

        Raises:
            OperatorError: there is one of that name, or backups are being removed.
            ExportError: the volume cannot be read.
            Failure: the store cannot take it.
        """
        if not NAME.fullmatch(name):
            raise OperatorError(f"{name!r} is no name for a backup")
        if await self.exists(name):
            raise OperatorError(f"there is a backup {name!r} already")
        async with self._lease(MAKING) as renew:
            fence = BackupFence(self._account, renew)
            await fence.start_backup()
            damaged = await self._damaged()
            known = set() if is_full else {*await self._etags(renew)} - damaged
            store, stamps = _Chunks(self, known, damaged, renew), stamps or {}
            latest = await self._latest(store, volume, is_encrypted=is_encrypted)
            store.key = None
            if is_encrypted:
                old = latest.key if latest else None
                store.key = BackupKey.following(old, name, self._keys, self._world.random)
            parent = (
                await self._parent(latest, known, volume, stamps)
                if latest and not is_full
                else None
            )
            uses_patches = self._uses_patches or is_encrypted
            writer = ChunkWriter(store, parent, uses_patches=uses_patches)
            source = ChunkReader(export, size_bytes)
            for number, offset in enumerate(range(0, size_bytes, CHUNK_BYTES)):
                await renew()
                if not writer.reuse(number, stamp := stamps.get(number, "")):
                    await writer.add(number, stamp, await source.read(offset))
            index, marker = await writer.finish(), f"{_STAMPS}{volume}/{name}"
            if uses_patches:
                await self._put(marker, msgpack.packb((INDEX_VERSION, {})))
            else:
                hashes = {e.stamp: e.digest for e in index.entries.values() if e.stamp}
                await self._put(marker, msgpack.packb((VERSION, hashes)))
            await self._commit(name, size_bytes, index, store, fence)
        return store.new_bytes

    async def _latest(self, store: _Chunks, volume: str, *, is_encrypted: bool) -> Backup | None:
        """Return a volume's latest readable backup that is encrypted, or that is not."""
        markers = await self._all(f"{_STAMPS}{volume}/")
        for marker in sorted(markers, key=lambda marker: marker.modified_s, reverse=True):
            with suppress(OperatorError):  # it was interrupted, is damaged, or lacks its master key
                backup = await self._load(store, marker.name.rpartition("/")[2])
                if bool(backup.key and backup.key.unwrap()) == is_encrypted:
                    return backup
        return None

    async def _parent(
        self, backup: Backup, known: set[str], volume: str, stamps: Mapping[int, str]
    ) -> BackupIndex:
        """Return a backup's index, with the stamps that version 1 keeps elsewhere."""
        if backup.index:
            return backup.index
        entries, hashes = {**backup.indexed().entries}, await self._hashes(volume, known)
        for number, stamp in stamps.items():
            if hashes.get(stamp) == (entry := entries.get(number, Entry(number))).digest:
                entries[number] = entry._replace(stamp=stamp)
        return BackupIndex.of(entries.values())

    async def _commit(
        self, name: str, size_bytes: int, index: BackupIndex, store: _Chunks, fence: BackupFence
    ) -> None:
        """Store the list of a backup, unless a removal may have deleted its chunks.

        1. Reserve its name. A later removal deletes the reservation, or finds the list.
        2. Confirm that no removal has started so far.
        3. Replace the reservation with the list.
        """
        await self._account.delete(CONTAINER, _PROOFS + name)  # of an earlier one
        await store.renew()
        condition: Condition = _is_vacant
        if self._uses_fencing:
            reservation = await self._put_list(name, b"", "", condition)
            condition = partial(is_write, reservation.write_id)
        await fence.confirm()
        made_s, key = int(wall_s(self._world.clock)), store.key
        version = ENCRYPTED_VERSION if key else INDEX_VERSION if self._uses_patches else VERSION
        content = _digests(index, size_bytes) if version == VERSION else index.encode()
        wrapped = key.rewrapped() if key else ""
        fields = version, size_bytes, made_s, content, *([wrapped] if key else [])
        stored = await self._put_list(name, msgpack.packb(fields), wrapped, condition)
        if self._uses_fencing:
            return
        try:
            await store.renew()  # only the lease excludes the removals of older releases
            await fence.confirm()  # without a reservation, a removal may have missed the list
        except OperatorError:
            with suppress(ConditionError):
                condition = partial(is_write, stored.write_id)
                await self._account.delete(CONTAINER, stored.name, condition=condition)
            raise

    async def _put_list(
        self, name: str, data: bytes, wrapped: str, condition: Condition
    ) -> StoredObject:
        try:
            metadata = metadata_for(wrapped)
            return await self._account.write(
                CONTAINER, _LISTS + name, once(data), metadata=metadata, condition=condition
            )
        except ConditionError as error:
            raise OperatorError(
                f"the backup {name!r} was not stored, because another command has used its name "
                "or removed backups meanwhile"
            ) from error

    async def _hashes(self, volume: str, known: set[str]) -> dict[str, bytes]:
        """Return stamp → hash of a volume's latest backup, for the chunks that are stored."""
        with suppress(NotFoundError, DamagedError, ValueError, TypeError):  # then all is read
            latest = max(await self._all(f"{_STAMPS}{volume}/"), key=lambda one: one.modified_s)
            version, told = msgpack.unpackb(await self._get(latest.name))
            if version == VERSION:
                found = TypeAdapter(dict[str, bytes]).validate_python(told).items()
                return {stamp: one for stamp, one in found if not one or one.hex() in known}
        return {}

    async def get(self, name: str) -> Backup:
        """Return a backup.

        Raises:
            OperatorError: there is none of that name.
        """
        return await self._load(_Chunks(self, set(), set()), name)

    async def _load(self, store: _Chunks, name: str) -> Backup:
        try:
            if not (data := await self._get(_LISTS + name)):
                raise NotFoundError("backup", name)
            version, *fields = msgpack.unpackb(data)
            if version == VERSION:
                return Backup(*TypeAdapter(tuple[int, int, list[bytes]]).validate_python(fields))
            store.key = None
            if version == ENCRYPTED_VERSION:
                *fields, wrapped = fields
                store.key = BackupKey(str(wrapped), name, self._keys, self._world.random)
            elif version != INDEX_VERSION:
                raise OperatorError(f"the backup {name!r} has version {version}, not 1 to 3")
            size_bytes, made_s, root = TypeAdapter(tuple[int, int, bytes]).validate_python(fields)
            if not 0 <= size_bytes <= BLOCKS_MAX * BLOCK_BYTES:
                raise OperatorError(f"the backup {name!r} has the invalid size {size_bytes}")
            index = await BackupIndex.load(store, root)
            return Backup(size_bytes, made_s, _digests(index, size_bytes), index, store.key)
        except DamagedError as error:
            raise OperatorError(f"the backup {name!r} cannot be read: {error}") from error
        except NotFoundError as error:
            raise OperatorError(f"there is no backup {name!r}") from error
        except (ValueError, TypeError) as error:
            raise OperatorError(f"the object {_LISTS}{name} in {CONTAINER} is no backup") from error

    async def restore(self, backup: Backup, export: Sink, *, is_partial: bool = False) -> list[Gap]:
        """Write a backup to an export of zeroes, and flush it.

        Every chunk is read even after a bad one, so that the next backup replaces all bad ones.

        Args:
            backup: to restore.
            export: to write to.
            is_partial: leave zeroes where a chunk is missing or damaged, instead of failing.

        Returns:
            The ranges that were left out.

        Raises:
            OperatorError: a chunk is missing or damaged.
            ExportError: the volume cannot be written.
            Failure: the store cannot be read.
        """
        gaps, store = list[Gap](), _Chunks(self, set(), await self._damaged(), key=backup.key)
        if backup.key:
            backup.key.unwrap()  # even if no chunk needs it
        for entry in backup.indexed().chunks():
            offset = entry.number * CHUNK_BYTES
            size_bytes = min(CHUNK_BYTES, backup.size_bytes - offset)
            try:
                data = await read_chunk(store, entry, size_bytes)
            except DamagedError as error:
                gaps.append(Gap(offset, size_bytes, str(error)))
                continue
            if is_partial or not gaps:
                await export.write(offset, data)
        if gaps and not is_partial:
            more = f", and {len(gaps) - 1} more cannot be restored" if len(gaps) > 1 else ""
            raise OperatorError(gaps[0].reason + more)
        await export.flush()
        return gaps

    async def rehearse(self, name: str, scratch: Scratch) -> None:
        """Restore a backup, read all of it back, and date the proof; raises as `restore`."""
        backup = await self.get(name)
        proof = self._proof(backup, await self._etags())
        await self._account.delete(CONTAINER, _PROOFS + name)
        await self.restore(backup, scratch)
        source = ChunkReader(scratch, backup.size_bytes)
        for number, digest in enumerate(backup.chunks):
            offset = number * CHUNK_BYTES
            data = await source.read(offset)
            if (data and content_hash(data, backup.key)) != digest:
                raise OperatorError(f"{name!r} was restored with other bytes from {offset} on")
        await self._put(_PROOFS + name, proof)

    async def remove(self, name: str) -> None:
        """Remove a backup if it is there, and the chunks that no other one needs.

        On cancel, and on failure: the next removal does the rest.

        Raises:
            OperatorError: a backup is being made.
        """
        async with self._lease(REMOVING) as renew:
            await self._account.delete(CONTAINER, _PROOFS + name)
            fence = BackupFence(self._account, renew, records_batches=self._uses_fencing)
            await fence.start_removal(_LISTS + name)
            if not _is_vacant(await self._account.stat(CONTAINER, _LISTS + name)):
                raise OperatorError(f"the backup {name!r} was stored again during its removal")
            with suppress(FencedError):  # the next removal does the rest
                await self._delete_unused(fence, renew)
                await fence.end_removal()

    async def _delete_unused(self, fence: BackupFence, renew: Renew) -> None:
        """Delete all reservations, and then all that no backup needs."""
        lists = [listed.name for listed in await self._all(_LISTS, renew)]
        await fence.delete(lists, _is_vacant)
        names, needed = set[str](), set[str]()
        for path in lists:
            await renew()
            if not _is_vacant(await self._account.stat(CONTAINER, path)):
                names.add(name := path.removeprefix(_LISTS))
                try:
                    needed |= (await self.get(name)).indexed().objects()
                except OperatorError:
                    await fence.confirm()  # another removal may have deleted that backup
                    raise
        for prefix, kept in ((_STAMPS, names), (_CHUNKS, needed), (_DAMAGED, needed)):
            paths = (listed.name for listed in await self._all(prefix, renew))
            await fence.delete([path for path in paths if path.rpartition("/")[2] not in kept])

    def _lease(self, kind: str) -> AbstractAsyncContextManager[Renew]:
        if self._is_alone:
            return nullcontext(trio.lowlevel.checkpoint_if_cancelled)
        return hold_lease(self._account, self._world, kind)

    async def _all(
        self, prefix: str, renew: Renew = trio.lowlevel.checkpoint
    ) -> list[StoredObject]:
        found: list[StoredObject] = []
        while page := await self._account.list(
            CONTAINER, prefix=prefix, after=found[-1].name if found else ""
        ):
            found += page
            await renew()
        return found

    async def _put(self, name: str, data: bytes) -> None:
        await self._account.write(CONTAINER, name, once(data))

    async def _get(self, name: str) -> bytes:
        """Return an object. An outage of the store is a Failure, and not a DamagedError."""
        try:
            return (await read_whole(self._account, CONTAINER, name))[1]
        except UnavailableError as error:
            if isinstance(error.__cause__, PayloadLostError):
                raise DamagedError(f"the object {name} has no undamaged copy") from error
            raise


def is_list(container: str, name: str) -> bool:
    """Return whether an object has the name of a backup's list."""
    return container == CONTAINER and name.startswith(_LISTS)


def key_in_list(data: bytes) -> str:
    """Return the wrapped key in a list; empty if this is not the list of an encrypted backup."""
    with suppress(ValueError, TypeError):
        match msgpack.unpackb(data):
            case [version, _, _, _, str(wrapped)] if version == ENCRYPTED_VERSION:
                return wrapped
    return ""


def list_with_key(data: bytes, wrapped: str) -> bytes:
    """Return an encrypted backup's list with another wrapped key."""
    return bytes(msgpack.packb((*msgpack.unpackb(data)[:-1], wrapped)))


def _is_vacant(current: StoredObject | None) -> bool:
    """Return whether the list of a backup is missing, or only reserved."""
    return current is None or not current.size_bytes


def _digests(index: BackupIndex, size_bytes: int) -> list[bytes]:
    entries, count = index.entries, -(-size_bytes // CHUNK_BYTES)
    return [entries[number].digest if number in entries else b"" for number in range(count)]


@dataclass(slots=True)
class _Chunks:
    """Implements `ChunkStore`, and keeps the marks of damaged objects current."""

    backups: Backups
    known: set[str]
    damaged: set[str]
    renew: Renew = trio.lowlevel.checkpoint
    new_bytes: int = 0
    is_remote: bool = False
    key: BackupKey | None = None

    async def hash(self, data: bytes) -> bytes:
        await trio.lowlevel.checkpoint()
        return content_hash(data, self.key)

    def name(self, digest: bytes) -> str:
        return digest.hex()

    def has(self, name: str) -> bool:
        return name in self.known

    async def put(self, name: str, data: bytes) -> None:
        await self.renew()
        # The listing may have shown a write that failed afterwards, or a deleted one.
        if not (name in self.known and await self.backups._account.stat(CONTAINER, _CHUNKS + name)):
            await self.backups._put(
                _CHUNKS + name, self.key.encrypt(name, data) if self.key else data
            )
            await self._unmark(name)
            self.known.add(name)
            self.new_bytes += len(data)

    async def get(self, name: str) -> bytes:
        await self.renew()
        try:
            data = await self.backups._get(_CHUNKS + name)
        except NotFoundError:
            problem = "is missing"
        except DamagedError:
            problem = "has no undamaged copy"
        else:
            data = self.key.decrypt(name, data) if self.key else data
            if content_hash(data, self.key).hex().startswith(name):
                await self._unmark(name)  # somebody has repaired it
                return data
            problem = "is damaged"
        self.known.discard(name)
        self.damaged.add(name)
        with suppress(Failure):  # a full store must not prevent a partial restore
            await self.backups._put(_DAMAGED + name, b"-")
        raise DamagedError(f"the chunk {name} {problem}")

    async def _unmark(self, name: str) -> None:
        if name in self.damaged:
            await self.backups._account.delete(CONTAINER, _DAMAGED + name)
            self.damaged.remove(name)


class ChunkReader:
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
