"""The right of one keeper to carry out the site's role, and to write its progress."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final

import trio

from storage.node.site_record import Role, SiteRecord, read_site, update_site
from storage.sites.site import Site

LEASE_S: Final = 15.0


class _SupersededError(Exception):
    """The role has changed, or another keeper has the lease."""


class Lease:
    """A lease in the site's record. The first update takes it, and each one renews it.

    Attributes:
        record: as it was last stored.
        scope: for the holder's work; cancelled when the lease expires or is lost.
    """

    def __init__(self, site: Site, node_id: str, seen: SiteRecord) -> None:
        self._site = site
        self._node_id = node_id
        self._seen = self.record = seen
        self._lock = trio.Lock()
        self.scope = trio.CancelScope(deadline=trio.current_time() + LEASE_S)

    async def update(self, change: Callable[[SiteRecord], SiteRecord]) -> None:
        """Change the record, from within `scope`. On cancel: it may have changed."""
        seen, holder = self._seen, self._node_id

        def checked(record: SiteRecord) -> SiteRecord:
            if self._is_superseded(record):
                raise _SupersededError
            return change(record._replace(holder=holder, renewals=record.renewals + 1))

        async with self._lock:
            started_s = trio.current_time()
            try:
                with self._site.request():
                    self.record = await update_site(self._site.store, checked)
            except _SupersededError:
                await self._give_up()
            # A primary only fences, which is harmless beside a successor, but slow to repeat.
            self.scope.deadline = math.inf if seen.role is Role.PRIMARY else started_s + LEASE_S

    async def confirm(self) -> None:
        """Cancel the holder's work now, if the role has changed or another keeper has the lease.

        The lease's deadline misses the time in which the machine was suspended. A record that was
        read before this call, however, was not written by a client after a promotion.
        """
        with self._site.request():
            record, _ = await read_site(self._site.store)
        if self._is_superseded(record):
            await self._give_up()

    async def save(self, **fields: Any) -> None:
        """Like `update`, for fixed values."""
        await self.update(lambda record: record._replace(**fields))

    def _is_superseded(self, record: SiteRecord) -> bool:
        seen = self._seen
        is_ours = record.holder == self._node_id or record.renewals == seen.renewals
        return not is_ours or (record.role, record.secret) != (seen.role, seen.secret)

    async def _give_up(self) -> None:
        self.scope.cancel()
        await trio.sleep_forever()
