"""The reaper: removes the contents of deleted accounts, container by container."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial

from storage.duties.failures import isolate, isolate_object
from storage.model.account import TABLE, AccountRecord, read_account
from storage.model.checksum import DamagedError
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMovingError,
    ContainerNotEmptyError,
    LockedError,
)
from storage.model.index import Index, IndexFailedError
from storage.model.listing import Entry, Query
from storage.model.object import NULL_VERSION
from storage.model.reserved import bucket_of_hidden
from storage.model.version_rows import VersionQuery
from storage.proxy.garbage import EmptyContainer, ListedObject, Proof
from storage.proxy.store import Store

PAGE = 1000


async def reap(store: Store, indexes: Iterable[Index]) -> int:
    """Remove a page of what deleted accounts hold; return how many objects and containers went.

    On cancel: a later call removes the rest.
    """
    reaped = 0
    for account in _dead_accounts(indexes):
        with isolate(f"account {account.name}"):
            for entry in await _next_containers(store, account):
                with isolate(f"container {account.name}/{entry.name}"):
                    container = await store.container(account.name, entry.name)
                    if container and (count := await _reap_container(store, account, container)):
                        reaped += count
                    else:  # the replicator does not compare the rows of deleted accounts
                        await store.accounts.repair_row(account, entry.name)
    return reaped


async def _next_containers(store: Store, account: AccountRecord) -> list[Entry]:
    """Return a page of an account's containers, without the hidden ones of its buckets.

    The sweeper purges those once their bucket is gone. Until then they are needed: an object may be
    locked, or the account may be created again.
    """
    entries: list[Entry] = []
    marker = ""
    while True:
        page = await store.accounts.entries_of(account, Query(PAGE, marker))
        entries += [entry for entry in page if not bucket_of_hidden(entry.name)]
        if len(page) < PAGE or len(entries) >= PAGE:
            return entries[:PAGE]
        marker = page[-1].name


async def _reap_container(store: Store, account: AccountRecord, container: ContainerRecord) -> int:
    """Remove a page of what a container holds, and the container itself once it is empty."""
    reaped, proof = 0, partial(_is_deleted, store, account)
    if not await proof():
        return 0
    for name, row in await store.list_objects(container, Query(limit=PAGE)):
        if row is not None:
            reaped += await _reap_object(
                store, ListedObject(container, name, None, row.timestamp), proof
            )
    for entry in await store.list_versions(container, VersionQuery(limit=PAGE)):
        if entry.row is not None:
            version = ListedObject(container, entry.name, entry.version, entry.row.timestamp)
            reaped += await _reap_object(store, version, proof)
    if reaped:
        return reaped  # until the next round, objects can be restored from the trash into it
    with suppress(ContainerNotEmptyError, ContainerMovingError):
        reaped += await store.collector.collect([EmptyContainer(container)], proof)
    return reaped


async def _reap_object(store: Store, candidate: ListedObject, proof: Proof) -> int:
    container, name, version, _ = candidate
    # Locks outlive the account.
    with isolate_object(container, name, version or NULL_VERSION), suppress(LockedError):
        return await store.collector.collect([candidate], proof)
    return 0


async def _is_deleted(store: Store, account: AccountRecord) -> bool:
    """Ask a majority, because one device may have missed that the account was created again."""
    current = await store.accounts.newest(store.hasher(account.name))
    return current is not None and not current.alive


def _dead_accounts(indexes: Iterable[Index]) -> list[AccountRecord]:
    """Return the deleted accounts that devices hold."""
    dead: dict[bytes, AccountRecord] = {}
    for index in indexes:
        try:
            dead |= {record.id: record for record in _dead_accounts_on(index)}
        except IndexFailedError:
            continue  # the audit fails the device
    return list(dead.values())


def _dead_accounts_on(index: Index) -> Iterator[AccountRecord]:
    with index.snapshot() as snapshot:
        for key, _ in snapshot.scan(TABLE, b""):
            try:
                record = read_account(snapshot, key)
            except DamagedError:
                continue  # damaged; the audit counts it
            if record is not None and not record.alive:
                yield record
