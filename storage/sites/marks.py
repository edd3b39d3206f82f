"""Detects that either site went back in time, as when it is restored from a copy.

Both sites store the same random *mark*. The standby replaces it before one site comes to depend on
the other's state: before it applies what it has read, and before it clears the primary's logs. So
an older copy of either site has a mark that the other no longer knows.

1. The standby stores a proposal beside the present mark.
2. The primary replaces the present mark with the proposal.
3. The standby does the same.

An interrupted replacement is finished before the next one starts, so a crash is no mismatch.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, NoReturn

import trio

from storage.importer.source import SourceDownError, SourceError
from storage.model.features import SITE_MARKS
from storage.model.sites import Subject
from storage.node.site_record import Checkpoint, Mark, Rollback, ScanPosition, SiteRecord
from storage.sites.lease import Lease
from storage.sites.protocol import Listing, PrimaryClient, State, UnknownOperationError
from storage.sites.site import Site

PROBE_INTERVAL_S: Final = 10.0
"""How often a primary that has never stored a mark is asked again."""
_NONCE_BYTES: Final = 16


def find_rollback(ours: Mark, theirs: Mark) -> Rollback:
    """Return which site went back, given the different marks of the standby and the primary.

    Marks of different branches count against the primary, because then the standby keeps
    everything that differs. If both sites went back, this finds only the one that went further.
    """
    is_behind = ours.branch == theirs.branch and ours.number < theirs.number
    return Rollback.STANDBY if is_behind else Rollback.PRIMARY


async def exchange_marks(primary: PrimaryClient, record: SiteRecord, new: Mark) -> Mark:
    """Call `Primary.mark`, and return the mark that the primary has afterwards."""
    report = record.rollback, record.needs_review, record.complete_ms
    try:
        return Mark(*await primary.call("mark", record.mark, new, *report))
    except UnknownOperationError:  # it runs 0.4.0
        return Mark()


def _add_proposal(proposal: Mark, record: SiteRecord) -> SiteRecord:
    return record._replace(proposed=record.proposed or proposal)


class MarkedPrimary:
    """The primary as a `SiteReader` that returns only what belongs to the known history.

    When a full comparison has to start, its methods block, and `wait_for_restart` returns. On
    cancel: the next call finishes the replacement of the mark.
    """

    def __init__(self, site: Site, lease: Lease, primary: PrimaryClient) -> None:
        self._site = site
        self._lease = lease
        self._primary = primary
        self._lock = trio.Lock()
        self._started = self._finished = self._failures = 0
        self._next_probe_s = -math.inf
        self._restart_fields: dict[str, Any] = {}
        self._must_restart = trio.Event()

    async def states(self, subjects: Sequence[tuple[Subject, bytes]]) -> list[State]:
        """See `SiteReader`."""
        states = await self._primary.states(subjects)
        await self.advance()
        return states

    async def whole_state(self, subject: Subject, created: bytes) -> State:
        """See `Exports.whole_state`."""
        state = await self._primary.whole_state(subject, created)
        await self.advance()
        return state

    async def children(self, parent: Subject, marker: tuple[str, bytes]) -> Listing:
        """See `SiteReader`."""
        listing = await self._primary.children(parent, marker)
        await self.advance()
        return listing

    async def read(self, subject: Subject, write_id: bytes, start: int) -> bytes:
        """See `SiteReader`. A write id has the same content in every history."""
        return await self._primary.read(subject, write_id, start)

    async def check(self) -> None:
        """Compare the marks. This writes nothing while all is well."""
        if not self._lease.record.is_marked:
            await self.advance()
            return
        async with self._lock:
            await self._exchange()

    async def advance(self) -> bool:
        """Replace the mark; return whether the logs may be cleared of what was applied so far.

        It always confirms the lease, which `storage.sites.mirror` relies on.
        """
        ticket, failures = self._started + 1, self._failures
        async with self._lock:
            if self._failures != failures:  # it may have been restored since the caller's read
                raise SourceDownError("the primary did not confirm its mark")
            if self._finished < ticket:  # concurrent callers share one
                self._started += 1
                if self._may_advance() and await self._store_proposal():
                    await self._exchange()
                else:
                    await self._lease.confirm()
                self._finished = self._started
            return self._lease.record.is_marked or self._lease.record.mark == Mark()

    async def wait_for_restart(self) -> dict[str, Any]:
        """Return the fields of the record with which the follower has to start again."""
        await self._must_restart.wait()
        return self._restart_fields

    def _may_advance(self) -> bool:
        if self._lease.record.mark != Mark():
            return True
        is_due = trio.current_time() >= self._next_probe_s
        return is_due and self._site.store.features.is_active(SITE_MARKS)

    def _propose(self, mark: Mark) -> Mark:
        nonce = self._site.store.world.random.randbytes(_NONCE_BYTES).hex()
        return Mark(mark.number + 1, nonce, mark.branch)

    async def _store_proposal(self) -> bool:
        """Store a new proposal; return False if an interrupted replacement cannot be finished.

        The record may hold a proposal whose write was never confirmed. This finishes that proposal
        first, and never overwrites it. Otherwise the keeper could still send it after an
        unconfirmed overwrite, and its successor would find an unknown mark at the primary.
        """
        while self._lease.record.proposed is None or await self._exchange():
            new = self._propose(self._lease.record.mark)
            await self._lease.update(partial(_add_proposal, new))
            if self._lease.record.proposed == new:
                return True
        return False

    async def _exchange(self) -> bool:
        """Compare the marks, and send the proposal if there is one; return whether it is stored."""
        record = self._lease.record
        try:
            theirs = await exchange_marks(self._primary, record, record.proposed or record.mark)
        except SourceError:
            self._failures += 1
            raise
        if theirs == record.proposed:
            if not record.is_marked:  # a restore may have gone unnoticed so far
                await self._restart(mark=theirs, proposed=None)
            await self._lease.save(mark=theirs, proposed=None)
        elif theirs != record.mark:
            await self._restart(**self._after_rollback(record, theirs))
        elif record.proposed is not None:  # the primary is full, or not upgraded yet
            self._next_probe_s = trio.current_time() + PROBE_INTERVAL_S
            if record.is_marked:
                await self._lease.save(is_marked=False)
        return theirs == record.proposed

    def _after_rollback(self, record: SiteRecord, theirs: Mark) -> dict[str, Any]:
        """Return the fields that continue the primary's history."""
        proposed = self._propose(theirs)
        if find_rollback(record.mark, theirs) is Rollback.STANDBY:
            rollback = record.rollback or Rollback.STANDBY  # the primary's must not be forgotten
            return {"mark": theirs, "proposed": proposed, "rollback": rollback}
        return {
            "mark": theirs,
            "proposed": proposed._replace(branch=proposed.nonce),
            "rollback": Rollback.PRIMARY,
            "since_ms": self._site.now_ms(),  # each rollback gets its own recovered buckets
        }

    async def _restart(self, **fields: Any) -> NoReturn:
        comparison = {"checkpoint": Checkpoint(), "scan": ScanPosition(), "is_marked": True}
        self._restart_fields = comparison | fields
        self._must_restart.set()
        await trio.sleep_forever()
