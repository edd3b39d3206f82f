"""An open segment as its writer has it: a home copy on this node, and mirrors that follow it.

Writes go to the home copy. Each mirror has a task that sends it what it lacks, so a slow one delays
nobody. An entry is synced once a quorum of the copies that the register lists has synced it.

A copy that fails is out for good, and its task makes a new one. That counts only once the register
lists it, which a writer who was fenced cannot bring about. A straggler that is far behind when the
segment is done is given up; the segment is then short, so its owner soon closes it.
"""

from __future__ import annotations

import math
from array import array
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import trio

from atoll.log import get_logger
from native.volume import (
    BLOCK_BYTES,
    ENTRY_BYTES,
    LineState,
    Place,
    Syncs,
    count_intact,
    read_entries,
)
from storage.volume.catalog.register import Copy, Listing
from storage.volume.cluster import NO_DEVICE, Site
from storage.volume.errors import ERRORS, FailedError, HangingError, NoRoomError, UnreachableError
from storage.volume.segments.copies import Copies
from storage.volume.segments.files import FENCED, URGENT_MARGIN, Writable
from storage.volume.segments.layout import PIECE_BLOCKS, FileName, object_name
from storage.volume.segments.line import Append, Line
from storage.volume.waiting import Signal

GRACE_S: Final = 0.05
"""How long a new segment that has a quorum waits for its other copies, to list all at once."""
RETRY_S: Final = 0.25
TRAIL_S: Final = 0.01
"""A mirror that a quorum has overtaken rests so long: it then syncs many flushes at once."""
LINE_SYNCS_MIN: Final = 8
"""A mirror gets a line after so many, or when it is a whole piece behind."""
LATE_REST_S: Final = 0.05
"""A line that has held up the event loop in vain is not used for so long."""

log = get_logger()


@dataclass(slots=True, eq=False)
class _Follower:
    """A copy on a device that has not failed, and how many entries it has."""

    copy: Copy
    sent: int = 0
    synced: int = 0
    may_be_listed: bool = False
    is_listed: bool = False
    syncs: int = 0
    sync_s: float = math.inf  # how long its last sync took
    line: Line | None = None
    next_append: Append | None = None
    has_dialled: bool = False
    is_busy: bool = False
    rests_until: float = 0


