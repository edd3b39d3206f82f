"""Fills empty ranges of a device: copies what its peers agree on, in bulk and as it is stored.

This fills an emptied device in little more time than it takes to transfer the bytes. Whatever
remains, for any reason, is copied name by name (`storage.replicator.object_repair`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

import trio

from storage.device.comparison import ranges_mask
from storage.duties.duty import Duty
from storage.duties.span import Span
from storage.duties.worker_pool import work_off
from storage.model.mutation import Mutation, OweListing, PutRows, PutStretch, Status
from storage.model.sums import DIGEST_SIZE_BYTES, ring_key
from storage.object.stretch import Agreed, Stretch
from storage.proxy.listings.listings import Owner
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError


class Filling:
    """Fills ranges of one device.

    Args:
        local: the device.
        duty: is charged for what is moved.
    """

    def __init__(self, local: LocalReplica, duty: Duty) -> None:
        self._local = local
        self._duty = duty

    async def fill(self, span: Span) -> list[int]:
        """Copy what a majority agrees on, for those ranges in which the device has nothing.

        On cancel: what was copied remains.

        Returns:
            The ranges in which the device still differs from the peer.

        Raises:
            ReplicaFailedError: the peer failed, or the device does not accept the data.
        """
        ring, mask = ring_key(span.policy), ranges_mask(iter(span.ranges))
        theirs = await span.peer.read(reads.RANGE_DIGESTS, ring, mask)
        held = await self._local.read(reads.RANGE_DIGESTS, ring, mask)
        lacking = [
            Agreed(number, theirs[number])
            for number in span.ranges
            if number in theirs and number not in held
        ]
        if not lacking:
            return list(span.ranges)
        votes, are_all_heard = await _votes(span, ring, mask, theirs)
        if are_all_heard or (self._local.is_filled and span.others):
            lacking = [one for one in lacking if votes[one.number] >= span.needed]
            until = span.until if self._local.is_filled and not span.is_arriving else b""
            await self._copy(span, lacking, until, is_decided=True)
        elif not self._local.is_filled:
            await self.owe_listing(span)
            await self._copy(span, lacking, span.until, is_decided=False)
        held = await self._local.read(reads.RANGE_DIGESTS, ring, mask)
        return [number for number in span.ranges if held.get(number) != theirs.get(number)]

    async def owe_listing(self, span: Span) -> None:
        """Have the device check later that the objects it takes from a single peer are listed.

        On cancel: the device may check or not; it has taken nothing yet.

        Raises:
            ReplicaFailedError: the device does not accept the note.
        """
        await self._ask(OweListing(span.policy, tuple(span.ranges)))

    async def fill_rows(
        self,
        peer: Replica,
        others: Sequence[Replica],
        owner: Owner,
        start: bytes,
        stop: bytes,
        digest: int,
    ) -> int:
        """Copy the rows between two names, if the device has none there and another voter agrees.

        On cancel: they were copied, or not.

        Args:
            peer: has the rows.
            others: the other voters of the container, without the peer and the device.
            start: the first name.
            stop: the name after the last one; empty for no limit.

        Returns:
            How many rows were copied; 0 if they must be compared one by one.

        Raises:
            ReplicaFailedError: the peer failed, or the device does not accept the data.
        """
        if await _is_alone(others, owner, start, stop, digest, self._local.is_filled):
            return 0
        stretch = await peer.read(reads.ROW_STRETCH, owner.id, start, stop)
        if not stretch.rows:
            return 0
        ask = PutRows(*owner, digest.to_bytes(DIGEST_SIZE_BYTES), stretch.entries)
        return stretch.rows if await self._take(ask, stretch.rows) else 0

    async def _take(self, ask: PutStretch | PutRows, count: int) -> bool:
        await self._duty.spend(len(ask.entries), count)
        return await self._ask(ask)

    async def _ask(self, ask: Mutation) -> bool:
        """Ask the device to apply a mutation; return whether it did."""
        try:
            (outcome,) = await self._local.take([ask], COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            raise ReplicaFailedError(self._local.number, str(error)) from error
        return outcome.status == Status.ACCEPTED

    async def _copy(
        self, span: Span, ranges: Sequence[Agreed], until: bytes, *, is_decided: bool
    ) -> None:
        """Copy the ranges in pieces, with two tasks: one reads while the other stores."""
        turn, start = trio.Lock(), b""

        async def read() -> Stretch:
            nonlocal start
            stretch = await span.peer.read(reads.STRETCH, span.policy, ranges, until, start)
            start = stretch.next
            return stretch

        async def store(stretch: Stretch) -> None:
            ask = PutStretch(stretch.entries, is_decided)
            if stretch.names and await self._take(ask, stretch.names):
                span.report.brought += stretch.names

        async def go_on(stretch: Stretch | None) -> None:
            while True:
                if stretch is not None:
                    await store(stretch)
                async with turn:
                    if not start:
                        return
                    stretch = await read()

        if not ranges:
            return
        first = await read()
        if start:
            await work_off((first, None), go_on, 2)
        else:
            await store(first)


async def _votes(
    span: Span, ring: bytes, mask: bytes, theirs: Mapping[int, bytes]
) -> tuple[Counter[int], bool]:
    """Return, for each range, how many other voters have the same as the peer.

    The second result is false if one of them does not answer, or if there are none. In that case a
    device that is being filled trusts the peer for everything that is too old to be taken back. It
    is compared with all voters again before it has its vote.
    """
    votes: Counter[int] = Counter()
    heard = 0
    for other in span.others:
        try:
            digests = await other.read(reads.RANGE_DIGESTS, ring, mask)
        except ReplicaFailedError:
            continue
        heard += 1
        votes.update(number for number in theirs if digests.get(number) == theirs[number])
    return votes, 0 < heard == len(span.others)


async def _is_alone(
    others: Sequence[Replica], owner: Owner, start: bytes, stop: bytes, digest: int, default: bool
) -> bool:
    """Tell whether all other voters that answer have different rows between two names.

    Args:
        default: the result if none answers. Only a device without any vote may trust one peer.
    """
    is_alone = default
    for other in others:
        try:
            ((_, counted),) = await other.read(reads.RANGES, owner.id, start, [stop])
        except ReplicaFailedError:
            continue
        if counted.digest == digest:
            return False
        is_alone = True
    return is_alone
