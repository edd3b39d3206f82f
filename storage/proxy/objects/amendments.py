"""Changes the metadata of objects."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial

from atoll.invariant import invariant
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    VersionMissingError,
)
from storage.model.lineage import lineage_after
from storage.model.lock import forbids
from storage.model.mutation import AmendObject, Authority, Mutation, Promise
from storage.model.object import (
    LINEAGE,
    NULL_VERSION,
    OF_PAYLOAD,
    SEAL,
    ObjectRecord,
    dated,
)
from storage.model.reserved import is_reserved, is_uploads
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import ZERO, Timestamp
from storage.proxy.agreement.ballots import Ballot
from storage.proxy.agreement.quorum import Verdict
from storage.proxy.engine import Attributes, PreparedAmendment
from storage.proxy.objects.put import of_new_write
from storage.proxy.registers.agreement import Attempts
from storage.proxy.registers.records import Records
from storage.proxy.registers.writes import Target

Rewrite = Callable[[ObjectRecord, Timestamp], ObjectRecord]
"""Returns the next state of a record, given the timestamp of the change."""
Reseal = Callable[[ObjectRecord], str | None]
"""Returns another seal for the same stored payload, or None to keep the record's."""


class Amendments:
    """Writes records that keep the content of the ones before them."""

    def __init__(self, records: Records) -> None:
        self._clock = records.context.clock
        self._key_locks = records.key_locks
        self._copies = records.copies
        self._registers = records.registers
        self._writes = records.writes
        self._agreement = records.agreement
        self._recorder = records.recorder
        self._voters = records.context.voters

    async def prepare(
        self, container: ContainerRecord, record: ObjectRecord
    ) -> PreparedAmendment | None:
        """Do a round's promise and read in one step; see `Engine.prepare_amendment`."""
        invariant(is_reserved(container.name), "it has no versions", container=container.name)
        where = self._writes.name(container, record.name)
        if len(where.voters) == 1 or container.is_moving:
            return None
        self._clock.observe(record.changed)
        ballot = self._clock.now()
        # A device that holds exactly this record accepts the amendment as a duplicate. Any other
        # refuses it, and with it the promise, because no record has the expected timestamp.
        group: list[Mutation] = [
            AmendObject(where.policy, where.hash, record, expected=ZERO),
            Promise(where.prefix, ballot),
        ]
        votes = await self._voters.write(dict.fromkeys(where.voters, group), where.voters)
        if votes.verdict is not Verdict.ENOUGH:
            return None
        return PreparedAmendment(record, ballot, where.voters)

    async def amend(
        self,
        container: ContainerRecord,
        name: str,
        change: Callable[[ObjectRecord], Attributes],
        version: bytes | None = None,
        *,
        bypass_governance: bool = False,
        prepared: PreparedAmendment | None = None,
    ) -> ObjectRecord:
        """Replace an object's metadata; see `storage.proxy.engine.Engine.amend_object`."""

        def rewrite(record: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
            attributes = change(record)
            amended = record._replace(
                changed=timestamp,
                content_type=attributes.content_type,
                metadata=dict(attributes.metadata),
                system=_amended(record.system, attributes.system),
            )
            return dated(amended, record.written, self._clock.told(timestamp))

        authority = Authority.BYPASS if bypass_governance else Authority.CLIENT
        return await self.rewrite(container, name, rewrite, version, authority, prepared)

    async def reseal(
        self, container: ContainerRecord, name: str, version: bytes, seal_for: Reseal
    ) -> None:
        """Replace a version's seal, and nothing that clients see.

        It is a compare-and-swap on the latest record, so it never undoes a concurrent write.
        """

        def rewrite(record: ObjectRecord, timestamp: Timestamp) -> ObjectRecord:
            if (seal := seal_for(record)) is None:
                raise ObjectMissingError(name)
            resealed = record._replace(changed=timestamp, system={**record.system, SEAL: seal})
            return dated(resealed, record.written, record.modified)

        with suppress(ObjectMissingError):
            await self.rewrite(container, name, rewrite, version, includes_expired=True)

    async def rewrite(
        self,
        container: ContainerRecord,
        name: str,
        change: Rewrite,
        version: bytes | None,
        authority: Authority = Authority.CLIENT,
        prepared: PreparedAmendment | None = None,
        *,
        includes_expired: bool = False,
    ) -> ObjectRecord:
        """Replace the record of a version. `change` is called again if another change came first.

        Args:
            includes_expired: also find a version that is past its expiry, but still stored.

        Raises:
            ObjectMissingError: there is no such version.
        """
        target = self._writes.target(container, name)
        if prepared is not None and (container.is_moving or prepared.voters != target.name.voters):
            prepared = None
        async with self._key_locks.of(target.name.hash):
            attempts = Attempts(self._agreement, target, is_judged=True)
            while await attempts.need_another():
                try:
                    if prepared is None:
                        ballot = await attempts.ballot()
                        held, is_current = await self._find_to_amend(
                            target, version, ballot, includes_expired
                        )
                    else:
                        ballot = Ballot(prepared.ballot, prepared.voters)
                        held, is_current, prepared = prepared.record, True, None
                    return await self._amend(target, change, held, is_current, authority, ballot)
                except Exception as error:
                    attempts.failure = error
            return attempts.counted

    async def _amend(
        self,
        target: Target,
        change: Rewrite,
        held: ObjectRecord,
        is_current: bool,
        authority: Authority,
        ballot: Ballot | None,
    ) -> ObjectRecord:
        self._clock.observe(held.changed)
        timestamp = self._clock.now() if ballot is None else ballot.timestamp
        record = change(held, timestamp)
        is_bypassed = authority == Authority.BYPASS
        is_locked = partial(forbids, held.system, record.system, bypass_governance=is_bypassed)
        self._recorder.require_unlocked(held, is_locked)
        system = {name: value for name, value in record.system.items() if name != LINEAGE}
        if ballot is not None:
            system[LINEAGE] = lineage_after(held, timestamp)
        record = record._replace(system=system)
        where = target.name
        # The record of an upload has no payload, and `prepare` counts no copies.
        if ballot is not None and not is_uploads(held.container):
            await self._copies.ensure_majority(where, held, ballot)
        ask = AmendObject(
            where.policy,
            where.hash,
            record,
            held.changed,
            is_current,
            authority,
            b"" if ballot is None else ballot.timestamp,
        )
        rows = [target.rows.current(record, record.changed)] if is_current else []
        # A version's row may show an outdated class, so it is written even if the class stays.
        is_listed = record.content_type != held.content_type or STORAGE_CLASS in record.system
        if is_listed and not (record.is_null and is_current):
            rows.append(target.rows.version(record))
        asks = dict.fromkeys(where.voters, ask)
        await self._writes.send(target, asks, rows, record)
        return record

    async def _find_to_amend(
        self,
        target: Target,
        version: bytes | None,
        ballot: Ballot | None,
        includes_expired: bool = False,
    ) -> tuple[ObjectRecord, bool]:
        """Return a version, and whether it is the current one.

        Raises:
            ObjectMissingError: there is no such version.
        """
        if ballot is not None:
            sight = await self._recorder.see(target, version or NULL_VERSION, ballot)
            current, other = sight.standing.head, sight.version
        else:
            current, other = await self._registers.current(target.name), None
            if version is not None and (current is None or current.version_id != version):
                other = await self._registers.version(target.name, version)
        is_current = version is None or (current is not None and current.version_id == version)
        held = current if is_current else other
        if includes_expired and held and held.is_data and held.container_id == target.container.id:
            return held, is_current
        if held is None or not self._recorder.lives(held, target.container):
            missing = ObjectMissingError if version is None else VersionMissingError
            raise missing(target.object_name)
        return held, is_current


def _amended(held: Mapping[str, str], asked: Mapping[str, str]) -> dict[str, str]:
    """Return the new system metadata, keeping the present entries that belong to the payload."""
    system = of_new_write(asked)
    for name in OF_PAYLOAD:
        system.pop(name, None)
        if name in held:
            system[name] = held[name]
    return system
