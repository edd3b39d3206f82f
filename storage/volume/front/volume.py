"""An open volume: what guests read and write, and the states of it that are kept."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import groupby
from typing import Final

import trio

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import wall_s
from native.volume import BLOCK_BYTES, Front, Outcome, PageMap
from storage.volume.catalog.register import Change, Listing, Register, Snapshot
from storage.volume.errors import ERRORS, EndedError, FailedError, FullError, MissingKeyError
from storage.volume.export import Extent, MappedBytes
from storage.volume.front.gauge import SpaceGauge
from storage.volume.front.lease import LEASE_S, Lease
from storage.volume.front.log import Guard, Log
from storage.volume.front.pressure import Pacer, backlog_segments_per_s
from storage.volume.front.recovery import Recovered
from storage.volume.front.throttle import Throttle
from storage.volume.front.watermark import Watermark
from storage.volume.segments.cleaning import Cleaner
from storage.volume.segments.layout import PIECE_BLOCKS
from storage.volume.segments.lookahead import Lookahead
from storage.volume.segments.ordering import Scattering
from storage.volume.segments.paging import prepare_change, prepare_store
from storage.volume.segments.reading import Readers
from storage.volume.waiting import Signal, gather

TICK_S: Final = 1.0
RENEW_S: Final = LEASE_S / 3
FLUSH_S: Final = 5.0
"""What no client flushes is synced after so long."""
SHRINK_S: Final = 0.1
"""A map that exceeds its budget keeps the pages that are used within this time."""
HOLD_S_MAX: Final = 10.0
"""Writes wait no longer for the snapshots of a group."""

log = get_logger()


@dataclass(slots=True)
class _State:
    """The map at a position of the log, whose pages are to be stored.

    Attributes:
        map: as it is there.
        is_known: set once the register has the snapshot that it is for, if any. Without that,
            nothing would keep the snapshot's blocks.
    """

    position: int
    map: PageMap
    is_known: trio.Event = field(default_factory=trio.Event)


class Volume:
    """One generation of a volume. Everything raises FailedError once that is over.

    Attributes:
        lease: under which it is served.
        tickets: node → what its writes have to carry; see `storage.volume.front.routing`.
        scattering: where its clients have waited for scattered blocks.
        used_at: when a client last asked for something, by trio's clock.
        sealed_at: when all of its log was sealed last.
    """

    def __init__(
        self,
        lease: Lease,
        found: Recovered,
        watermark: Watermark,
        readers: Readers,
        cleaner: Cleaner,
        gauge: SpaceGauge,
        nursery: trio.Nursery,
    ) -> None:
        """Serve what a recovery found, with background work in a nursery of its own."""
        self.lease = lease
        self._reader = readers.of(lease.register.family)
        self._copies = readers.copies
        self._cleaner = cleaner
        self._catalog = readers.catalog
        self._gauge = gauge
        self._pacer = Pacer()
        self._copies.budget.track(found.map)
        self._keys = readers.keys
        self.log = Log(
            self._copies,
            self._reader,
            nursery,
            lease.name_segment,
            self._list,
            found.map,
            found.end,
            watermark,
            gauge,
        )
        lease.on_end = self.log.fail
        self.tickets: dict[str, str] = {}
        self.scattering = Scattering()
        self._lookahead = Lookahead(self._reader, nursery)
        self.used_at = self.sealed_at = trio.current_time()
        self._throttle = Throttle()
        self._states = [_State(position, one) for position, one in sorted(found.frozen.items())]
        for state in self._states:
            state.is_known.set()
        self._holds: dict[str, float] = {}
        self._storing = trio.Lock()
        self._changed, self._swollen = Signal(), Signal()
        self._stuck: set[Callable[[], Awaitable[None]]] = set()
        for duty in (
            self._renew,
            self._confirm,
            self._flush_late,
            self._store_roots,
            self._limit_memory,
            self._close_segments,
        ):
            nursery.start_soon(self._repeat, duty)

    @property
    def register(self) -> Register:
        """What it is said to be."""
        return self.lease.register

    @property
    def throttle(self) -> Throttle:
        """What keeps its limits."""
        self._throttle.set_limits(self.register.limits)
        return self._throttle

    @cached_property
    def _bytes(self) -> MappedBytes:
        """Raises MissingKeyError on use only, since recovery and cleaning need no key."""
        return MappedBytes(self._reader, self._keys.cipher(self.register))

    # clients

    def admits(self, token: str) -> bool:
        """Tell whether an attachment, or the session of one, can be served right now."""
        self.used_at = trio.current_time()
        return not self.log.failure and self.lease.is_valid and self._has(token)

    def _has(self, token: str) -> bool:
        return any(token in (one.token, one.session) for one in self.register.attachments)

    async def admit(self, token: str) -> None:
        """Return when an attachment can be served.

        Raises:
            EndedError: never.
        """
        while not self.admits(token):
            self.log.check()
            await self.lease.renew()
            self.guard(token)

    def guard(self, token: str) -> None:
        """Raise EndedError if an attachment is known to have ended."""
        if not self._has(token):
            raise EndedError(f"the attachment of {self.register.name} has ended")

    def begin(self, front: Front, size_bytes: int, *, writes: bool) -> Callable[[], Outcome] | None:
        """See `storage.volume.export.Export.begin`."""
        try:
            if cipher := self._bytes.cipher:
                front.use_cipher(cipher)
        except MissingKeyError:
            return None  # Python answers each request with the error
        tail = self.log.tail() if writes and self._may_write_now() else None
        front.limit(None if self.throttle.is_idle else self._throttle, trio.current_time())
        front.begin(self.log.map, size_bytes, self._reader.files, tail)
        return partial(self._finish, front)

    def _finish(self, front: Front) -> Outcome:
        outcome, blocks = front.finish()
        miss = front.take_largest_miss()
        self.scattering.note_read(self.log.map, *miss)
        self._lookahead.record_miss(self.log.map, *miss)
        self.log.extend(blocks, front.take_syncs(), has_failed=outcome == Outcome.FAILED)
        if blocks:
            self._charge(blocks * BLOCK_BYTES)
        return outcome

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        """Return some bytes."""
        self._check_memory()
        return await self._bytes.read(self.log.map, offset, size_bytes)

    def read_now(self, offset: int, size_bytes: int) -> memoryview | None:
        """Return some bytes if memory has them."""
        with suppress(MissingKeyError):
            return self._bytes.read_now(self.log.map, offset, size_bytes)
        return None

    async def extents(self, offset: int, size_bytes: int, count_max: int) -> list[Extent]:
        """Tell which bytes are holes."""
        self._check_memory()
        return await self._bytes.extents(self.log.map, offset, size_bytes, count_max)

    async def write(self, writes: Sequence[tuple[int, memoryview]], guard: Guard) -> None:
        """Write bytes at offsets."""
        ranges = [(offset, len(data)) for offset, data in writes if data]
        await self._prepare(ranges)
        if self._is_full():
            await self._check_overwrites(ranges)
        await self._keep_pace()
        async with self.log.lock:
            for offset, data in writes:
                await self._write(offset, data, guard)

    async def _prepare(self, ranges: Sequence[tuple[int, int]]) -> None:
        """Read what changes need, concurrently, so that they hold the lock only briefly."""
        page_map = self.log.map
        spans = [_blocks(*byte_range) for byte_range in ranges]
        gaps = {gap: span for span in spans if (gap := page_map.gap(*span, defers=True))}
        await gather(lambda span: prepare_change(self._reader, page_map, *span), gaps.values())
        edges = (edge for offset, size in ranges for edge in (offset, offset + size))
        partial_blocks = {edge - edge % BLOCK_BYTES for edge in edges if edge % BLOCK_BYTES}
        await gather(
            lambda offset: self._reader.fill(page_map, offset // BLOCK_BYTES, 1), partial_blocks
        )

    async def _check_overwrites(self, ranges: Sequence[tuple[int, int]]) -> None:
        """Raise FullError for writes that may add to the live data."""
        extents = await gather(lambda byte_range: self.extents(*byte_range, 2), ranges)
        if any(extent.is_hole for some in extents for extent in some):
            raise FullError("no space left for new data")
        if self._gauge.refuses_shared_data and (
            self.register.snapshots or len(await self._catalog.refs(self.register.family)) > 1
        ):
            raise FullError("no space left: snapshots or clones keep the overwritten blocks")

    async def _write(self, offset: int, data: memoryview, guard: Guard) -> None:
        address, skip = divmod(offset, BLOCK_BYTES)
        if data and (skip or len(data) % BLOCK_BYTES):
            stop = skip + len(data)
            blocks = memoryview(bytearray(-(-stop // BLOCK_BYTES) * BLOCK_BYTES))
            for at in {one - one % BLOCK_BYTES for one in (skip, stop) if one % BLOCK_BYTES}:
                blocks[at : at + BLOCK_BYTES] = await self.read(offset - skip + at, BLOCK_BYTES)
            blocks[skip:stop] = data
            data = blocks
        await self.log.write(address, data, guard, self._bytes.cipher)
        self._charge(len(data))

    async def clear(self, offset: int, size_bytes: int, guard: Guard) -> None:
        """Have zeroes there. For whole blocks it works on full devices, too."""
        await self._prepare([(offset, size_bytes)] if size_bytes else [])
        await self._changed.until(self._is_free)
        start = min(offset + -offset % BLOCK_BYTES, offset + size_bytes)
        stop = max(start, (offset + size_bytes) // BLOCK_BYTES * BLOCK_BYTES)
        _ = self._bytes  # without the key, fail before anything has changed
        async with self.log.lock:
            await self.log.clear(start // BLOCK_BYTES, (stop - start) // BLOCK_BYTES, guard)
            await self._write(offset, memoryview(bytes(start - offset)), guard)
            await self._write(stop, memoryview(bytes(offset + size_bytes - stop)), guard)

    async def rewrite(self, offset: int) -> int:
        """Write the next piece of data again, as it is; return the offset behind it."""
        if self._is_full():
            raise FullError("no space left to flatten a volume")
        await self._keep_pace()
        self.used_at = trio.current_time()
        async with self.log.lock:
            rest_bytes = self.register.size_bytes - offset
            first = await self.extents(offset, min(rest_bytes, PIECE_BLOCKS * BLOCK_BYTES), 1)
            if first[0].is_hole:
                return offset + (await self.extents(offset, rest_bytes, 1))[0].size_bytes
            await self._write(offset, await self.read(offset, first[0].size_bytes), self.log.check)
        return offset + first[0].size_bytes

    async def merge(self, find: Callable[[Register], Awaitable[Sequence[int]]]) -> None:
        """Write the blocks again whose addresses are found, until a new snapshot shares them."""
        await self.store_snapshots()
        known = {one.id for one in self.register.snapshots if one.root is not None}
        for offset, size_bytes in _ranges(await find(self.register)):
            await self._keep_pace()
            await self.read(offset, size_bytes)  # writes need not wait for the disk meanwhile
            async with self.log.lock:
                if any(one.id not in known for one in self.register.snapshots):
                    return
                self.used_at, at = trio.current_time(), offset
                for one in await self.extents(offset, size_bytes, PIECE_BLOCKS):
                    if not one.is_hole:
                        await self._write(at, await self.read(at, one.size_bytes), self.log.check)
                    at += one.size_bytes

    def _may_write_now(self) -> bool:
        is_ready = self._pacer.ready_at <= trio.current_time()
        return is_ready and not self._holds and not self._is_full()

    def _is_full(self) -> bool:
        return self._gauge.refuses_new_data(self.register.id)

    def _charge(self, size_bytes: int) -> None:
        """Delay the next write as far as the free space, or the backlog of closing, demands."""
        layout, rate = self._copies.layout, self._gauge.pressure_on(self.register.id).bytes_per_s
        if not self._stuck:
            segments = len(self.register.log) + self.log.page_segments
            segments_per_s = backlog_segments_per_s(segments, 2 * layout.log_segments)
            rate = min(rate, segments_per_s * layout.size_bytes)
        self._pacer.charge(trio.current_time(), size_bytes, rate)
        self._gauge.record_write(self.register.id, size_bytes)
        self._check_memory()

    async def _keep_pace(self) -> None:
        """Wait for the pacer; while closing is far behind, unless it is stuck; and during holds."""
        if self._pacer.ready_at > trio.current_time():
            await trio.sleep_until(self._pacer.ready_at)
        count_max = 2 * self._copies.layout.log_segments
        await self._changed.until(lambda: len(self.register.log) <= count_max or self._stuck)
        await self._changed.until(self._is_free)

    def _is_free(self) -> bool:
        now_s = trio.current_time()
        self._holds = {id_: end_s for id_, end_s in self._holds.items() if end_s > now_s}
        return not self._holds or bool(self.log.failure)

    @property
    def is_held(self) -> bool:
        """Whether new writes wait."""
        return not self._is_free()

    def hold(self, id_: str) -> None:
        """Have new writes wait."""
        self._holds[id_] = trio.current_time() + HOLD_S_MAX

    def release(self, id_: str) -> bool:
        """End a hold; tell whether it has lasted until now."""
        self._changed.notify()
        return self._holds.pop(id_, None) is not None

    # states

    async def snapshot(self, name: str, id_: str) -> None:
        """Keep the present state under a name, unless that is done. On cancel: it may be kept."""
        state = await self._freeze()
        made_s = int(wall_s(self._copies.world.clock))

        def add(now: Register) -> Register:
            return now.with_snapshot(Snapshot(name, id_, now.size_bytes, made_s, state.position))

        try:
            await self.log.flush()
            await self.lease.change(self._telling(add))
        finally:
            state.is_known.set()
            self._changed.notify()

    async def _freeze(self) -> _State:
        """Note the present state as one to store. No later one is stored before it."""
        async with self.log.lock:
            self.log.check()
            self._states.append(_State(self.log.end, self.log.map.copy()))
            return self._states[-1]

    async def store_snapshots(self) -> None:
        """Store the roots of all snapshots that were made so far."""
        async with self._storing:
            for _ in range(len(self._states)):
                await self._store(seals=False)

    async def checkpoint(self, *, seals: bool = False) -> None:
        """Store the root of the present state, and maybe end all segments with it."""
        async with self._storing:
            (await self._freeze()).is_known.set()
            for left in reversed(range(len(self._states))):
                await self._store(seals=seals and not left)

    async def seal(self) -> None:
        """Have a root cover all segments that there are now, so that they can be closed."""
        self.log.is_short = False
        for seals in (True, False):  # the second root covers what was written during the first
            if self.register.unsealed or self._states:
                await self.checkpoint(seals=seals)
        self.sealed_at = trio.current_time()

    async def _store(self, *, seals: bool) -> None:
        """Store the oldest state that waits for it. On cancel: it waits on.

        1. The pages of its map are written and synced.
        2. Later maps stop referring to the pages that these replace.
        3. The register gets the root. What the log had before is needed no longer.
        """
        state = self._states[0]
        await state.is_known.wait()
        while not state.map.is_stored:
            await prepare_store(self._reader, state.map, self.lease.renew)
            async with self.log.lock:
                await self.log.store_pages(state.map)
        for page_map in (self.log.map, *(later.map for later in self._states[1:])):
            page_map.rebase(state.map)
        async with self.log.lock:
            if seals:
                await self.log.cut()
            is_present = self.log.changed <= state.position and len(self._states) == 1
            position = self.log.end if is_present else state.position
        await self.log.flush()
        root, made_at = state.map.root, state.position
        await self._insist(lambda now: now.with_root(root, made_at, max(position, now.position)))
        self._states.pop(0)

    async def _list(self, listing: Listing) -> None:
        await self._insist(partial(Register.with_listing, new=listing))
        self._reader.expect(listing)

    async def _insist(self, change: Change) -> None:
        told = list(self.log.spans)
        await self.lease.insist(self._telling(change))
        for serial in told:
            self.log.spans.pop(serial, None)
        self._changed.notify()

    def _telling(self, change: Change) -> Change:
        """Return a change that also tells how far the log has come."""
        synced, spans = self.log.synced(), dict(self.log.spans)
        return lambda now: change(now.with_spans(spans, synced))

    async def close(self) -> None:
        """Sync everything, and let any node have the volume. On cancel: as if the process died."""
        try:
            async with self.log.lock:
                await self.log.cut()
                await self.log.flush()
                self.log.fail("the volume is closed")
            await self.lease.release(self._telling(replace))
        finally:
            self.log.fail("the volume is closed")

    # background

    async def _repeat(self, duty: Callable[[], Awaitable[None]]) -> None:
        try:
            while True:
                try:
                    await duty()
                    self._stuck.discard(duty)
                except ERRORS as error:
                    if duty not in self._stuck and not isinstance(error, FailedError):
                        log.warning(
                            "a volume's background task failed; will retry",
                            volume=self.register.key,
                            reason=str(error),
                        )
                    self._stuck.add(duty)
                    self._changed.notify()
                    await trio.sleep(TICK_S)
        finally:
            self._stuck.add(duty)
            self._changed.notify()

    async def _renew(self) -> None:
        # On an idle node the lease may lapse; the next request then renews it.
        await rest(TICK_S if self._holds else max(TICK_S, RENEW_S - self.lease.age_s))
        if self.lease.age_s > RENEW_S - TICK_S:
            await self.lease.renew()
        self.check_limits()

    async def _confirm(self) -> None:
        """Record durably that the last flush is complete, unless a later entry says so.

        After a power cut, damage to that flush is then not taken for a write that never arrived.
        """
        await self.log.grown.until(
            lambda: self.log.is_unconfirmed and self.register.synced < self.log.end
        )
        await trio.sleep(TICK_S)
        if self.log.lock.locked() or self.log.synced() < self.log.end:
            return
        if self.log.note():
            await self.log.flush()
        elif self.register.synced < self.log.end:
            await self.lease.change(self._telling(replace))

    async def _flush_late(self) -> None:
        await self.log.grown.until(lambda: self.log.synced() < self.log.end)
        await trio.sleep(FLUSH_S)
        await self.log.flush()

    def check_limits(self) -> None:
        """Adapt to the current free space and memory budget."""
        self._changed.notify()
        self._check_memory()

    def _is_long(self) -> bool:
        register, layout = self.register, self._copies.layout
        blocks_max = max(layout.blocks_for(0), self._gauge.pressure.log_blocks_max)
        is_long = len(register.unsealed) > layout.log_segments
        return is_long or self.log.changed - register.position > blocks_max

    async def _store_roots(self) -> None:
        await self._changed.until(lambda: self._states or self._is_long())
        await (self.checkpoint() if self._is_long() else self.store_snapshots())

    def _is_over_budget(self) -> bool:
        return self.log.map.size_bytes > self._copies.budget.pages_max * BLOCK_BYTES

    def _check_memory(self) -> None:
        if self._is_over_budget():
            self._swollen.notify()

    async def _limit_memory(self) -> None:
        """Drop unused pages, then all stored ones; only then is a checkpoint worth its cost."""
        await self._swollen.until(self._is_over_budget)
        self.log.map.shrink()
        await trio.sleep(SHRINK_S)
        for _ in range(2):
            if self._is_over_budget():
                self.log.map.shrink()
        if self._is_over_budget() and not self.log.map.is_stored:
            await self.checkpoint()

    async def _close_segments(self) -> None:
        await self._changed.until(lambda: self.register.sealed)
        await self._cleaner.close(self.register, self._take_note)
        await self._take_note()

    async def _take_note(self) -> None:
        await self.lease.renew()
        self._changed.notify()


def _blocks(offset: int, size_bytes: int) -> tuple[int, int]:
    """Return the first of the blocks that some bytes touch, and their number."""
    first = offset // BLOCK_BYTES
    return first, -(-(offset + size_bytes) // BLOCK_BYTES) - first


def _ranges(addresses: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield ascending blocks as offsets and sizes, of a piece at most."""
    for _, run in groupby(
        enumerate(addresses), lambda one: (one[1] - one[0], one[1] // PIECE_BLOCKS)
    ):
        blocks = [address for _, address in run]
        yield blocks[0] * BLOCK_BYTES, len(blocks) * BLOCK_BYTES
