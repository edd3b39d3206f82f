"""Inserts imported versions into the history of a name, behind everything that was written here.

Such a record has a fresh `changed` like any write, but its `created` is given. Devices order
versions by `created` alone, so they need no rule of their own for it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple

from storage.model.container import ContainerRecord
from storage.model.errors import PreconditionFailedError
from storage.model.imports import position_after
from storage.model.lineage import lineage_after
from storage.model.mutation import PutObject, PutRow
from storage.model.object import (
    LINEAGE,
    NULL_VERSION,
    PAYLOAD,
    TIMES,
    Location,
    ObjectRecord,
    State,
    tombstone,
)
from storage.model.timestamp import ZERO, Timestamp
from storage.model.versions import Sight
from storage.proxy.agreement.ballots import Ballot
from storage.proxy.registers.agreement import Attempts
from storage.proxy.registers.recorder import null_id, placed, rows_of_current
from storage.proxy.registers.records import Records
from storage.proxy.registers.writes import HasVersionsError, LostRaceError, Target


class Graft(NamedTuple):
    """The place of an imported version.

    Attributes:
        version: its write id, or `NULL_VERSION`.
        created: see `storage.model.imports.position_after`.
        modified: the time that clients see.
        replaces: `changed` of the record that this version has now; zero if it has none.
        guard: raises to prevent the write. It is called after the write's timestamp is drawn, so
            whatever it misses gets a later one.
        amended: when its metadata last changed, if that is not `modified`.
    """

    version: bytes
    created: Timestamp
    modified: Timestamp
    replaces: Timestamp
    guard: Callable[[], Awaitable[None]] | None = None
    amended: Timestamp | None = None

    def apply(self, record: ObjectRecord) -> ObjectRecord:
        """Return a new record as this version. Its payload keeps an id that no other write has."""
        system = {**record.system, TIMES: (self.modified + (self.amended or self.modified)).hex()}
        record = record._replace(created=self.created, system=system, is_null=True)
        if self.version == NULL_VERSION:
            return record
        system[PAYLOAD] = record.payload_id.hex()
        return record._replace(write_id=self.version, is_null=False)


class Grafts:
    """Stores imported versions."""

    def __init__(self, records: Records) -> None:
        self._clock = records.context.clock
        self._key_locks = records.key_locks
        self._writes = records.writes
        self._agreement = records.agreement
        self._recorder = records.recorder

    async def store_empty(
        self,
        container: ContainerRecord,
        name: str,
        graft: Graft,
        state: State,
        system: Mapping[str, str],
    ) -> ObjectRecord:
        """Store a delete marker, or the tombstone of a version that was never copied here."""
        empty = tombstone(
            container.account, container.name, name, container.id, self._clock.now()
        )._replace(state=state, system=dict(system))
        return await self.store(self._writes.target(container, name), graft.apply(empty), graft)

    async def store(
        self,
        target: Target,
        record: ObjectRecord,
        graft: Graft,
        locations: Mapping[int, Location] | None = None,
        payload: bytes = b"",
    ) -> ObjectRecord:
        """Store a record that `Graft.apply` returned. On cancel: the outcome is unknown.

        Raises:
            PreconditionFailedError: the version has another record than the one to replace.
        """
        async with self._key_locks.of(target.name.hash):
            attempts = Attempts(self._agreement, target, is_judged=True)
            has_versions = not record.is_null or target.container.versioned_since != ZERO
            while await attempts.need_another():
                try:
                    ballot = await attempts.ballot()
                    return await self._attempt(
                        target, record, graft, ballot, locations, payload, has_versions
                    )
                except HasVersionsError:  # tombstones from an earlier container of this name
                    has_versions, attempts.failure = True, LostRaceError()
                except Exception as error:
                    attempts.failure = error
            return attempts.counted

    async def _attempt(
        self,
        target: Target,
        record: ObjectRecord,
        graft: Graft,
        ballot: Ballot | None,
        locations: Mapping[int, Location] | None,
        payload: bytes,
        has_versions: bool,
    ) -> ObjectRecord:
        sight = await self._recorder.see(target, graft.version, ballot)
        held, head = sight.version, sight.standing.head
        if (ZERO if held is None else held.changed) != graft.replaces:
            raise PreconditionFailedError(f"{record.name}: it was changed meanwhile")
        self._clock.observe(graft.replaces)
        timestamp = self._clock.now() if ballot is None else ballot.timestamp
        if graft.guard is not None:
            await graft.guard()
        record = record._replace(changed=timestamp)
        if held is not None and held.is_visible and held.created >= record.created:
            record = record._replace(created=position_after(held.created, 0, graft.version))
        if ballot is not None:
            lineage = lineage_after(held, timestamp)
            record = record._replace(system={**record.system, LINEAGE: lineage})
        expected = head if record.is_visible else held
        ask = PutObject(
            target.name.policy,
            target.name.hash,
            record,
            payload,
            expected.changed if expected is not None and expected.is_visible else ZERO,
            null_id(sight) if has_versions else None,
            ballot=b"" if ballot is None else ballot.timestamp,
        )
        rows = _rows(target, record, sight, has_versions)
        asks = placed(ask, target.name.voters, locations or {})
        await self._writes.send(target, asks, rows, record, is_fresh=True)
        return record


def _rows(target: Target, record: ObjectRecord, sight: Sight, has_versions: bool) -> list[PutRow]:
    head, held = sight.standing.head, sight.version
    if not record.is_visible:
        rows = [target.rows.removed(record.created, record.changed)]
    elif head is None or head.created < record.created:
        return rows_of_current(target, record, sight if has_versions else None)
    else:
        rows = [target.rows.version(record)]
    if held is not None and held.is_visible and held.created != record.created:
        rows.append(target.rows.removed(held.created, record.changed))
    return rows
