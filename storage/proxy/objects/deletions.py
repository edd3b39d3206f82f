"""Deletions: behind a delete marker, for good, or by expiry; and reclaiming tombstones."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial

from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    LockedError,
    ObjectMissingError,
    PreconditionFailedError,
    UnavailableError,
    VersionMissingError,
)
from storage.model.event import has_listeners
from storage.model.lineage import lineage_after
from storage.model.lock import protects
from storage.model.mutation import Authority, ForgetObject, Mutation, PutObject, PutRow
from storage.model.object import (
    LINEAGE,
    NULL_VERSION,
    ObjectRecord,
    State,
    buried,
    dated,
    tombstone,
)
from storage.model.row import VERSION
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import version_row_name, versions_id
from storage.model.versions import Sight
from storage.placement.voters import of_hash
from storage.proxy.agreement.ballots import Ballot
from storage.proxy.agreement.quorum import majority
from storage.proxy.engine import Condition, Deletion, Versioning
from storage.proxy.registers.agreement import Attempts
from storage.proxy.registers.recorder import Judge, null_id
from storage.proxy.registers.records import Records
from storage.proxy.registers.rows import has_version_row
from storage.proxy.registers.writes import HasVersionsError, Target
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError


@dataclass(frozen=True, slots=True)
class IfNoncurrent:
    """A condition for `delete_version` that also refuses to delete the name's current version."""

    condition: Condition

    def __call__(self, current: ObjectRecord | None, /) -> None:
        """Check the other condition; only `Deletions` knows which version is current."""
        self.condition(current)


