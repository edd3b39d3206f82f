"""Makes the buckets writable that a promotion has missed.

A forced promotion can interrupt the creation of a bucket that only a minority of its replicas has.
No listing shows that bucket, so it keeps its read-only flag, and it may spread at any later time.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from storage.duties.failures import isolate
from storage.model.checksum import DamagedError
from storage.model.container import READ_ONLY, TABLE, ContainerRecord, read_container
from storage.model.errors import ContainerMissingError
from storage.model.index import Index, IndexFailedError
from storage.node.site_record import read_site
from storage.sites.site import Site

PAGE: Final = 128


class StaleFlags:
    """Cycles through the container records of a node's devices."""

    def __init__(self, site: Site, indexes: Sequence[Index]) -> None:
        self._site = site
        self._starts = dict.fromkeys(indexes, b"")

    async def run_once(self) -> None:
        """Check the next page of each device. On cancel: a later round does the rest."""
        flagged: set[tuple[str, str]] = set()
        for index in self._starts:
            with suppress(IndexFailedError):  # the audit fails the device
                page = self._next_page(index)
                flagged |= {(one.account, one.name) for one in page if one.is_read_only}
        for account, name in sorted(flagged):
            with isolate(f"container {account}/{name}"), suppress(ContainerMissingError):
                await self._clear(account, name)

    def _next_page(self, index: Index) -> list[ContainerRecord]:
        records = []
        with index.snapshot() as snapshot:
            keys = [key for key, _ in islice(snapshot.scan(TABLE, self._starts[index]), PAGE)]
            for key in keys:
                with suppress(DamagedError):  # the audit counts it
                    records.append(read_container(snapshot, key))
        self._starts[index] = keys[-1] + b"\0" if len(keys) == PAGE else b""
        return [record for record in records if record is not None and record.alive]

    async def _clear(self, account: str, name: str) -> None:
        store = self._site.store
        # A demotion waits for this request, and then sets the flags again.
        with self._site.request():
            container = await store.container(account, name)
            if container and container.is_read_only and (await read_site(store))[0].is_writable:
                await store.containers.update(account, name, {READ_ONLY: ""})
