"""Follows the primary's change logs, and tracks up to when the copy is complete.

A *pass* reads the logs to their end. A *scan* compares everything, if the logs may have lost an
entry. A subject that either cannot finish at once *waits*, and holds that time back. It has one
task however often it changes, because one copy of its present state covers all earlier changes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Final

import trio

from atoll.concurrency import gather
from atoll.together import together
from storage.duties.failures import isolate
from storage.model.errors import UnavailableError
from storage.model.sites import Subject, is_following
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, milliseconds
from storage.node.site_record import Checkpoint, Rollback, ScanPosition, SiteRecord
from storage.sites.change_feed import Change, ChangePage
from storage.sites.coverage import Coverage
from storage.sites.credentials import Credential, inherit
from storage.sites.exports import Exports
from storage.sites.lease import Lease
from storage.sites.marks import MarkedPrimary
from storage.sites.mirror import Failure, Mirror, PostponedError, take_failure
from storage.sites.protocol import PrimaryClient, ReplacedError, SiteReader
from storage.sites.site import Site
from storage.sites.unlisted import unlisted_versions
from storage.sites.walk import walk

INTERVAL_S: Final = 0.25
RETRY_S_MAX: Final = 15.0
BATCH: Final = 128
BATCHES_AT_ONCE: Final = 2
COPIES_AT_ONCE: Final = 8
WAITING_MAX: Final = 4000
WAITING_ENTRIES_MAX: Final = 16_000
"""A waiting subject remembers log entries up to its equal share of this; a later pass finds the
rest. Shares shrink as subjects arrive, so the total stays below nine times this number."""
FAILURES_TOLERATED: Final = 3
UNCONFIRMED_MS_MAX: Final = 600_000
"""A logged write that no majority shows for this long has failed."""


@dataclass(slots=True)
class _Waiting:
    """A subject that has a task of its own.

    Attributes:
        checkpoint, scan: the progress that is true for this subject.
        problem: the error that it keeps causing.
        changes: its entries in the logs, by key.
        is_rescanned: a scan has asked for it since the latest attempt started.
        has_more: since then, a pass has found an entry that did not fit into `changes`.
    """

    checkpoint: Checkpoint
    scan: ScanPosition | None = None
    problem: str = ""
    changes: dict[bytes, Change] = field(default_factory=dict)
    is_rescanned: bool = False
    has_more: bool = False

    def hold_scan(self, position: ScanPosition) -> None:
        """Keep the scan unfinished until an attempt that starts after now has succeeded."""
        self.scan, self.is_rescanned = min(self.scan or position, position), True


class Follower:
    """The standby's work, from the progress in a record."""

    _nursery: trio.Nursery

    def __init__(self, site: Site, lease: Lease, primary: PrimaryClient) -> None:
        record = lease.record
        self._site = site
        self._lease = lease
        self._accounts = record.accounts
        self._primary = primary
        self._marked = MarkedPrimary(site, lease, primary)
        self._mirror = Mirror(site, lease, self._marked)
        self._checkpoint = record.checkpoint
        self._complete_ms = record.complete_ms
        self._scan = record.scan
        self._scanning = trio.CancelScope()
        self._is_fenced = False
        self._waiting: dict[Subject, _Waiting] = {}
        self._copies = trio.CapacityLimiter(COPIES_AT_ONCE)
        self._done: list[tuple[bytes, Sequence[int]]] = []
        self._credentials = b""
        self._settled = self._backlog = 0
        self._problems: dict[str, str] = {}

    def progress(self, record: SiteRecord) -> SiteRecord:
        """Return a record from which another keeper could continue."""
        marks = [_Waiting(self._checkpoint, self._scan), *self._waiting.values()]
        checkpoint = min((mark.checkpoint for mark in marks), key=attrgetter("time_ms"))
        final = min(mark.checkpoint.final for mark in marks)
        scan = min((mark.scan for mark in marks if mark.scan is not None), default=None)
        if scan is None:
            self._complete_ms = max(self._complete_ms, checkpoint.time_ms)
            self._mirror.recovery.from_ms = None
            self._mirror.recovery.is_comparing = False
            record = record._replace(rollback=Rollback.NONE)
        problems = (*self._problems.values(), *(mark.problem for mark in marks))
        return record._replace(
            checkpoint=checkpoint._replace(final=final),
            scan=scan,
            complete_ms=self._complete_ms,
            keeps_from_ms=self._mirror.recovery.from_ms,
            backlog=max(self._backlog, len(self._waiting)),
            problem=next(filter(None, problems), ""),
        )

    async def run(self) -> dict[str, Any]:
        """Follow until the marks call for a full comparison; return the fields that start it."""
        is_following.set(True)
        async with together() as self._nursery:
            self._nursery.start_soon(self._repeat, "the full comparison", self._scan_if_due)
            self._nursery.start_soon(self._repeat, "the primary's changes", self._pass)
            fields = await self._marked.wait_for_restart()
            self._nursery.cancel_scope.cancel()
        return fields

    async def _repeat(self, name: str, work: Callable[[], Awaitable[None]]) -> None:
        failures = 0
        while True:
            next_s = trio.current_time() + INTERVAL_S * 2 ** min(failures, 3)
            with isolate(name) as attempt:
                await work()
            failures = failures + 1 if attempt.has_failed else 0
            self._problems[name] = _describe(take_failure(attempt), failures)
            await trio.sleep_until(next_s)

    async def _pass(self) -> None:
        """Apply the logs up to their present end; advance the checkpoint if nothing was missed."""
        first, credentials = page, _ = await self._read(b"")
        await self._marked.check()
        worst, is_tracked = Coverage.COMPLETE, True
        while True:
            worst = max(worst, page.coverage)
            if page.coverage is Coverage.BROKEN:
                self._restart_scan(page.checkpoint)
            is_tracked &= await self._apply(page.changes, page.checkpoint.time_ms, None)
            if not page.changes or page.changes[-1].key >= first.last:
                break
            page, _ = await self._read(page.changes[-1].key)
        if credentials != self._credentials:
            await self._inherit()
        if worst is Coverage.UNKNOWN:
            raise UnavailableError("too many devices of the primary do not respond")
        if worst is Coverage.COMPLETE and is_tracked:
            self._checkpoint = first.checkpoint

    def _restart_scan(self, checkpoint: Checkpoint) -> None:
        self._checkpoint, self._scan, self._is_fenced = checkpoint, ScanPosition(), False
        self._mirror.recovery.is_comparing = True
        self._scanning.cancel()
        # If a version was deleted while it is being copied, neither site lists it.
        for subject, waiting in self._waiting.items():
            waiting.hold_scan(ScanPosition(False, *subject[:3]))

    async def _read(self, after: bytes) -> tuple[ChangePage, bytes]:
        done, self._done = self._done, []
        if done and not await self._marked.advance():
            done = []  # a copy of this site from before these changes would go unnoticed
        sent_ms = self._site.now_ms()
        fields, credentials, self._settled = await self._primary.call(
            "changes", self._checkpoint, after, done, self._complete_ms
        )
        changes, checkpoint, coverage, last, self._backlog = fields
        changes = [Change(key, Subject(*subject), devices) for key, subject, devices in changes]
        # The stated time never goes back, so one fast clock must not advance it.
        checkpoint = Checkpoint(min(checkpoint[0], sent_ms), *checkpoint[1:])
        page = ChangePage(changes, checkpoint, Coverage(coverage), last, self._backlog)
        return page, credentials

    async def _inherit(self) -> None:
        digest, rows = await self._primary.call("credentials")
        await self._lease.confirm()
        await inherit(self._site, self._accounts, [Credential(*row) for row in rows])
        self._credentials = digest

    async def _scan_if_due(self) -> None:
        if self._scan is None or not self._checkpoint.time_ms:
            return
        with trio.CancelScope() as self._scanning:
            if not self._is_fenced:  # a fence makes all nodes of the primary load new rings
                await self._fence()
            if self._scan == ScanPosition():
                await self._scan_unlisted()
            if not self._scan.is_at_primary:
                await self._scan_side(Exports(self._site, self._accounts), self._scan)
                self._scan = ScanPosition(is_at_primary=True)
            await self._scan_side(self._marked, self._scan)
            self._scan = None
        if self._scanning.cancel_called:  # even if that came too late to interrupt it
            self._scan = ScanPosition()

    async def _fence(self) -> None:
        """Wait for writes that were stored before the logs were opened, but are not listed yet."""
        ticket = await self._primary.call("settle", False)
        while self._settled < ticket or not self._credentials:
            await trio.sleep(INTERVAL_S)
        await trio.lowlevel.checkpoint_if_cancelled()
        self._is_fenced = True

    async def _scan_unlisted(self) -> None:
        """Compare what only devices know of. A version whose note ends meanwhile is listed."""
        async with aclosing(unlisted_versions(self._site, self._accounts)) as pages:
            async for subjects in pages:
                await self._compare(subjects, ScanPosition())

    async def _scan_side(self, reader: SiteReader, start: ScanPosition) -> None:
        async with aclosing(walk(reader, start)) as pages:
            async for page in pages:
                await trio.lowlevel.checkpoint_if_cancelled()
                self._scan = position = ScanPosition(start.is_at_primary, *page[0][0][:3])
                await self._compare([subject for subject, _ in page], position)
        await trio.lowlevel.checkpoint_if_cancelled()

    async def _compare(self, subjects: Sequence[Subject], position: ScanPosition) -> None:
        while len(self._waiting) > WAITING_MAX // 4:
            await trio.sleep(INTERVAL_S)
        await self._apply([Change(b"", subject) for subject in subjects], 0, position)

    async def _apply(
        self, changes: Sequence[Change], now_ms: int, scan: ScanPosition | None
    ) -> bool:
        """Apply changes, or let them wait; return false if some only stay in the logs."""
        for change in changes:
            if change.subject in self._waiting:
                self._postpone(change, scan)
        changes = [change for change in changes if change.subject not in self._waiting]
        subjects = list(dict.fromkeys(change.subject for change in changes))
        results: dict[Subject, bytes | Failure] = {}

        async def update(start: int) -> None:
            batch = subjects[start : start + BATCH]
            results.update(await self._mirror.update(batch, is_quick=True))

        await gather(update, range(0, len(subjects), BATCH), BATCHES_AT_ONCE)
        is_tracked = True
        for change in changes:
            if isinstance(result := results[change.subject], bytes):
                self._confirm(change, result, now_ms)  # or the next pass finds it again
            elif scan is None and len(self._waiting) >= WAITING_MAX:
                is_tracked = False
            else:
                self._postpone(change, scan)
        return is_tracked

    def _postpone(self, change: Change, scan: ScanPosition | None) -> None:
        """Leave a change to the task of its subject."""
        if (waiting := self._waiting.get(change.subject)) is None:
            waiting = self._waiting[change.subject] = _Waiting(self._checkpoint)
            self._nursery.start_soon(self._finish, change.subject, waiting)
        if scan is not None:
            waiting.hold_scan(scan)
        elif change.key not in waiting.changes:
            if len(waiting.changes) >= max(WAITING_ENTRIES_MAX // len(self._waiting), 1):
                waiting.has_more = True
            else:
                waiting.changes[change.key] = change

    async def _finish(self, subject: Subject, waiting: _Waiting) -> None:
        """Copy a subject until no change of it is left. Each success advances its checkpoint."""
        failures, is_hot = 0, False
        while True:
            async with self._copies:
                # An attempt covers only what was known before it read the primary's state.
                checkpoint, changes = self._checkpoint, list(waiting.changes.values())
                waiting.is_rescanned = waiting.has_more = False
                with isolate("the waiting changes") as attempt:
                    results = await self._mirror.update([subject], is_quick=False, is_hot=is_hot)
            result = take_failure(attempt) or results[subject]
            if isinstance(result, bytes):
                for change in changes:
                    if self._confirm(change, result, checkpoint.time_ms):
                        del waiting.changes[change.key]
                if not (waiting.changes or waiting.is_rescanned or waiting.has_more):
                    del self._waiting[subject]
                    return
                waiting.scan = waiting.scan if waiting.is_rescanned else None
                waiting.checkpoint, waiting.problem, failures = checkpoint, "", 0
            elif result.kind is not PostponedError:
                failures += 1
                is_hot = result.kind is ReplacedError  # one call may time out where pieces do not
                if problem := _describe(result, failures):
                    waiting.problem = f"cannot copy {subject.path}: {problem}"
            await trio.sleep(min(INTERVAL_S * 2 ** min(failures, 10), RETRY_S_MAX))

    def _confirm(self, change: Change, applied: bytes, now_ms: int) -> bool:
        """Clear a change, unless it was logged before its write reached a majority."""
        is_confirmed = (
            applied >= change.key[:TIMESTAMP_SIZE_BYTES]
            or now_ms - milliseconds(change.key) > UNCONFIRMED_MS_MAX
        )
        if is_confirmed and change.devices:
            self._done.append((change.key, change.devices))
        return is_confirmed


def _describe(failure: Failure | None, failures: int) -> str:
    if failure is None or failures <= FAILURES_TOLERATED:
        return ""
    return failure.message or failure.kind.__name__
