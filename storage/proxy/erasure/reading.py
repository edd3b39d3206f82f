"""Reads a payload from its fragments: only what a range needs. Lost pieces are decoded on the fly.

Pieces are verified, and passed on in the buffers into which they were read. A fragment that turns
out damaged is reported and not used again, even in the middle of a read. Its bytes are computed
from any k others, and only for the blocks that are needed.

Whole segments are read from the k fastest fragments, even if those include parity: decoding a piece
costs a fraction of receiving it from another node. A late fragment goes to the end of that order.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from typing import NamedTuple

import trio

from atoll.branch import Branch
from atoll.buffers import allocate
from storage.device.payload import PayloadDamagedError
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.errors import ObjectMissingError, PayloadLostError, UnavailableError
from storage.model.fragments import FragmentMap, Layout
from storage.model.mutation import MarkFragmentDamaged
from storage.model.object import ObjectRecord, is_same_payload
from storage.placement.voters import Placement
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.erasure.codec import code
from storage.proxy.payloads.resumption import Resumption
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError, StoredPayload
from storage.replica.latencies import NO_DEVICE, TimedRequest
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

REPORT_DEADLINE_S = 5.0
HANDOFFS_MAX = 64
_Work = Callable[[int], Awaitable[object]]
_Explain = Callable[[], Awaitable[Exception]]
RestoreFragments = Callable[[int, bytes, bytes], Awaitable[bool]]
"""See `storage.proxy.trash.restorer.Restorer.restore_fragments`."""
_DEGRADED = Branch("fragments: read without one of them, decoded in line")
_NEARER = Branch("fragments: a piece was computed from nearer ones, although none is lost")
_LATE = Branch("fragments: a device took too long, and was left aside")
_DAMAGED = Branch("fragments: one was found damaged or gone, and reported")
_ELSEWHERE = Branch("fragments: one was found on a device that is not its own")


class TooFewFragmentsError(Exception):
    """Fewer than k fragments can be read."""


class Window(NamedTuple):
    """A range of bytes in a piece; it begins at a block boundary."""

    start: int
    stop: int

    def holds(self, other: Window) -> bool:
        """Tell whether another range lies within this one."""
        return self.start <= other.start and other.stop <= self.stop

    def cut(self, data: memoryview, start: int, stop: int) -> memoryview:
        """Return the part of this window's data that lies within a range of the piece."""
        return data[max(start - self.start, 0) : stop - self.start]


