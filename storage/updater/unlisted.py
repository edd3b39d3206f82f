"""Finds names that a majority holds but no listing shows.

While a device is being filled and another voter is away, it must trust a single peer, because
without itself there would be no majority. What it copies may come from a write that never counted,
and whose listing rows were never sent. Then two devices hold the record, and nobody would notice
that its row is missing. So the device first notes the ranges that it fills in this way. Once it has
its vote, the keeper checks them.

The same happens when a writer dies after storing a record and before storing its row: see
`storage.proxy.registers.owed_rows`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from atoll.branch import Branch
from storage.device.comparison import NAMES_MAX, ranges_mask
from storage.model.container import ContainerRecord
from storage.model.due import Due
from storage.model.listing import Query
from storage.model.object import PREFIX_SIZE_BYTES, ObjectRecord, object_prefix
from storage.model.shards import shard_map
from storage.model.timestamp import Timestamp
from storage.model.version_rows import object_row
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.local import LocalReplica

_UNLISTED = Branch("keeper: a name that a device took on the word of one peer was not listed")


async def see_to_listing(store: Store, replica: LocalReplica, policy: int, number: int) -> None:
    """Make the listings show the names of a range as their records are. On cancel: some are done.

    Args:
        store: the engine.
        replica: a device that holds the range.
        policy: storage policy.

    Raises:
        StoreError: no majority can say what the names are.
        ReplicaFailedError: the device failed.
    """
    mask, after = ranges_mask(iter((number,))), b""
    while True:
        page = await replica.read(reads.NAMES_OF_RANGES, policy, mask, after)
        for name in page:
            records = await replica.read(reads.RECORDS, object_prefix(policy, name.name_hash))
            if records:
                last = max(records, key=lambda one: one.changed)
                where = last.account, last.container, last.container_id, last.name
                await _see_to_name(store, *where, records, [], last.changed)
        if len(page) < NAMES_MAX:
            return
        after = page[-1].name_hash


async def see_to_write(store: Store, replica: LocalReplica, owed: Due) -> None:
    """Make the listing show a name as its records are. On cancel: done, or not.

    The records may have moved to another device since this one noted that a row was missing.

    Args:
        store: the engine.
        replica: the device.
        owed: the note; see `storage.model.mutation.OweRow`.

    Raises:
        StoreError: no majority can say what the name is.
        ReplicaFailedError: the device failed.
    """
    records = await replica.read(reads.RECORDS, owed.subject[:PREFIX_SIZE_BYTES])
    account, container, container_id, name, created = owed.names
    where = account, container, container_id, name
    newest = Timestamp(owed.subject[PREFIX_SIZE_BYTES:])
    await _see_to_name(store, *where, records, [Timestamp(created)], newest)


async def _see_to_name(
    store: Store,
    account: str,
    container_name: str,
    container_id: bytes,
    name: str,
    records: Sequence[ObjectRecord],
    versions: Iterable[Timestamp],
    newest: Timestamp,
) -> None:
    """Make the listing show a name, unless it does already.

    Args:
        store: the engine.
        container_id: the id of the container; if another one has its name now, nothing is done.
        records: the records that one device has of the name.
        versions: timestamps of other versions whose rows may be missing.
        newest: the newest timestamp among all these rows.
    """
    container = await store.container(account, container_name)
    if container is None or container.id != container_id:
        return
    # The record of a null version does not name the row of the one that it replaced.
    may_have_null = not records or any(record.is_null for record in records)
    nulls = await store.containers.null_versions(container, name) if may_have_null else []
    is_plain = bool(records) and not nulls and all(one.is_null for one in records)
    # While a shard is being replaced, a listing does not show what its successor lacks.
    if not is_plain or shard_map(container).targets or not await _is_listed(store, container, name):
        _UNLISTED.reached()
        written = {*versions, *nulls, *(one.created for one in records)}
        await store.relist(container, name, written, newest)


async def _do_replicas_agree(store: Store, container: ContainerRecord, name: str) -> bool:
    """Return whether a majority has the same row for a name, and no replica asked has another."""
    location = store.records.router.route(container, name).locations[0]
    rows = await store.records.context.voters.read(
        location.voters, lambda replica: replica.read(reads.ROW, location.id, name)
    )
    first, *others = rows.values()
    return all(other == first for other in others)


async def _is_listed(store: Store, container: ContainerRecord, name: str) -> bool:
    """Tell whether the listing agrees with the record: both are the same, or both are missing."""
    if not await _do_replicas_agree(store, container, name):
        return False  # a split may not copy a row that only a minority has
    record = await store.object(container, name)
    entries = await store.list_objects(container, Query(limit=1, prefix=name))
    row = entries[0].row if entries and entries[0].name == name else None
    if record is None or row is None:
        return record is None and row is None
    return row == object_row(record, row.timestamp, row.policy)