class Deletions:
    """The deletions of a store."""

    def __init__(self, records: Records) -> None:
        self._world = records.context.world
        self._clock = records.context.clock
        self._recorder = records.recorder
        self._writes = records.writes
        self._agreement = records.agreement
        self._placement = records.context.placement
        self._voters = records.context.voters
        self._key_locks = records.key_locks

    async def delete(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        versioned: Versioning = Versioning.OFF,
        marked: Mapping[str, str] | None = None,
        is_exact: bool = True,
    ) -> Deletion:
        """Delete an object; see `storage.proxy.engine.Engine.delete_object`."""
        target = self._writes.target(container, name)
        is_off = versioned is Versioning.OFF
        found: list[ObjectRecord | None] = []  # the record that each attempt judged

        def judge(current: ObjectRecord | None) -> None:
            living = current if self._recorder.lives(current, container) else None
            if condition is not None:
                self._recorder.apply_condition(condition, current, container)
            if living is None and is_off:
                raise ObjectMissingError(name)
            found.append(living)

        if is_off:
            # Without a round, two concurrent deletions of one object could cause two events.
            is_exact = is_exact or condition is not None or has_listeners(container)
            try:
                await self._remove_null(target, judge, marked, is_exact=is_exact)
            except ObjectMissingError:
                await self._finish_interrupted(target, NULL_VERSION)
                raise
            return Deletion(found[-1] if found else None)
        is_null = versioned is Versioning.SUSPENDED
        marker = self._marker(target, is_null=is_null, system=marked)
        is_exact = condition is not None
        marker = await self._recorder.store(target, marker, judge, versioned, is_exact=is_exact)
        return Deletion(found[-1], marker)

    async def delete_version(
        self,
        container: ContainerRecord,
        name: str,
        version: bytes,
        condition: Condition | None = None,
        *,
        bypass_governance: bool = False,
        marked: Mapping[str, str] | None = None,
    ) -> ObjectRecord:
        """Delete a version; see `storage.proxy.engine.Engine.delete_version`."""

        def judge(held: ObjectRecord | None) -> None:
            if not self._recorder.is_there(held, container):
                raise VersionMissingError(name)
            if condition is not None:
                condition(held)

        target = self._writes.target(container, name)
        try:
            return await self._bury(
                target,
                version,
                judge,
                is_exact=condition is not None,
                keeps_current=isinstance(condition, IfNoncurrent),
                authority=Authority.BYPASS if bypass_governance else Authority.CLIENT,
                marked=marked,
            )
        except VersionMissingError:
            await self._finish_interrupted(target, version)
            raise

    async def _finish_interrupted(self, target: Target, version: bytes) -> None:
        """Write the rows of an earlier deletion that stored only its tombstone.

        The keeper would do that later, but a client whose retry is answered expects the quota to
        be free. The rows get the tombstone's timestamp, so they cannot hide a later write.
        """
        if version == NULL_VERSION and not await self._may_be_listed(target):
            return
        sight = await self._recorder.see(target, version)
        grave, head = sight.version, sight.standing.head
        if grave is None or grave.is_visible or grave.container_id != target.container.id:
            return
        if grave.is_null:
            newest = grave.changed if head is None else max(grave.changed, head.changed)
            await self._writes.list(target, [target.rows.current(head, newest)])
        elif await self._may_be_listed(target, grave.created):
            was_head = head is None or head.created < grave.created
            rows = _rows_of_deletion(target, grave, head, grave.changed, was_head=was_head)
            await self._writes.list(target, rows)

    async def _may_be_listed(self, target: Target, created: Timestamp | None = None) -> bool:
        """Return whether a version may still have a row; false if the listing cannot be read.

        Args:
            created: when the version was created; None for the null version.
        """
        owner_id, name = _listing_id(target), target.object_name
        if created is not None:
            owner_id, name = versions_id(owner_id), version_row_name(name, created)
        try:
            rows = await self._voters.read(
                target.container_voters,
                lambda replica: replica.read(reads.ROW, owner_id, name),
                skips_slow=True,
            )
        except UnavailableError:
            return False  # the object is gone, and the keeper removes any row later
        unlisted = sum(
            row is None or row.deleted or (created is None and VERSION in (row.extra or {}))
            for row in rows.values()
        )
        return unlisted < majority(len(target.container_voters))

    async def expire(
        self, container: ContainerRecord, name: str, version: bytes, write_id: bytes
    ) -> bool:
        """Delete an expired object, if it still is the write that set this expiry.

        A version with an id of its own stays, behind a delete marker.

        Returns:
            Whether the object was deleted.
        """
        target = self._writes.target(container, name)

        def judge(held: ObjectRecord | None) -> None:
            now_s = wall_s(self._world.clock)
            if held is None or held.write_id != write_id or not held.is_expired(now_s):
                raise PreconditionFailedError(name)

        try:
            if version == NULL_VERSION:
                await self._remove_null(target, judge)
            else:
                await self._hide(target, judge)
        except (PreconditionFailedError, VersionMissingError, ContainerMissingError, LockedError):
            return False  # a change of object lock sets another expiry
        return True

    async def _hide(self, target: Target, judge: Judge) -> None:
        """Put a delete marker in front of the current version.

        The marker becomes the null version, as with suspended versioning, unless that version has
        data.
        """
        null = (await self._recorder.see(target, NULL_VERSION)).null
        is_null = null is None or not null.is_data
        versioned = Versioning.SUSPENDED if is_null else Versioning.ENABLED
        marker = self._marker(target, is_null=is_null)
        await self._recorder.store(target, marker, judge, versioned)

    async def reclaim(
        self, names: tuple[str, str, str], policy: int, version: bytes, changed: Timestamp
    ) -> bool:
        """Forget the tombstone of a version once no voter holds any other record of that version.

        A voter that holds nothing has forgotten the tombstone already. If it had missed the
        deletion, it would still hold the deleted version. A device that is being filled may hold
        it too, because it gets no writes. So the tombstone stays until that device has its vote.

        Returns:
            Whether the tombstone is forgotten, or does not matter any more.
        """
        name = self._writes.name_of(names, policy)
        if of_hash(self._placement.newcomers_of_objects(policy), name.hash):
            return False
        prefix = name.prefix
        found = await self._voters.read(
            name.voters, lambda replica: replica.read(reads.VERSION, prefix, version), everyone=True
        )
        if len(found) < len(name.voters):
            return False
        records = [record for record in found.values() if record is not None]
        if not records or any(record.changed > changed for record in records):
            return True
        if any(record.changed != changed for record in records):
            return False
        ask = ForgetObject(policy, name.hash, version, changed)
        votes = await self._voters.write({number: [ask] for number in name.voters}, name.voters)
        return not votes.unsent

    def _marker(
        self, target: Target, *, is_null: bool, system: Mapping[str, str] | None = None
    ) -> ObjectRecord:
        return self._tombstone(target)._replace(
            state=State.DELETE_MARKER, is_null=is_null, system=dict(system or {})
        )

    def _tombstone(self, target: Target) -> ObjectRecord:
        container = target.container
        empty = tombstone(container.account, container.name, target.object_name, container.id, ZERO)
        return empty._replace(write_id=self._clock.now())

    async def _remove_null(
        self,
        target: Target,
        judge: Judge,
        marked: Mapping[str, str] | None = None,
        *,
        is_exact: bool = True,
    ) -> None:
        """Delete the null version, in a faster way if the name has no other versions.

        Args:
            is_exact: if false, the tombstone is a plain write, which replaces whatever is there.
        """
        if is_exact or not await self._is_listed_here(target):
            await self._recorder.check(target, judge)
        grave = self._tombstone(target)._replace(system=dict(marked or {}))
        try:
            await self._recorder.store(target, grave, judge if is_exact else None, Versioning.OFF)
        except HasVersionsError:
            await self._bury(target, NULL_VERSION, judge, marked=marked)

    async def _is_listed_here(self, target: Target) -> bool:
        """Tell whether this node has a listing row of an object, but no replica of its record.

        The row then predicts that the object exists, which saves a read from other nodes. If the
        row is outdated, the only harm is a needless tombstone.
        """
        voters = self._voters
        if target.container.is_moving or voters.first_local(target.name.voters) is not None:
            return False
        replica = voters.first_local(target.container_voters)
        if replica is None:
            return False
        try:
            row = await replica.read(reads.ROW, _listing_id(target), target.object_name)
        except ReplicaFailedError:
            return False
        return row is not None and not row.deleted

    async def _bury(
        self,
        target: Target,
        version: bytes,
        judge: Judge,
        *,
        is_exact: bool = True,
        keeps_current: bool = False,
        authority: Authority = Authority.CLIENT,
        marked: Mapping[str, str] | None = None,
    ) -> ObjectRecord:
        """Delete a version for good and return its record. The version before it can be seen again.

        Raises:
            VersionMissingError: there is no such version.
        """
        found: list[ObjectRecord] = []
        is_bypassed = authority == Authority.BYPASS

        async def look(ballot: Ballot | None = None) -> tuple[Sight, ObjectRecord]:
            sight = await self._recorder.see(target, version, ballot)
            held = sight.version
            if held is None or not held.is_visible:
                raise VersionMissingError(target.object_name)
            judge(held)
            # The devices refuse the deletion if the current version changes after this check.
            if keeps_current and _is_current(sight, held):
                raise PreconditionFailedError("the version has become the current one")
            is_locked = partial(protects, held.system, bypass_governance=is_bypassed)
            self._recorder.require_unlocked(held, is_locked)
            return sight, held

        async def attempt(ballot: Ballot | None, sight: Sight, held: ObjectRecord) -> None:
            found.append(held)
            timestamp = self._clock.now() if ballot is None else ballot.timestamp
            grave = buried(held, timestamp)
            if held.is_null:
                grave = self._tombstone(target)._replace(created=timestamp, changed=timestamp)
            grave.system.update(marked or {})
            if ballot is not None:
                grave.system[LINEAGE] = lineage_after(held, timestamp)
            grave = dated(grave, grave.created, self._clock.told(timestamp))
            left, rows = _uncover(target, sight, held, timestamp)
            ask = PutObject(
                target.name.policy,
                target.name.hash,
                grave,
                expected=held.changed if is_exact else None,
                null_id=null_id(sight),
                leaves=ZERO if left is None else left.changed,
                authority=authority,
                ballot=b"" if ballot is None else ballot.timestamp,
            )
            asks: dict[int, Mutation] = dict.fromkeys(target.name.voters, ask)
            await self._writes.send(target, asks, rows, grave)

        async with self._key_locks.of(target.name.hash):
            attempts = Attempts(self._agreement, target, is_judged=True)
            while await attempts.need_another():
                try:
                    if attempts.has_rounds:
                        await look()
                    ballot = await attempts.ballot()
                    await attempt(ballot, *await look(ballot))
                    break
                except Exception as error:
                    attempts.failure = error
        return found[-1]