class FragmentReader:
    """Reads the fragments of one payload from wherever they are.

    Args:
        placement: the rings.
        voters: the devices.
        fragments: the map in the record.

    Attributes:
        has_failed: whether a device could not be asked, so that missing fragments may still exist
            there.
    """

    def __init__(
        self,
        placement: Placement,
        voters: Voters,
        name: Name,
        write_id: bytes,
        fragments: FragmentMap,
        layout: Layout,
    ) -> None:
        self._placement = placement
        self._voters = voters
        self._name = name
        self._write_id = write_id
        self.layout = layout
        self.has_failed = False
        self._has_searched = False
        own = placement.fragments(name.policy, name.hash)
        self._candidates: list[list[int]] = [
            list(
                dict.fromkeys(one for one in (taken, *own[number : number + 1]) if one is not None)
            )
            for number, taken in enumerate(fragments.devices)
        ]
        self._asked: list[set[int]] = [set() for _ in fragments.devices]
        self._sources: dict[int, tuple[int, StoredPayload]] = {}
        self._lost: set[int] = set()
        self._latencies = voters.latencies.payloads
        self._spare: int | None = None
        self._hedges = 0
        self._earlier_hedges = 0
        self._was_late = False
        self._is_streaming = False
        self._nearest = self._rank()
        self._only_segment: dict[int, memoryview] = {}

    def _device(self, number: int) -> int:
        """Return the device that is asked next for a fragment."""
        if number in self._sources:
            return self._sources[number][0]
        return next(iter(self._candidates[number]), NO_DEVICE)

    def _rank(self) -> list[int]:
        """Return the fragments' numbers, those of the fastest devices first."""
        devices = [self._device(number) for number in range(self.layout.fragment_count)]
        ranked = self._latencies.fastest_first(devices)
        return sorted(range(len(devices)), key=lambda number: ranked.index(devices[number]))

    async def open(self) -> None:
        """Check that k fragments can be read. A single segment is read at once, in the same calls.

        Raises:
            TooFewFragmentsError: fewer can be read.
        """
        layout = self.layout
        if layout.segments == 1:
            await self._complete(0, Window(0, layout.archive_bytes), self._only_segment, ())
        else:
            await self._gather(self._sources, self._source)

    async def read(self, segment: int, start: int, stop: int) -> list[memoryview]:
        """Return bytes of a segment, piece by piece. Lost bytes are computed from other fragments.

        Args:
            segment: its number.
            start: the first byte, counted from the start of the segment.
            stop: the end.

        Raises:
            TooFewFragmentsError: fewer than k fragments can be read.
        """
        layout = self.layout
        size = layout.piece_bytes_of(segment)
        numbers = range(start // size, (stop - 1) // size + 1)
        have = dict(self._only_segment)
        self._begin_segment()
        if have or stop - start > size * layout.data_count - BLOCK_SIZE_BYTES:
            windows = dict.fromkeys(numbers, Window(0, size))
            await self._complete(segment, Window(0, size), have, numbers)
        else:
            windows = {n: _blocks(start - n * size, stop - n * size, size) for n in numbers}
            prompt = self._worth_reading(numbers)
            await self._for_each(prompt, lambda n: self._read(n, segment, windows[n], have))
            if lost := [number for number in numbers if number not in have]:
                window = Window(
                    min(windows[number].start for number in lost),
                    max(windows[number].stop for number in lost),
                )
                others = {
                    number: windows[number].cut(data, *window)
                    for number, data in have.items()
                    if windows[number].holds(window)
                }
                await self._complete(segment, window, others, lost)
                for number in lost:
                    windows[number], have[number] = window, others[number]
        return [windows[n].cut(have[n], start - n * size, stop - n * size) for n in numbers]

    async def pieces(self, segment: int, numbers: Sequence[int]) -> list[memoryview]:
        """Return whole pieces of a segment, of data or parity, from the k nearest fragments.

        Raises:
            TooFewFragmentsError: fewer than k fragments can be read.
        """
        have: dict[int, memoryview] = {}
        self._begin_segment()
        await self._complete(segment, Window(0, self.layout.piece_bytes_of(segment)), have, numbers)
        return [have[number] for number in numbers]

    def retry_lost(self) -> None:
        """Let the next read request the lost fragments again, whose devices may be back."""
        for number in self._lost:
            self._candidates[number] = sorted(self._asked[number])
        self._lost.clear()
        self._has_searched = False

    def close(self) -> None:
        """Close all that is open."""
        for _, stored in self._sources.values():
            stored.close()
        self._sources.clear()

    def _begin_segment(self) -> None:
        self._hedges = int(self._is_streaming)  # a hedge would waste what was read ahead
        self._is_streaming = True
        if self._was_late:
            self._nearest = self._rank()

    def _worth_reading(self, numbers: Sequence[int]) -> list[int]:
        """Return those data fragments that are faster to read than to decode from others."""
        needed = self.layout.data_count
        usable = [n for n in self._nearest if n not in self._lost]
        if len(usable) <= needed:
            self._spare = None
            return list(numbers)
        self._spare, last = self._device(usable[needed]), self._device(usable[needed - 1])
        if usable[needed] in numbers:
            self._spare = last
        return [n for n in numbers if not self._latencies.is_slower(self._device(n), last)]

    async def _gather(self, done: Collection[int], work: _Work) -> None:
        """Run `work` for the fastest fragments, until it has added k of them to `done`."""
        while (missing := self.layout.data_count - len(done)) > 0:
            untried = [n for n in self._nearest if n not in done and n not in self._lost]
            has_spare = len(untried) > missing
            if has_spare:
                self._spare = self._device(untried[missing])
            else:  # a search may still find one
                self._spare = None if self._has_searched else NO_DEVICE
            await self._for_each(untried[:missing], work)
            is_stuck = not has_spare and len(done) < self.layout.data_count
            if is_stuck and not await self._search() and not untried:
                raise TooFewFragmentsError

    async def _complete(
        self, segment: int, window: Window, have: dict[int, memoryview], numbers: Sequence[int]
    ) -> None:
        """Add a range of some pieces to `have`: read that range of any k, and compute the rest."""
        needed = self.layout.data_count
        await self._gather(have, lambda n: self._read(n, segment, window, have))
        if missing := [number for number in numbers if number not in have]:
            (_DEGRADED if self._lost else _NEARER).reached()
            # Not in a thread: handing over a segment would cost more than decoding it.
            decoded = [allocate(window.stop - window.start) for _ in missing]
            code(needed, self.layout.parity_count).decode_into(have, missing, decoded)
            have.update(zip(missing, decoded, strict=True))

    async def _read(
        self, number: int, segment: int, window: Window, have: dict[int, memoryview]
    ) -> None:
        """Add a range of a piece to `have`, unless its fragment is lost or late."""
        first_block = (segment * self.layout.piece_bytes + window.start) // BLOCK_SIZE_BYTES
        count = -(-(window.stop - window.start) // BLOCK_SIZE_BYTES)
        while (source := await self._source(number, 0 if first_block else count)) is not None:
            device, stored = source
            try:
                with self._timed(device):
                    have[number] = await stored.read_blocks(first_block, count)
                    return
                self._put_off(number)  # it stays open: the others may have been deleted
                return
            except PayloadDamagedError:
                await self._report(device, number, first_block)
            except ReplicaFailedError:
                self.has_failed = True
            except FileNotFoundError:
                pass  # it was quarantined or moved since it was opened
            stored.close()
            del self._sources[number]

    def _timed(self, device: int) -> TimedRequest:
        return self._latencies.timed(device, self._spare, self._earlier_hedges)

    def _put_off(self, number: int) -> None:
        """Ask for a late fragment again only after all others."""
        _LATE.reached()
        self._was_late = True
        self._hedges = self._earlier_hedges + 1  # fragments that are late together count once
        self._nearest.remove(number)
        self._nearest.append(number)

    async def _source(self, number: int, blocks: int = 0) -> tuple[int, StoredPayload] | None:
        """Return the open archive of a fragment; None if no device has it, or one is late.

        Args:
            blocks: how many of its first blocks are read next.
        """
        if number in self._sources:
            return self._sources[number]
        while self._candidates[number]:
            device = self._candidates[number].pop(0)
            self._asked[number].add(device)
            replica = self._voters.replicas.get(device)
            if replica is None:
                self.has_failed = True
                continue
            try:
                with self._timed(device):
                    prefix = self._name.prefix
                    stored = await replica.open_fragment(prefix, self._write_id, number, blocks)
                    self._sources[number] = device, stored
                    return self._sources[number]
                self._candidates[number].append(device)
                self._put_off(number)
                return None
            except FileNotFoundError:
                continue
            except PayloadDamagedError:
                await self._report(device, number)
            except ReplicaFailedError:
                self.has_failed = True
        self._lost.add(number)
        return None

    async def _search(self) -> bool:
        """Look for lost fragments on all devices that may have them, once.

        Returns:
            Whether any was found.
        """
        if self._has_searched:
            return False
        self._has_searched = True
        policy, name_hash = self._name.policy, self._name.hash
        own = self._placement.fragments(policy, name_hash)
        others = self._placement.handoffs(policy, name_hash)[:HANDOFFS_MAX]
        found = False

        async def ask(device: int) -> None:
            nonlocal found
            replica = self._voters.replicas.get(device)
            if replica is None:
                return
            try:
                fragments = await replica.read(reads.FRAGMENTS, self._name.prefix, self._write_id)
            except ReplicaFailedError:
                self.has_failed = True
                return
            for fragment in fragments:
                number = fragment.number
                if not fragment.is_damaged and device not in self._asked[number]:
                    _ELSEWHERE.reached()
                    self._candidates[number].insert(0, device)
                    self._lost.discard(number)
                    found = True

        await self._for_each((*own, *others), ask)
        return found

    async def _report(self, device: int, number: int, block: int = 0) -> None:
        """Ask a device to quarantine a damaged fragment; the device may be unable to."""
        _DAMAGED.reached()
        name = self._name
        ask = MarkFragmentDamaged(name.policy, name.hash, self._write_id, number, block)
        try:
            await self._voters.replicas[device].commit([ask], REPORT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError):
            return

    async def _for_each(self, numbers: Iterable[int], work: _Work) -> None:
        """Run `work` for several numbers at once."""
        todo = list(numbers)
        self._earlier_hedges = self._hedges
        if len(todo) == 1:  # avoids the cost of a nursery
            await work(todo[0])
        elif todo:
            async with trio.open_nursery() as nursery:
                for number in todo[:-1]:
                    nursery.start_soon(work, number)
                await work(todo[-1])  # the farthest: its call is under way while the others run


class FragmentedPayload:
    """An open payload in fragments; see `storage.proxy.engine.Payload`.

    Args:
        explain: returns the error to raise if fewer than k fragments can be read.
    """

    whole: bytes | None = None

    def __init__(self, reader: FragmentReader, explain: _Explain) -> None:
        self._reader = reader
        self._explain = explain

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`.

        Raises:
            PayloadLostError: fewer than k fragments are undamaged.
            UnavailableError: fewer than k can be read, but not all devices could be asked.
            ObjectMissingError: the object was replaced meanwhile.
        """
        size = self._reader.layout.segment_bytes
        stop = min(stop, self._reader.layout.size_bytes)
        while start < stop:
            segment, skip = divmod(start, size)
            length = min(stop - start, size - skip)
            pieces = await self._read_segment(segment, skip, skip + length)
            while pieces:
                yield pieces.pop(0)  # frees its buffer for the next segment
            start += length

    async def _read_segment(self, segment: int, start: int, stop: int) -> list[memoryview]:
        resumption = Resumption()
        while True:
            try:
                return await self._reader.read(segment, start, stop)
            except TooFewFragmentsError as cause:
                error = await self._explain()
                if not (isinstance(error, UnavailableError) and await resumption.wait_to_retry()):
                    raise error from cause
            self._reader.retry_lost()


class OpenFragmented:
    """The context of an open payload in fragments; see `storage.proxy.engine.Engine.open`.

    Args:
        voters: the devices.
    """

    __slots__ = ("_name", "_reader", "_record", "_restore", "_voters")

    def __init__(
        self,
        reader: FragmentReader,
        record: ObjectRecord,
        name: Name,
        voters: Voters,
        restore: RestoreFragments | None,
    ) -> None:
        self._restore = restore
        self._reader = reader
        self._record = record
        self._name = name
        self._voters = voters

    async def __aenter__(self) -> FragmentedPayload:
        try:
            try:
                await self._reader.open()
            except TooFewFragmentsError:
                await self._open_from_trash()
        except BaseException as error:
            self._reader.close()
            if isinstance(error, TooFewFragmentsError):
                raise await self._explain() from error
            raise
        return FragmentedPayload(self._reader, self._explain)

    async def __aexit__(self, *_: object) -> None:
        self._reader.close()

    async def _open_from_trash(self) -> None:
        error, name = await self._explain(), self._name
        if self._restore is None or isinstance(error, ObjectMissingError):
            raise error
        await self._restore(name.policy, name.hash, self._record.payload_id)
        self._reader.retry_lost()
        await self._reader.open()

    async def _explain(self) -> Exception:
        """Return the error to raise if too few fragments can be read."""
        prefix, version_id = self._name.prefix, self._record.version_id
        write_id = self._record.write_id
        try:
            found = await self._voters.read(
                self._name.voters, lambda replica: replica.read(reads.VERSION, prefix, version_id)
            )
        except UnavailableError as error:
            return error
        held = [one for one in found.values() if one is not None and one.is_visible]
        holders = sum(is_same_payload(one, self._record) for one in held)
        changed = self._record.changed
        has_newer = any(one is not None and one.changed > changed for one in found.values())
        # A replica without the record may have missed the write, while its holders are failing.
        may_lag = holders > 0 and self._reader.has_failed and not has_newer
        if holders < majority(len(found)) and not may_lag:
            return ObjectMissingError(self._record.name)
        if self._reader.has_failed:
            return UnavailableError(f"too few fragments of {write_id.hex()} can be read")
        return PayloadLostError(f"too few undamaged fragments of {write_id.hex()}")


def _blocks(start: int, stop: int, size: int) -> Window:
    """Return the whole blocks that cover a range of a piece."""
    first = max(start, 0) // BLOCK_SIZE_BYTES * BLOCK_SIZE_BYTES
    end = -(-min(stop, size) // BLOCK_SIZE_BYTES) * BLOCK_SIZE_BYTES
    return Window(first, min(end, size))
