"""Follows the primary's change logs, and tracks up to when the copy is complete.

A *pass* reads the logs to their end. A *scan* compares everything, if the logs may have lost an
entry. What either cannot finish at once *waits* in a task of its own, and holds that time back.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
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
from storage.sites.mirror import Mirror, PostponedError
from storage.sites.protocol import PrimaryClient, SiteReader
from storage.sites.site import Site
from storage.sites.walk import walk

INTERVAL_S: Final = 0.25
RETRY_S_MAX: Final = 15.0
BATCH: Final = 128
BATCHES_AT_ONCE: Final = 2
COPIES_AT_ONCE: Final = 8
WAITING_MAX: Final = 4000
FAILURES_TOLERATED: Final = 3
UNCONFIRMED_MS_MAX: Final = 600_000
"""A logged write that no majority shows for this long has failed."""


@dataclass(slots=True)
class _Waiting:
    """The progress before a change was found, and the error that it keeps causing."""

    checkpoint: Checkpoint
    scan: ScanPosition | None
    problem: str = ""


class Follower:
    """The standby's work, from the progress in a record."""

    _nursery: trio.Nursery

    def __init__(self, site: Site, lease: Lease, primary: PrimaryClient) -> None:
        record = lease.record
        self._site = site
        self._accounts = record.accounts
        self._primary = primary
        self._marked = MarkedPrimary(site, lease, primary)
        self._mirror = Mirror(site, lease, self._marked)
        self._checkpoint = record.checkpoint
        self._complete_ms = record.complete_ms
        self._scan = record.scan
        self._scanning = trio.CancelScope()
        self._waiting: dict[tuple[bytes, Subject], _Waiting] = {}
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
            self._problems[name] = _describe(attempt.error, failures)
            await trio.sleep_until(next_s)

    async def _pass(self) -> None:
        """Apply the logs up to their present end; advance the checkpoint if nothing was missed."""
        first, credentials = page, _ = await self._read(b"")
        await self._marked.check()
        worst, is_tracked = Coverage.COMPLETE, True
        while True:
            worst = max(worst, page.coverage)
            if page.coverage is Coverage.BROKEN:
                self._checkpoint, self._scan = page.checkpoint, ScanPosition()
                self._mirror.recovery.is_comparing = True
                self._scanning.cancel()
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
        await inherit(self._site, self._accounts, [Credential(*row) for row in rows])
        self._credentials = digest

    async def _scan_if_due(self) -> None:
        if self._scan is None or not self._checkpoint.time_ms:
            return
        with trio.CancelScope() as self._scanning:
            # A write that was stored before the logs were opened may not be listed yet.
            ticket = await self._primary.call("settle", False)
            while self._settled < ticket or not self._credentials:
                await trio.sleep(INTERVAL_S)
            if not self._scan.is_at_primary:
                await self._scan_side(Exports(self._site, self._accounts), self._scan)
                self._scan = ScanPosition(is_at_primary=True)
            await self._scan_side(self._marked, self._scan)
            self._scan = None
        if self._scanning.cancel_called:  # even if that came too late to interrupt it
            self._scan = ScanPosition()

    async def _scan_side(self, reader: SiteReader, start: ScanPosition) -> None:
        async with aclosing(walk(reader, start)) as pages:
            async for page in pages:
                await trio.lowlevel.checkpoint_if_cancelled()
                self._scan = position = ScanPosition(start.is_at_primary, *page[0][0][:3])
                while len(self._waiting) > WAITING_MAX // 4:
                    await trio.sleep(INTERVAL_S)
                await self._apply([Change(b"", subject) for subject, _ in page], 0, position)
        await trio.lowlevel.checkpoint_if_cancelled()

    async def _apply(
        self, changes: Sequence[Change], now_ms: int, scan: ScanPosition | None
    ) -> bool:
        """Apply changes, or let them wait; return false if some only stay in the logs."""
        if scan is None:
            changes = [change for change in changes if change[:2] not in self._waiting]
        subjects = list(dict.fromkeys(change.subject for change in changes))
        results: dict[Subject, bytes | Exception] = {}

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
                if change[:2] not in self._waiting:
                    self._nursery.start_soon(self._finish, change)
                self._waiting[change[:2]] = _Waiting(self._checkpoint, scan)
        return is_tracked

    async def _finish(self, change: Change) -> None:
        failures = 0
        while True:
            waiting = self._waiting[change[:2]]
            async with self._copies:
                checkpoint = self._checkpoint
                with isolate("the waiting changes") as attempt:
                    results = await self._mirror.update([change.subject], is_quick=False)
            result = attempt.error or results[change.subject]
            if isinstance(result, bytes):
                is_latest = self._waiting[change[:2]] is waiting  # or a new scan has found it too
                if is_latest and self._confirm(change, result, checkpoint.time_ms):
                    del self._waiting[change[:2]]
                    return
                waiting.checkpoint, waiting.problem, failures = checkpoint, "", 0
            elif not isinstance(result, PostponedError):
                failures += 1
                if problem := _describe(result, failures):
                    waiting.problem = f"cannot copy {change.subject.path}: {problem}"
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


def _describe(error: Exception | None, failures: int) -> str:
    return "" if failures <= FAILURES_TOLERATED else str(error) or type(error).__name__