def _listing_id(target: Target) -> bytes:
    """Return the id of the container or shard that has a name's rows."""
    return target.container.id if target.route is None else target.route.locations[0].id


def _is_current(sight: Sight, held: ObjectRecord) -> bool:
    head = sight.standing.head
    return head is not None and head.write_id == held.write_id


def _uncover(
    target: Target, sight: Sight, held: ObjectRecord, timestamp: Timestamp
) -> tuple[ObjectRecord | None, list[PutRow]]:
    """Return the current version after a deletion, and the listing rows that change with it."""
    is_head = _is_current(sight, held)
    left = sight.following if is_head else sight.standing.head
    return left, _rows_of_deletion(target, held, left, timestamp, was_head=is_head)


def _rows_of_deletion(
    target: Target,
    deleted: ObjectRecord,
    left: ObjectRecord | None,
    timestamp: Timestamp,
    *,
    was_head: bool,
) -> list[PutRow]:
    """Return the rows that change if a version is deleted, and `left` is current afterwards."""
    newest = ZERO if left is None else left.changed
    if was_head:
        newest = max(timestamp, newest)
    # The current row is written even if another version was current: if that is not listed yet, the
    # name's row would still show the deleted one.
    rows = [target.rows.removed(deleted.created, timestamp), target.rows.current(left, newest)]
    if was_head and left is not None and not has_version_row(left):
        rows.append(target.rows.removed(left.created, timestamp))
    return rows
