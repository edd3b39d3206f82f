"""Carries out the site's role. One keeper does so at a time, under a lease in the site's record."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, aclosing, nullcontext, suppress
from typing import Any, Final

import trio

from atoll.concurrency import gather
from atoll.ticking import note_activity, rest
from atoll.together import together
from storage.duties.failures import WHOLE_DUTY, isolate
from storage.importer.source import SourceError
from storage.model.container import READ_ONLY
from storage.model.errors import ContainerMissingError, StoreError, StoreFullError
from storage.model.index import Index
from storage.model.sites import Subject
from storage.model.timestamp import milliseconds
from storage.node.site_record import (
    Checkpoint,
    Role,
    ScanPosition,
    SiteRecord,
    read_site,
    update_site,
)
from storage.sites.change_feed import ChangeFeed
from storage.sites.coverage import Coverage
from storage.sites.exports import Exports
from storage.sites.follower import Follower
from storage.sites.lag import Lag, rollback_warnings
from storage.sites.lease import Lease
from storage.sites.protocol import PrimaryClient
from storage.sites.site import Site
from storage.sites.stale_flags import StaleFlags
from storage.sites.walk import collections

INTERVAL_S: Final = 1.0
DEMOTION_TIMEOUT_S: Final = 5.0
TAKEOVER_S: Final = 25.0
"""Another keeper takes over when it has seen no renewal for this long."""


class SiteDuty:
    """One keeper's part.

    Args:
        fence: returns when all requests that are running now have ended.
        indexes: those of this node's devices.
        raise_priority: see `storage.duties.duty.Duty`.
    """

    def __init__(
        self,
        site: Site,
        node_id: str,
        fence: Callable[[], Awaitable[None]],
        indexes: Sequence[Index],
        raise_priority: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        self._raise_priority = raise_priority
        self._site = site
        self._node_id = node_id
        self._fence = fence
        self._feed = ChangeFeed(site)
        self._stale_flags = StaleFlags(site, indexes)
        self._record = SiteRecord()
        self._backlog = 0
        self._follower: Follower | None = None

    @property
    def ca_pem(self) -> str:
        """The authorities that a standby trusts for its primary; empty for the system's."""
        return self._record.ca_pem

    def lag(self) -> Lag | None:
        """Return the standby's lag, as this site knows it."""
        record = self._record
        if not record.secret:
            return None
        lag_s = max(self._site.now_ms() - (record.complete_ms or record.since_ms), 0) / 1000
        if record.has_standby:
            subject, backlog = "the standby site", self._backlog
            problem = "" if record.is_writable else "this site was demoted, and is read-only"
        else:
            subject, backlog, problem = "this standby site", record.backlog, record.problem
        problems = filter(None, (problem, *rollback_warnings(record)))
        return Lag("standby", subject, backlog, lag_s, "; ".join(problems))

    async def run(self) -> None:
        """Work until cancelled."""
        renewals, seen_s = -1, 0.0
        while True:
            with isolate(WHOLE_DUTY):
                self._record = record = (await read_site(self._site.store))[0]
                if record.renewals != renewals:
                    renewals, seen_s = record.renewals, trio.current_time()
                await self._tend_logs()
                is_free = record.holder in ("", self._node_id)
                if _has_work(record) and (is_free or trio.current_time() > seen_s + TAKEOVER_S):
                    await self._hold(record)
                    continue
                await self._demote_former(record)
                if record.peer and record.is_writable:
                    await self._stale_flags.run_once()
            await rest(INTERVAL_S)

    async def _demote_former(self, record: SiteRecord) -> None:
        """After a forced promotion, try to make the former primary read-only."""
        if record.former is None:
            return
        site, (url, ca_pem, secret) = self._site, record.former
        client = PrimaryClient(site.store.world, url, ca_pem, site.unseal(secret))
        async with aclosing(client):
            with suppress(SourceError), trio.move_on_after(DEMOTION_TIMEOUT_S):
                await client.call("settle", True)
                with site.request():
                    await update_site(site.store, lambda current: current._replace(former=None))

    async def _tend_logs(self) -> None:
        if self._record.has_standby:
            self._backlog = await self._feed.local_backlog()
        elif self._record.since_ms and self._record.role is not Role.JOINING:
            await self._feed.close_local()

    async def _hold(self, seen: SiteRecord) -> None:
        """Take the lease, and work for as long as it is renewed and the role stays."""
        lease = Lease(self._site, self._node_id, seen)

        async def renew() -> None:
            while True:
                note_activity()
                await trio.sleep(INTERVAL_S / 2)
                with suppress(StoreError):
                    await lease.update(self._follower.progress if self._follower else _unchanged)
                    self._record = lease.record
                    await self._tend_logs()

        self._follower = None
        # At a low priority, a busy machine lets the lease expire, and the work starts over.
        with self._raise_priority(), lease.scope:
            await lease.update(_unchanged)
            async with together() as nursery:
                nursery.start_soon(renew)
                fields = await self._work(lease)
                nursery.cancel_scope.cancel()
            await lease.save(holder="", **fields)

    async def _work(self, lease: Lease) -> dict[str, Any]:
        """Do what a role requires; return the fields that say so."""
        site, record = self._site, lease.record
        if record.role is Role.STANDBY:
            secret = site.unseal(record.secret)
            client = PrimaryClient(site.store.world, record.url, record.ca_pem, secret)
            async with aclosing(client):
                self._follower = Follower(site, lease, client)
                return await self._follower.run()
        if record.role is Role.PROMOTING:
            await self._keep_accounts(record)
            await self._mark(record, is_read_only=False)
            return {"role": Role.PRIMARY if record.has_standby else Role.ALONE}
        if record.is_writable:
            await self._fence()
        else:
            await self._mark(record, is_read_only=True)
            await self._fence()
            while await self._mark(record, is_read_only=True):  # requests have created more
                await self._fence()
        if record.role is not Role.JOINING:
            return {"settled": record.requested}
        first_ms, last_ms = await self._uncopied_period(record)
        return {
            "role": Role.STANDBY,
            "keeps_from_ms": first_ms,
            # Only writes up to this time are set aside, and other clocks may be ahead of this one.
            "since_ms": max(site.now_ms(), site.store.clock.latest_ms, last_ms, record.since_ms),
            "checkpoint": Checkpoint(),
            "scan": ScanPosition(),
        }

    async def _keep_accounts(self, record: SiteRecord) -> None:
        """Supersede each unfinished deletion of an account, which would take clients' new buckets.

        A minority may have it already, or a suspended keeper may still send it.
        """
        accounts = self._site.store.accounts

        async def keep(name: str) -> None:
            with self._site.request(), suppress(StoreFullError):  # a full site is promoted too
                if await accounts.find(name):
                    await accounts.update(name, {})

        listed, _ = await Exports(self._site, record.accounts).children(Subject(""), ("", b""))
        await gather(keep, [name for name, _, _ in listed])

    async def _mark(self, record: SiteRecord, *, is_read_only: bool) -> bool:
        """Mark all followed containers; return whether any has changed."""
        store, values = self._site.store, {READ_ONLY: "yes" if is_read_only else ""}

        async def mark(subject: Subject) -> bool:
            with self._site.request(), suppress(ContainerMissingError):
                container = await store.container(*subject[:2])
                if container is not None and container.is_read_only != is_read_only:
                    await store.containers.update(*subject[:2], values)
                    return True
            return False

        listed = await collections(Exports(self._site, record.accounts))
        return any(await gather(mark, [subject for subject, _ in listed if subject.container]))

    async def _uncopied_period(self, record: SiteRecord) -> tuple[int | None, int]:
        """Return the times of the first write that the other site may lack, and the last logged."""
        if not record.checkpoint.time_ms:
            return record.keeps_from_ms, milliseconds(await self._feed.last_key())
        page = await self._feed.read(record.checkpoint, b"", record.accounts)
        first_ms = record.keeps_from_ms
        if page.coverage is Coverage.COMPLETE:
            first_ms = milliseconds(page.changes[0].key) if page.changes else None
        return first_ms, milliseconds(page.last)


def _has_work(record: SiteRecord) -> bool:
    is_active = record.role in (Role.JOINING, Role.STANDBY, Role.PROMOTING)
    return is_active or record.requested > record.settled


def _unchanged(record: SiteRecord) -> SiteRecord:
    return record
