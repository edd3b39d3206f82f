"""A replica on this node. This process reads the device; its disk process writes it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, TypeVar

import trio
from typing_extensions import Buffer

from atoll.world import DiskError, World
from storage.device.comparison import (
    NO_DIGEST,
    Share,
)
from storage.device.pack_index import find_place
from storage.device.packed_snapshot import PackedSnapshot, read_inline
from storage.device.payload import (
    PayloadDamagedError,
    PayloadFolder,
)
from storage.device.timing import DiskTimer
from storage.model.checksum import DamagedError, unpack
from storage.model.due import TABLE as DUE
from storage.model.due import owed_row_key
from storage.model.fragments import (
    Fragment,
    file_name,
    fragment_key,
    read_fragment,
)
from storage.model.index import Index, IndexFailedError, Snapshot
from storage.model.mutation import (
    Authority,
    ClearDue,
    ClearEvents,
    ClearFragmentDebt,
    ClearOutbox,
    DiscardPayload,
    DropFragments,
    MarkDamaged,
    MarkFragmentDamaged,
    Mutation,
    Outcome,
    OweRow,
    PackFragment,
    Prove,
    PutFragment,
    PutObject,
    SumSubranges,
)
from storage.model.object import (
    ObjectRecord,
)
from storage.replica.fragment_upload import upload_fragment
from storage.replica.interface import ReplicaFailedError, UploadMode
from storage.replica.local_files import LocalPayload, LocalUpload, open_payload
from storage.replica.page_cache import CachedReads
from storage.replica.reads import (
    BUNDLE,
    CONTAINER,
    FRAGMENTS,
    SCANS,
    SHARED_DIGESTS,
    STANDING_WITH_PAYLOAD,
    STANDINGS,
    STRETCH,
    Answer,
    Arguments,
    Read,
)
from storage.replica.scans import Scans
from storage.writer.client import (
    CommitUnknownError,
    DeviceUnavailableError,
    DiskClient,
    GiveUp,
    OnResult,
)

THREADS_MAX: Final = 32
"""How many threads of a process may wait for one disk; a disk that hangs keeps them."""
HANG_S_MIN: Final = 5.0
"""If one step of an upload takes the disk longer than this, it gets no new uploads."""
FLUSH_DEADLINE_S: Final = 2.0
NOT_FILLED: Final = "not filled yet"
HANGS: Final = "its disk hangs"
NO_VOTES: Final = (
    MarkDamaged, DiscardPayload, ClearOutbox, ClearDue, ClearEvents, Prove,
    PutFragment, PackFragment, DropFragments, MarkFragmentDamaged, ClearFragmentDebt, SumSubranges,
)  # fmt: skip
T = TypeVar("T")


class LocalReplica:
    """A device of this node.

    Args:
        number: the device's id in the rings.
        index: open for reading.
        world: threads and disk.
        reserve_bytes: see `storage.device.space`.

    Attributes:
        index_reads: knows whether the records of objects are in the page cache.
        failed: why the device must not be used any more.
        is_filled: false while the device is new in an old cluster, and so has no vote.
    """

    def __init__(
        self,
        number: int,
        index: Index,
        payloads: PayloadFolder,
        client: DiskClient,
        world: World,
        reserve_bytes: int = 0,
    ) -> None:
        self._reserve_bytes = reserve_bytes
        self._number = number
        self._index = index
        self._payloads = payloads
        payloads.index = index
        self._client = client
        self._world = replace(world, threads=world.threads.limited(THREADS_MAX))
        self.read_timer = DiskTimer(world.clock, f"device {number} reads")
        self.write_timer = DiskTimer(world.clock, f"device {number} writes")
        self.index_reads = CachedReads(world, self.read_timer)
        self._container_reads = CachedReads(world, self.read_timer)  # warm when objects are cold
        self._openings = CachedReads(world, self.read_timer)
        self.scans = Scans(world.clock, self.index_reads)
        self.failed: str | None = None
        self.is_filled = True

    @property
    def number(self) -> int:
        """The device's id in the rings."""
        return self._number

    @property
    def is_local(self) -> bool:
        """True."""
        return True

    @property
    def is_reachable(self) -> bool:
        """Whether the device has not failed and is filled."""
        return self.failed is None and self.is_filled

    @property
    def is_writable(self) -> bool:
        """Whether its disk process is connected."""
        return self._client.is_connected

    @property
    def has_mail(self) -> bool:
        """False, because no messages are needed."""
        return False

    @property
    def is_cold(self) -> bool:
        """Whether reads of the index wait for a thread now."""
        return self.index_reads.is_cold or self._container_reads.is_cold

    def is_prompt(self, what: Read[Answer, bytes]) -> bool:
        """Tell whether `look_up` may be used now."""
        return self.is_reachable and not self._reads_of(what.function).is_cold

    def _reads_of(self, read: object) -> CachedReads:
        return self._container_reads if read is CONTAINER.function else self.index_reads

    def look_up(self, what: Read[Answer, bytes], key: bytes) -> Answer:
        """Answer a read by key as `read` does, without the cost of coroutines."""
        cached = self._reads_of(what.function)
        began_s = cached.begin()
        try:
            with self._index.snapshot() as snapshot:
                answer = what.function(self._view(snapshot, what.function), key)
        except (DamagedError, IndexFailedError) as error:
            raise ReplicaFailedError(self._number, str(error)) from error
        cached.end(began_s)
        return answer

    def _view(self, snapshot: Snapshot, read: object) -> Snapshot:
        return PackedSnapshot(snapshot, self._payloads) if read in _WITH_PAYLOADS else snapshot

    def _in_snapshot(
        self, is_cold: bool, read: Callable[..., T], arguments: tuple[object, ...]
    ) -> T:
        with self._index.snapshot(is_cold) as snapshot:
            return read(self._view(snapshot, read), *arguments)

    async def _look(self, read: Callable[..., T], arguments: tuple[object, ...]) -> T:
        if self.failed is not None:
            raise ReplicaFailedError(self._number, self.failed)
        look: Callable[..., T] = self._in_snapshot
        cached = self._reads_of(read)
        try:
            if read in SCANS:
                return await self.scans.run(look, cached.is_cold, read, arguments)
            if cached.is_cold:
                return await cached.apart(look, True, read, arguments)
            return cached.here(look, False, read, arguments)
        except (DamagedError, DiskError, IndexFailedError, trio.TooSlowError) as error:
            raise ReplicaFailedError(self._number, str(error) or HANGS) from error

    async def read(self, what: Read[Answer, *Arguments], *arguments: *Arguments) -> Answer:
        """Answer from the index. A device that is not filled yet has no vote, and no digests."""
        function: Callable[..., Any] = what.function
        if not self.is_filled:
            if what.is_vote:
                raise ReplicaFailedError(self._number, NOT_FILLED)
            if what.name == SHARED_DIGESTS.name:
                function = _no_digests
        if what.reads_ahead:
            self._index.read_ahead()
        answer: Answer = await self._look(function, arguments)
        if what.name == FRAGMENTS.name and not answer and await self._flush():
            answer = await self._look(function, arguments)
        return answer

    async def _flush(self) -> bool:
        """Have the disk process index its deferred fragments; return whether it did."""
        if not self._client.is_connected:
            return False
        try:
            await self._client.commit([], FLUSH_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            raise ReplicaFailedError(self._number, str(error)) from error
        return True

    async def locate(self, name: bytes) -> tuple[Path, int]:
        """Return the file that should hold a payload or fragment now, and its offset there."""
        place = await self._look(find_place, (name,))
        if place is None:
            return self._payloads.path(name), 0
        return self._payloads.pack_path(place.pack), place.offset

    async def owed_row(self, prefix: bytes, changed: bytes) -> OweRow | None:
        """Return the note that the row of a write may be missing, if there is one."""
        return await self._look(_owed_row, (prefix, changed))

    async def inline_payload(self, record: ObjectRecord) -> bytes:
        """Return an inline payload."""
        return await self._look(_inline, (record, self._payloads))

    async def open_payload(self, record: ObjectRecord) -> LocalPayload:
        """Open a payload file."""
        return await self._open(
            record.payload_id, record.stored_size_bytes, record.location.checksum
        )

    async def open_fragment(
        self, prefix: bytes, write_id: bytes, number: int, blocks: int = 0
    ) -> LocalPayload:
        """Open the archive of a fragment."""
        key = fragment_key(prefix, write_id, number)
        fragment = await self._look(read_fragment, (key,))
        if fragment is None and await self._flush():
            fragment = await self._look(read_fragment, (key,))
        name = file_name(write_id, number)
        if fragment is None or fragment.is_damaged:
            raise FileNotFoundError(name.hex())
        try:
            return await self._open(name, fragment.layout.archive_bytes, fragment.checksum)
        except FileNotFoundError:
            pass  # which is no damage if it was deleted meanwhile
        if await self._look(read_fragment, (fragment.key,)) != fragment:
            raise FileNotFoundError(name.hex())
        raise PayloadDamagedError(self._payloads.path(name), "is gone")

    async def _open(self, name: bytes, size_bytes: int, checksum: bytes) -> LocalPayload:
        try:
            reader = await open_payload(self._payloads, self._openings, name, size_bytes, checksum)
        except (DiskError, trio.TooSlowError) as error:
            raise ReplicaFailedError(self._number, str(error) or HANGS) from error
        return LocalPayload(self._number, reader, self._world, self.read_timer)

    async def create_payload(
        self, write_id: bytes, mode: UploadMode = UploadMode.HASHED
    ) -> LocalUpload:
        """Begin a payload file."""
        if self.failed is not None:
            raise ReplicaFailedError(self._number, self.failed)
        if self._hangs():
            raise ReplicaFailedError(self._number, HANGS)
        return LocalUpload(
            self._payloads, write_id, self._world, self.write_timer, self._reserve_bytes, mode
        )

    async def put_fragment(
        self, fragment: Fragment, description: dict[str, str], archive: Buffer, deadline_s: float
    ) -> None:
        """Store a whole fragment."""
        await upload_fragment(self, fragment, description, archive, deadline_s)

    def _hangs(self) -> bool:
        """Tell whether a step of an upload has taken too long."""
        return any(age_s > HANG_S_MIN for age_s in self.write_timer.running_s())

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Send a group to the disk process. An unfilled device accepts only what is no vote."""
        if self.failed is not None:
            raise DeviceUnavailableError(self.failed)
        if not self.is_filled and not all(_is_no_vote(one) for one in group):
            raise DeviceUnavailableError(NOT_FILLED)
        return await self._client.commit(group, deadline_s)

    def start_commit(
        self, group: Sequence[Mutation], deadline_s: float, on_result: OnResult
    ) -> GiveUp | None:
        """Send a group to the disk process, if it is connected and the device has a vote."""
        if not self.is_reachable:
            return None
        return self._client.start_commit(group, deadline_s, on_result)

    async def commit_each(
        self, groups: Sequence[Sequence[Mutation]], deadline_s: float
    ) -> list[list[Outcome]]:
        """Send independent groups to the disk process. A device without a vote accepts none."""
        if self.failed is not None or not self.is_filled:
            raise DeviceUnavailableError(self.failed or NOT_FILLED)
        return await self._client.commit_each(groups, deadline_s)

    async def take(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Store what other replicas hold. This is no vote, so an unfilled device accepts it too."""
        if self.failed is not None:
            raise DeviceUnavailableError(self.failed)
        return await self._client.commit(group, deadline_s)

    async def take_each(
        self, groups: Sequence[Sequence[Mutation]], deadline_s: float
    ) -> list[list[Outcome]]:
        """Store independent groups; see `take`."""
        if self.failed is not None:
            raise DeviceUnavailableError(self.failed)
        return await self._client.commit_each(groups, deadline_s)


def _is_no_vote(ask: Mutation) -> bool:
    """Tell whether a mutation is no vote: a repair's copy, a fragment, or internal bookkeeping."""
    if isinstance(ask, PutObject):
        return ask.authority in (Authority.PEER, Authority.MAJORITY)
    return isinstance(ask, NO_VOTES)


def _no_digests(snapshot: Snapshot, shares: Sequence[Share]) -> list[bytes]:
    return [NO_DIGEST] * len(shares)


def _owed_row(snapshot: Snapshot, prefix: bytes, changed: bytes) -> OweRow | None:
    key = owed_row_key(prefix, changed)
    value = snapshot.get(DUE, key)
    return None if value is None else OweRow(key, *unpack(DUE, key, value))


def _inline(snapshot: Snapshot, record: ObjectRecord, payloads: PayloadFolder) -> bytes:
    try:
        payload = read_inline(snapshot, record.payload_id)
    except DamagedError as damage:
        raise PayloadDamagedError(payloads.root, str(damage)) from damage
    if payload is None:
        raise FileNotFoundError(record.payload_id.hex())
    return payload


_WITH_PAYLOADS: Final[set[object]] = {
    STANDING_WITH_PAYLOAD.function, STANDINGS.function, BUNDLE.function, STRETCH.function, _inline,
}  # fmt: skip
"""The reads that return inline payloads."""