class OpenSegment:
    """One segment, from its opening until all copies have its end.

    Attributes:
        key: under which its entries count.
        name: the name of its files, once it is opened.
        number: by which maps name it, once it is opened.
        home: the copy to write to, once it is opened; `grow` has to follow each write.
        start: the position of its first entry in the log.
        capacity: how many entries it takes.
        block: the next that is written.
        synced: how many entries last.
        is_short: whether it has ended with fewer copies than it should have.
    """

    def __init__(
        self,
        copies: Copies,
        announce: Callable[[Listing], Awaitable[None]],
        margin: int,
        capacity: int,
    ) -> None:
        """Be nowhere yet.

        Args:
            copies: on all devices.
            announce: writes the segment to the register under the writer's generation.
            margin: room for so many segments has to stay free on each device.
        """
        self.key = int.from_bytes(copies.world.random.randbytes(8), "little")
        self.capacity = capacity
        self.name: FileName
        self.home: Writable
        self._home: Copy
        self.number = self.start = self.block = self.synced = 0
        self.is_short = self.is_ended = False
        self._copies = copies
        self._stragglers = copies.cluster.latencies.syncs
        self._announce = announce
        self._margin = margin
        self._width = copies.cluster.copies
        self._quorum = self._width // 2 + 1
        self._followers: list[_Follower] = []
        self._lent: dict[_Follower, LineState] = {}
        self._sites: list[Site] = []
        self._preferred: Collection[Site] = ()  # copies there can become the closed segment
        self._listed: tuple[Copy, ...] = ()
        self._wanted = self._woken_at = 0
        self._error: Exception | None = None
        self._scope = trio.CancelScope()
        self._work, self._progress, self._members = Signal(), Signal(), Signal()

    @property
    def count(self) -> int:
        """How many entries it has."""
        return self.home.index

    @property
    def is_open(self) -> bool:
        """Whether the register lists it."""
        return bool(self._listed)

    @property
    def is_done(self) -> bool:
        """Whether it has ended, and all of it lasts."""
        return self.is_ended and self.synced == self.count

    @property
    def _home_votes(self) -> bool:
        return self._home.site.device != NO_DEVICE

    async def opened(self) -> None:
        """Wait until it takes writes.

        Raises:
            NoRoomError: too few devices have room.
            FailedError: it never will.
        """
        await self._progress.until(lambda: self._listed or self._error)
        if self._error:
            raise self._error

    def grow(self, blocks: int) -> None:
        """Take note of a write to the home copy. Mirrors get it in large pieces, or at a sync."""
        self.block += blocks
        if self.count - self._woken_at >= PIECE_BLOCKS:
            self._woken_at = self.count
            self._work.notify()

    def lend(self) -> list[LineState] | None:
        """Return the lines over which native code can answer flushes; None if it may not.

        It syncs the home copy in the event loop, or uses two lines if the home copy has no vote.
        `take_back` has to follow before anybody waits.
        """
        self._lent = {}
        needed, now_s = self._quorum - self._home_votes, trio.current_time()
        is_supported = needed <= 1 if self._home_votes else needed == 2
        if not (is_supported and self.home.may_block):
            return None
        usable: list[tuple[_Follower, LineState]] = []
        for one in sorted(self._followers, key=lambda one: -one.sent):
            line = None if self._stragglers.is_straggler(one.copy.site.device, now_s) else one.line
            is_free = not one.is_busy and one.synced == one.sent and one.rests_until <= now_s
            if line and is_free and one.is_listed and not (line.is_pending or line.state.is_broken):
                line.state.sent = line.state.synced = one.sent
                usable.append((one, line.state))
        if len(usable) < needed:
            return None
        self._lent = dict(usable[:needed])
        return list(self._lent.values())

    def take_back(self, syncs: Syncs) -> None:
        """Take note of what native code has synced."""
        lent, self._lent = self._lent, {}
        for mirror, line in lent.items():
            if line.synced > mirror.sent:
                mirror.synced = line.synced
            mirror.sent = line.sent
        if syncs.times:
            if self._home_votes:
                self.home.note_syncs(*syncs)
                self._followers[0].synced = syncs.entries
            self._count_synced()
            self._wanted = max(self._wanted, syncs.entries)
            if lent:
                self._work.notify()  # the other mirror follows

    def sync_soon(self) -> int:
        """Have all copies sync what there is; return how many entries that is."""
        if self._wanted < self.count:
            self._wanted = self.count
            self._work.notify()
        return self._wanted

    async def wait_synced(self, count: int) -> None:
        """Wait until so many entries last.

        Raises:
            FailedError: they never will by this writer.
        """
        await self._progress.until(lambda: self.synced >= count or self._error)
        if self.synced < count:
            raise FailedError(str(self._error))

    def end(self) -> None:
        """Take no more entries, and sync."""
        self.is_ended = True
        self.sync_soon()
        self._work.notify()
        self._members.notify()

    async def run(self, naming: Callable[[], Awaitable[FileName]]) -> None:
        """Open the segment, and keep its copies until they have all of it.

        Raises:
            FailedError: the home copy failed, or the writer was fenced.
        """
        try:
            self.name = await naming()
            self.number = self._copies.layout.number(self.name.serial)
            closed_name = object_name(self.name.family, self.number)
            self._preferred = self._copies.cluster.segments.adopters(closed_name)
            await self._create_home()
            with self._scope:
                async with trio.open_nursery() as nursery:
                    for home in self._followers:
                        nursery.start_soon(self._sync_home, home)
                    nursery.start_soon(self._keep_listed)
                    for _ in range(self._width - len(self._followers)):
                        nursery.start_soon(self._keep_mirror)
            if self._error:
                raise self._error
            self.is_short = sum(one.is_listed for one in self._followers) < self._width
            await self._copies.fence(self._home)
        except ERRORS as error:
            self._error = error
            if self._listed or not isinstance(error, NoRoomError):
                self._error = FailedError(str(error))
                raise self._error from error
        finally:
            self._error = self._error or FailedError("the volume is closed")
            self._progress.notify()

    def _give_up(self, error: Exception) -> None:
        self._error = self._error or error
        self._scope.cancel()

    def _check_home(self, error: Exception) -> None:
        """Give up if the home copy has failed. Closing removes it, even while a copy lags."""
        if self.home.refusal and not (self.is_done and self.home.refusal == FENCED):
            self._give_up(error)

    def _record_lag(self, follower: _Follower, began_s: float, *, has_synced: bool) -> None:
        """Compare the time of a copy's step with the last syncs of the fastest quorum."""
        now_s = trio.current_time()
        spent_s = now_s - began_s
        if has_synced:
            follower.sync_s = spent_s
        times_s = sorted(other.sync_s for other in self._followers if other.sync_s < math.inf)
        if len(times_s) >= self._quorum:
            quorum_s, device = times_s[self._quorum - 1], follower.copy.site.device
            self._stragglers.record(device, quorum_s, max(0.0, spent_s - quorum_s), now_s)

    def _is_straggler(self, site: Site) -> bool:
        return self._stragglers.is_straggler(site.device, trio.current_time())

    async def _create_home(self) -> None:
        while True:
            with suppress(HangingError):
                return await self._try_homes()
            await trio.sleep(RETRY_S)

    async def _try_homes(self) -> None:
        failure: Exception = UnreachableError("this node has no device")
        for site in self._copies.cluster.homes(self._preferred):
            try:
                copy = await self._copies.create(site, self.name, self._margin, 0, self.capacity)
            except ERRORS as error:
                failure = error
                continue
            self._home, self.home = copy, self._copies.writable(copy)
            if site.device != NO_DEVICE:
                self._sites.append(site)
                self._followers.append(_Follower(copy))
            return
        raise failure

    async def _sync_home(self, home: _Follower) -> None:
        while True:
            await self._write_back_until_sync(home)
            count = self.count
            if home.synced == count:
                return
            first_block = max(0, self.block - (count - home.synced))
            began_s = trio.current_time()
            try:
                await self.home.sync(new_blocks=range(first_block, self.block))
            except FailedError as error:
                self._check_home(error)
                return
            if count - home.synced <= PIECE_BLOCKS:  # mirrors never sync more at once
                self._record_lag(home, began_s, has_synced=True)
            home.synced = count
            self._count_synced()

    async def _write_back_until_sync(self, home: _Follower) -> None:
        """Keep the home disk in step with the mirrors, or it would idle until the next sync."""

        def needs_sync() -> bool:
            return home.synced < self._wanted or self.is_ended

        def is_behind() -> bool:
            return self._width > 1 and self.count - max(started, home.synced) >= PIECE_BLOCKS

        started = 0
        while True:
            await self._work.until(lambda: needs_sync() or is_behind())
            if needs_sync():
                return
            started = self.count
            with suppress(FailedError):  # the sync reports it
                await self.home.start_write_back()

    def _count_synced(self) -> None:
        counts = sorted((one.synced for one in self._followers if one.is_listed), reverse=True)
        if len(counts) >= self._quorum and counts[self._quorum - 1] > self.synced:
            self.synced = counts[self._quorum - 1]
            self._progress.notify()
        if self.is_done or len(counts) < len(self._followers):
            self._members.notify()

    async def _keep_mirror(self) -> None:
        """Keep one more copy, wherever there can be one."""
        failed: dict[Site, Exception] = {}
        while not self.is_done:
            site = self._copies.cluster.choose(self._sites, failed, self._preferred)
            if site is None:
                await self._refuse_if_full(failed)
                failed.clear()
                await trio.sleep(RETRY_S)
                continue
            self._sites.append(site)
            try:
                await self._mirror(site)
                return
            except ERRORS as error:
                self._check_home(error)
                failed[site] = error
                self._sites.remove(site)

    async def _refuse_if_full(self, failed: dict[Site, Exception]) -> None:
        """Give up a new segment if lack of room keeps it from having a quorum."""
        full = [one for one in failed.values() if isinstance(one, NoRoomError)]
        if full and self._margin and len(self._sites) < self._quorum:
            self._error = full[0]  # from now on it is not listed
            await self._copies.discard(self._all_copies())
            self._scope.cancel()

    async def _mirror(self, site: Site) -> None:
        margin = self._margin or URGENT_MARGIN
        mirror = _Follower(await self._copies.create(site, self.name, margin, 0, self.capacity))
        self._followers.append(mirror)
        self._members.notify()
        try:
            while not self.is_ended or mirror.synced < self.count:
                lag = self.count - mirror.sent
                if self.is_done and lag > PIECE_BLOCKS and self._is_straggler(site):
                    raise UnreachableError(f"it is {lag} entries behind the quorum")
                await self._send(mirror)
            if (line := mirror.line) and await line.end():
                mirror.line = None
                await self._copies.channels.release(site.node, line.stream)
        except ERRORS as error:
            log.info("a segment's replica failed", device=site.device, reason=str(error))
            self._followers.remove(mirror)
            if not mirror.may_be_listed:
                await self._copies.discard([mirror.copy])
            raise
        finally:
            mirror.is_busy = True
            if mirror.line:
                await mirror.line.stream.aclose()
        with suppress(*ERRORS):
            await self._copies.fence(mirror.copy)

    async def _send(self, mirror: _Follower) -> None:
        """Send a mirror the next piece, once there is a reason."""
        await self._work.until(
            lambda: (
                mirror.synced < self._wanted
                or self.count - mirror.sent >= PIECE_BLOCKS
                or self.is_ended
            )
        )
        mirror.is_busy, began_s = True, trio.current_time()
        if mirror.line and mirror.line.is_pending:
            await mirror.line.wait_pending()
            mirror.rests_until, syncs = trio.current_time() + LATE_REST_S, True
        else:
            syncs = await self._append(mirror)
        mirror.is_busy = False
        self._record_lag(mirror, began_s, has_synced=syncs)
        if syncs:
            mirror.synced, is_overtaken = mirror.sent, self.synced >= mirror.sent
            mirror.syncs += 1
            if not (self._home_votes or is_overtaken):
                self.home.record_mirror_sync(mirror.sync_s)
            self._count_synced()
            if is_overtaken and not self.is_ended and self.count - mirror.sent < PIECE_BLOCKS:
                await trio.sleep(TRAIL_S)

    async def _append(self, mirror: _Follower) -> bool:
        """Send a mirror the next piece; return whether it has synced."""
        is_active = mirror.syncs >= LINE_SYNCS_MIN or self.count - mirror.sent >= PIECE_BLOCKS
        if is_active and not mirror.has_dialled:
            mirror.line, mirror.has_dialled = await self._copies.open_line(mirror.copy), True
        first, last = mirror.sent, min(self.count, mirror.sent + PIECE_BLOCKS)
        # One that is behind syncs, too, or steady flushes would never find it at the end.
        syncs = mirror.synced < self._wanted and (self._wanted <= last or not self.is_ended)
        append, mirror.next_append = mirror.next_append, None
        if append is None or (append.index, append.count) != (first, last - first):
            append = self._read(first, last)
            for other in self._followers:  # mirrors that keep step share one read
                if other.line and other is not mirror and other.sent == first:
                    other.next_append = append
        mirror.sent = last
        if mirror.line and not mirror.line.state.is_broken:
            await mirror.line.send(append, syncs=syncs)
        else:
            await self._copies.append(
                mirror.copy, first, append.entries, append.block, append.data, syncs=syncs
            )
        return syncs

    def _read(self, first: int, last: int) -> Append:
        """Return verified entries of the home copy and their data."""
        layout = self._copies.layout
        table = self.home.read(layout.entry_offset(first), (last - first) * ENTRY_BYTES)
        entries = read_entries(table, self.key, self.number, first)
        places = array("Q", entries["place"][entries["place"] != 0].tobytes())
        block = Place.of(places[0]).block if places else 0
        data = self.home.read(layout.block_offset(block), len(places) * BLOCK_BYTES)
        if not entries["kind"].all() or count_intact(data, places) < len(places):
            self.home.fence("the device damaged what was written to it")
            self.home.check()
        return Append(first, bytes(table), block, data)

    def _all_copies(self) -> tuple[Copy, ...]:
        return self._home, *(one.copy for one in self._followers if one.copy != self._home)

    def _can_list(self) -> bool:
        """Tell whether there are new copies, and a quorum of all has what was flushed."""
        current = sum(one.synced >= self.synced for one in self._followers)
        is_new = not all(one.is_listed for one in self._followers)
        return is_new and current >= self._quorum and not self._error

    def _lacks_only_stragglers(self) -> bool:
        created = [follower.copy.site for follower in self._followers]
        return all(site in created or self._is_straggler(site) for site in self._sites)

    async def _keep_listed(self) -> None:
        await self._members.until(self._can_list)
        with trio.move_on_after(GRACE_S):
            await self._members.until(self._lacks_only_stragglers)
        while True:
            await self._members.until(lambda: self._can_list() or self.is_done)
            if not self._can_list():
                return
            self._margin = 0  # it may be listed from now on, and then must get its quorum
            followers, before = list(self._followers), self._listed
            copies = self._all_copies()
            for one in followers:
                one.may_be_listed = True
            try:
                await self._announce(
                    Listing(self.name.serial, self.number, self.key, copies, self._quorum)
                )
            except ERRORS as error:
                self._give_up(error)
                return
            self._listed = copies
            for one in followers:
                one.is_listed = True
            self._count_synced()
            self._progress.notify()
            await self._copies.discard([one for one in before if one not in copies])
