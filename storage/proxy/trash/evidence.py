"""Decides whether something in the trash is needed, and where it belongs.

That it is missing proves nothing, because a client may have deleted it. Something that clients can
see must refer to that exact write. No code is shared with the proofs that deleted it, because one
of them may be the bug.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from storage.model.container import ContainerRecord, is_same_stage
from storage.model.errors import ObjectMissingError
from storage.model.fragments import map_of
from storage.model.object import FORWARDED, ObjectRecord, Where
from storage.model.reserved import (
    bucket_of_hidden,
    bucket_of_parts,
    is_configuration,
    is_hidden_of,
    is_uploads,
    parts_of,
)
from storage.model.row import Row
from storage.model.tiers import tier_object_of
from storage.model.timestamp import ZERO
from storage.model.trash import is_trashed_by
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import blocking, majority
from storage.proxy.engine import Engine
from storage.proxy.multipart.parts import upload_of
from storage.proxy.multipart.uploads import Uploads, UploadState, bucket_id_of
from storage.proxy.registers.records import Records
from storage.replica import reads


class Gap(NamedTuple):
    """The place where a needed record, or only its payload, is missing.

    Attributes:
        container: with the policy in which the name lives; None if a hidden container was deleted.
        deleted: the timestamp of the inferred deletion; zero if it left no tombstone.
        damaged: the voters' record, if they lack only its payload.
    """

    container: ContainerRecord | None
    deleted: bytes
    damaged: ObjectRecord | None = None


class Evidence:
    """Looks for references to trashed writes. Its methods raise StoreError if they cannot tell."""

    def __init__(self, engine: Engine, records: Records) -> None:
        self._engine = engine
        self._voters = records.context.voters
        self._placement = records.context.placement
        self._writes = records.writes
        self._router = records.router

    async def find_gap(self, record: ObjectRecord, *, is_replaced: bool) -> Gap | None:
        """Return where a trashed record is missing; None if it is present, outdated or garbage."""
        container = await self._engine.recent_container(record.account, record.container)
        if container is None:
            return Gap(None, ZERO) if is_replaced and await self._has_owner(record) else None
        home, records = await self._locate(container, record.name)
        versions = [one for one in records if one.version_id == record.version_id]
        voter_count = len(self._writes.name(home, record.name).voters)
        if damaged := _find_damaged(versions, record.payload_id, majority(voter_count)):
            is_needed = damaged.container_id == container.id and await self._is_current(container)
            return Gap(home, ZERO, damaged) if is_needed else None
        tombstones = [one for one in versions if is_trashed_by(record, one)]
        deleted = max((one.changed for one in tombstones), default=ZERO)
        if not all(one in tombstones or _is_outdated(one, record, deleted) for one in versions):
            return None
        if not is_replaced:
            # A failed write may be listed for a while. It must not replace an acknowledged one.
            has_failed = len(versions) >= blocking(voter_count)
            is_needed = not (tombstones or has_failed) and await self._is_listed(container, record)
        elif bucket_of_hidden(container.name):
            # Only its tombstone shows that an upload was not restored and then aborted.
            is_known = bool(tombstones) or not is_uploads(container.name)
            is_needed = is_known and await self._has_owner(record)
        else:
            is_needed = bool(tombstones) and await self._is_of_living_account(container, record)
        if not (is_needed and await self._is_current(container)):
            return None
        return Gap(home, deleted)

    async def find_lost(
        self, policy: int, name_hash: bytes, payload_id: bytes
    ) -> ObjectRecord | None:
        """Return the record of a payload with too few fragments, if clients can see it."""
        if policy not in self._placement.policies:
            return None
        name = Name(policy, name_hash, self._placement.object(policy, name_hash))
        records = await self._read(name)
        users = [one for one in records if one.is_data and one.payload_id == payload_id]
        if len(users) < majority(len(name.voters)) or await self._may_be_readable(name, users[0]):
            return None
        user = users[0]
        container = await self._engine.container(user.account, user.container)
        if container is None or container.id != user.container_id:
            return None
        home, records = await self._locate(container, user.name)
        is_used = home.policy == policy and any(one in records for one in users)
        return user if is_used and await self._is_current(container) else None

    async def _may_be_readable(self, name: Name, record: ObjectRecord) -> bool:
        """Return whether enough fragments may exist. An outage does not make a deletion wrong."""
        fragments, replicas = map_of(record), self._voters.replicas
        if fragments is None:
            return True
        usual = {*self._placement.fragments(name.policy, name.hash), *fragments.devices}
        likely = [device for device in replicas if device in usual]
        reachable = [device for device in replicas if replicas[device].is_reachable]
        numbers: set[int] = set()
        # The last round finds a fragment that moved to its own device during the search.
        for devices in (likely, reachable, likely):
            answers = await self._voters.read_each(
                lambda replica: replica.read(reads.FRAGMENTS, name.prefix, record.payload_id),
                devices,
            )
            numbers |= {
                one.number for held in answers.values() for one in held if not one.is_damaged
            }
            if len(numbers) + len(set(likely) - answers.keys()) >= fragments.data_count:
                return True
        return False

    async def _read(self, name: Name) -> list[ObjectRecord]:
        """Return the records of each voter that answers. This neither repairs nor restores."""
        answers = await self._voters.read(
            name.voters, lambda replica: replica.read(reads.RECORDS, name.prefix), everyone=True
        )
        return [record for records in answers.values() for record in records]

    async def _locate(
        self, container: ContainerRecord, name: str
    ) -> tuple[ContainerRecord, list[ObjectRecord]]:
        """Return the container with the policy in which a name lives, and the records there."""
        records = await self._read(self._writes.name(container, name))
        newest = max(records, key=lambda one: one.changed, default=None)
        if container.is_moving and newest is not None and newest.write_id == FORWARDED:
            return container.moved, await self._read(self._writes.name(container.moved, name))
        return container, records

    async def _is_current(self, container: ContainerRecord) -> bool:
        """Return whether no step of a move has outdated what was read through a container."""
        current = await self._engine.container(container.account, container.name)
        return current is not None and is_same_stage(current, container)

    async def _is_listed(self, container: ContainerRecord, record: ObjectRecord) -> bool:
        """Return whether the row of a name, or that of a version, shows this write."""
        if container.id != record.container_id:
            return False
        rows = self._writes.target(container, record.name).rows
        route = self._router.route(container, record.name)
        location = route.locations[0]
        for build in (rows.current, rows.version) if record.is_null else (rows.version,):
            key = route.address(build(record, record.changed), location)
            held = await self._read_rows(location.voters, key.owner_id, key.name)
            newest = max(filter(None, held), key=lambda row: row.timestamp, default=None)
            # A row that a majority lacks belongs to a write that was never acknowledged.
            if newest is None or held.count(None) >= blocking(len(location.voters)):
                continue
            if _shows(newest, key.row):
                return True
        return False

    async def _read_rows(
        self, voters: Sequence[int], owner_id: bytes, name: str
    ) -> list[Row | None]:
        answers = await self._voters.read(
            voters, lambda replica: replica.read(reads.ROW, owner_id, name), everyone=True
        )
        return list(answers.values())

    async def _is_of_living_account(self, container: ContainerRecord, record: ObjectRecord) -> bool:
        """Return whether an object was written after its account was created again."""
        account = await self._engine.request_account(record.account)
        if account is None or container.id != record.container_id:
            return False
        return record.created > max(account.created, account.deleted)

    async def _has_owner(self, record: ObjectRecord) -> bool:
        """Return whether a living bucket uses an object of a hidden container."""
        name = bucket_of_hidden(record.container)
        bucket = await self._engine.container(record.account, name) if name else None
        if bucket is None or not is_hidden_of(record.container, bucket):
            return False
        if is_configuration(record.container):
            return record.write_id.hex() in bucket.values.values()
        if is_uploads(record.container):
            return not bucket.is_read_only and bucket_id_of(record) == bucket.id
        if bucket_of_parts(record.container):
            return await self._uses_part(bucket, record)
        return await self._uses_tier_object(bucket, record)

    async def _uses_part(self, bucket: ContainerRecord, part: ObjectRecord) -> bool:
        key, upload_id = upload_of(part.name)
        if not bucket.is_read_only:  # a standby deletes open uploads, and copies them again
            upload = await Uploads(self._engine).find(bucket, key, upload_id)
            if upload is not None and upload.state is UploadState.OPEN:
                return True
        for owner in await self._versions(bucket, key, lambda one: one.parts == upload_id):
            with suppress(ObjectMissingError):
                manifest = await self._engine.manifest(bucket, owner)
                for segment in () if manifest is None else manifest.segments:
                    if segment.name == part.name and segment.write_id in (b"", part.write_id):
                        return True
        return False

    async def _uses_tier_object(self, bucket: ContainerRecord, record: ObjectRecord) -> bool:
        def points_to_it(owner: ObjectRecord) -> bool:
            target = tier_object_of(owner)
            return target is not None and target.name == record.name

        name = record.name.rpartition("\0")[0]
        if await self._versions(bucket, name, points_to_it):
            return True
        container = await self._engine.container(bucket.account, parts_of(bucket))
        parts = [] if container is None else await self._versions(container, name, points_to_it)
        return bool(parts) and await self._uses_part(bucket, parts[0])

    async def _versions(
        self, container: ContainerRecord, name: str, matches: Callable[[ObjectRecord], bool]
    ) -> list[ObjectRecord]:
        """Return the matching versions that clients can read, whether they are listed or not."""
        _, records = await self._locate(container, name)
        versions = sorted({one.version_id for one in records if matches(one)})
        agreed = [await self._engine.object(container.local, name, one) for one in versions]
        return [one for one in agreed if one is not None and matches(one)]


def _find_damaged(
    records: Sequence[ObjectRecord], payload_id: bytes, needed: int
) -> ObjectRecord | None:
    """Return the record of a payload that `needed` voters share, if no voter has it intact."""
    copies = [one for one in records if one.is_data and one.payload_id == payload_id]
    if any(one.location.where != Where.DAMAGED for one in copies):
        return None
    counts = Counter(one.changed for one in copies)
    return next((one for one in copies if counts[one.changed] >= needed), None)


def _shows(row: Row, expected: Row) -> bool:
    """Return whether a row is of the same write. An amendment need not have rewritten it."""
    is_same_write = (row.created, row.etag) == (expected.created, expected.etag)
    return (
        is_same_write
        and row.modified <= expected.modified
        and not (row.deleted or expected.deleted)
    )


def _is_outdated(held: ObjectRecord, trashed: ObjectRecord, deleted: bytes) -> bool:
    """Return whether a voter has only missed the trashed write, or its inferred deletion."""
    if held.write_id == trashed.write_id:
        return held.is_visible and held.changed < deleted
    return held.changed < trashed.changed
