"""Reads payloads from any good replica. Bytes are verified in the very buffer that is sent."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence

from atoll.branch import Branch
from storage.device.payload import PayloadDamagedError
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.errors import ObjectMissingError, PayloadLostError, UnavailableError
from storage.model.object import ObjectRecord, Where, is_same_payload, object_prefix
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.payloads.copying import set_aside
from storage.proxy.payloads.resumption import Resumption
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError, StoredPayload
from storage.replica.latencies import TimedRequest

PIECE_BLOCKS = 8
_TAKEN_OVER = Branch("payload: another replica took over while it was read")
_LATE = Branch("payload: a replica took too long, and another was asked")
_DAMAGED = Branch("payload: found damaged or gone, and reported")


class InlinePayload:
    """A small payload, whole and verified.

    Attributes:
        whole: all of its bytes.
    """

    __slots__ = ("whole",)

    def __init__(self, whole: bytes) -> None:
        self.whole = whole

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`."""
        yield self.whole[start:stop]

    async def __aenter__(self) -> InlinePayload:
        return self

    async def __aexit__(self, *_: object) -> None:
        return

    def close(self) -> None:
        """Do nothing, as no file is open."""


class FilePayload:
    """A payload in files. If one replica is damaged or late, the next one takes over.

    Args:
        search: found the first good replica, and finds the next.
        stored: the payload on that replica.
    """

    whole: bytes | None = None

    def __init__(self, search: _Search, stored: StoredPayload) -> None:
        self._search = search
        self._stored = stored
        self._is_streaming = False

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`.

        Raises:
            PayloadLostError: no replica has undamaged bytes.
            UnavailableError: no replica that answered has undamaged bytes, and some did not answer.
        """
        stop_block = -(-stop // BLOCK_SIZE_BYTES) if start < stop else 0
        for block in range(start // BLOCK_SIZE_BYTES, stop_block, PIECE_BLOCKS):
            piece = await self._read_blocks(block, min(PIECE_BLOCKS, stop_block - block))
            offset = block * BLOCK_SIZE_BYTES
            yield piece[max(0, start - offset) : stop - offset]

    async def _read_blocks(self, block: int, count: int) -> memoryview:
        search = self._search
        self._stored = search.fastest_open(self._stored)
        search.hedges = int(self._is_streaming)  # a hedge would waste what was read ahead
        self._is_streaming = True
        resumption = Resumption()
        while True:
            error: Exception | None = None
            try:
                with search.timed():
                    return await self._stored.read_blocks(block, count)
            except (PayloadDamagedError, ReplicaFailedError, FileNotFoundError) as failure:
                error = failure
            await search.leave(error, block)
            found = await search.resume(resumption)
            if isinstance(found, InlinePayload):
                raise PayloadLostError("replicas differ in kind") from error
            self._stored = found

    def close(self) -> None:
        """Close the files."""
        self._search.close()


class _Search:
    """Tries the replicas of an object one after the other until one has an undamaged payload.

    A late replica goes to the end of the queue. Its file stays open, because the object may have
    been deleted on the others.

    Attributes:
        hedges: see `DeviceLatencies.timed`.
    """

    def __init__(
        self,
        record: ObjectRecord,
        policy: int,
        name_hash: bytes,
        replicas: list[Replica],
        voters: Voters,
    ) -> None:
        self._record = record
        self._policy = policy
        self._name_hash = name_hash
        self._rest = replicas
        self._voters = voters
        self._latencies = voters.latencies.payloads
        self._opened: dict[int, StoredPayload] = {}
        self._replica = replicas[0]
        self.hedges = 0
        self._quorum = majority(len(replicas))
        self._without_record = 0
        self._was_replaced = False
        self._failed: list[Replica] = []
        self._own = record if len(replicas) == 1 else None  # then it is that replica's own

    async def next_good(self) -> InlinePayload | StoredPayload:
        """Open the payload on the next replica that has it.

        Raises:
            PayloadLostError: no replica is left.
            UnavailableError: no replica is left, but one of them did not answer.
            ObjectMissingError: the object was replaced meanwhile.
        """
        while self._rest:
            self._replica = self._rest.pop(0)
            try:
                found = self._opened.get(self._replica.number) or await self._open_in_time()
            except ReplicaFailedError:
                self._failed.append(self._replica)
                continue
            if found is not None:
                return found
        # A minority without the record may have missed the write, while its holders are failing.
        if self._was_replaced or self._without_record >= (self._quorum if self._failed else 1):
            raise ObjectMissingError(self._record.name)
        if self._failed:
            raise UnavailableError(f"no replica shows {self._record.write_id.hex()}")
        raise PayloadLostError(f"no undamaged payload of {self._record.write_id.hex()}")

    def timed(self) -> TimedRequest:
        """Return the context for a request to the current replica; the last has no time limit."""
        spare = self._rest[0].number if self._rest else None
        return self._latencies.timed(self._replica.number, spare, self.hedges)

    def fastest_open(self, current: StoredPayload) -> StoredPayload:
        """Return the file to read next, which is a late replica's once that has recovered."""
        if len(self._opened) > 1:
            best = self._latencies.fastest_first(self._opened)[0]
            for at, replica in enumerate(self._rest):
                if replica.number == best:
                    self._rest[at], self._replica = self._replica, replica
                    return self._opened[best]
        return current

    def close(self) -> None:
        """Close all files."""
        while self._opened:
            self._opened.popitem()[1].close()

    async def _open_in_time(self) -> InlinePayload | StoredPayload | None:
        try:
            with self.timed():
                return await self._open()
            self._put_off()
        except (FileNotFoundError, PayloadDamagedError):
            await self._report()
        return None

    def _put_off(self) -> None:
        """Move the current replica to the end of the queue."""
        _LATE.reached()
        self.hedges += 1
        self._rest.append(self._replica)

    async def leave(self, error: Exception | None, block: int) -> None:
        """Stop reading from the current replica, which failed or took too long.

        Args:
            error: the failure; None if it took too long.
            block: the first block that was not read.
        """
        _TAKEN_OVER.reached()
        if error is None:
            self._put_off()
            return
        if failed := self._opened.pop(self._replica.number, None):
            failed.close()
        if isinstance(error, PayloadDamagedError):
            await self._report(block)
        else:
            self._failed.append(self._replica)

    async def resume(self, resumption: Resumption) -> InlinePayload | StoredPayload:
        """Like `next_good`, but return to the replicas that failed if no other is left."""
        while True:
            try:
                return await self.next_good()
            except UnavailableError:
                if not await resumption.wait_to_retry():
                    raise
            current = self._voters.replicas  # an absent replica is replaced when its node returns
            self._rest = [current.get(replica.number, replica) for replica in self._failed]
            self._failed.clear()

    async def _open(self) -> InlinePayload | StoredPayload | None:
        """Open the payload on the current replica; None if that is not known to have it.

        Raises:
            FileNotFoundError, PayloadDamagedError: its record names a payload that is unusable.
        """
        if self._record.location.where == Where.INLINE:
            prefix = object_prefix(self._policy, self._name_hash)
            (newest, *_), whole = await self._replica.read(reads.STANDING_WITH_PAYLOAD, prefix)
            if whole is not None and newest and is_same_payload(newest, self._record):
                return InlinePayload(whole)  # saves a second request
        own, self._own = self._own or await self._look(), None
        if own is None:
            return None
        try:
            if own.location.where == Where.INLINE:
                return InlinePayload(await self._replica.inline_payload(own))
            if own.location.where == Where.FILE:
                stored = self._opened[self._replica.number] = await self._replica.open_payload(own)
                return stored
        except FileNotFoundError:
            if await self._look() is not None:
                raise
        return None

    async def _look(self) -> ObjectRecord | None:
        """Return the replica's own record of this write, if it still has it."""
        prefix = object_prefix(self._policy, self._name_hash)
        own = await self._replica.read(reads.VERSION, prefix, self._record.version_id)
        if own is not None and is_same_payload(own, self._record) and own.is_visible:
            return own
        self._was_replaced |= own is not None and own.changed > self._record.changed
        self._without_record += int(own is None)
        return None

    async def _report(self, block: int = 0) -> None:
        """Ask the replica to quarantine its damaged payload."""
        _DAMAGED.reached()
        prefix = object_prefix(self._policy, self._name_hash)
        await set_aside(self._replica, prefix, self._record.write_id, block)


class OpenPayload:
    """The context manager of an open payload; see `storage.proxy.engine.Engine.open`.

    It is a class because a generator would cost more, and every GET uses it.

    Args:
        voters: the devices.
        numbers: the numbers of those that may have the payload.
        policy: storage policy.
    """

    __slots__ = ("_payload", "_search")

    def __init__(
        self,
        voters: Voters,
        numbers: Sequence[int],
        record: ObjectRecord,
        policy: int,
        name_hash: bytes,
    ) -> None:
        latencies = voters.latencies.payloads
        ranked = latencies.fastest_first(numbers) if len(numbers) > 1 else numbers
        replicas = [voters.replicas[number] for number in ranked]
        self._search = _Search(record, policy, name_hash, replicas, voters)
        self._payload: InlinePayload | FilePayload | None = None

    async def __aenter__(self) -> InlinePayload | FilePayload:
        found = await self._search.next_good()
        payload = found if isinstance(found, InlinePayload) else FilePayload(self._search, found)
        self._payload = payload
        return payload

    async def __aexit__(self, *_: object) -> None:
        if self._payload is not None:
            self._payload.close()
