"""Writes the listing rows of names again, as their records say.

What a listing shows of a name follows from the name's records alone. A row is written with its
record, but they are on different devices. So one may be lost or taken back without the other. A row
that no majority holds therefore proves nothing, and is not copied. Instead, a round of agreement
reads the records, and new rows are written from them, newer than any before.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable

import trio

from atoll.branch import Branch
from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.model.mutation import LogVersions
from storage.model.object import ObjectRecord
from storage.model.row import VERSION, Row
from storage.model.sites import Subject, is_followed
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import version_row_name, versions_id
from storage.proxy.agreement.ballots import OutvotedError
from storage.proxy.agreement.quorum import Verdict, majority
from storage.proxy.registers.records import Records
from storage.proxy.registers.writes import Target
from storage.replica import reads

_RELISTED = Branch("rows: a name was listed anew, as its records have it")


class ListingRepair:
    """Writes the rows of names again.

    Args:
        restore: looks for a name's hash in the trash. It is called before a row without a record
            is removed, because that row is the only sign that the record is needed.
        may_log: whether all devices accept `LogVersions`.
    """

    def __init__(
        self,
        records: Records,
        restore: Callable[[bytes], Awaitable[bool]] | None = None,
        may_log: Callable[[], bool] = bool,
    ) -> None:
        self._may_log = may_log
        self._voters = records.context.voters
        self._router = records.router
        self._restore = restore
        self._clock = records.context.clock
        self._registers = records.registers
        self._writes = records.writes
        self._ballots = records.ballots
        self._attempts_max = records.context.settings.attempts_max

    async def is_listed(self, container: ContainerRecord, record: ObjectRecord) -> bool:
        """Return whether a majority has a row of a version that is at least as new as its record.

        While a shard is being replaced, the answer is no, because its successor may lack the row.
        """
        location, *successors = self._router.route(container, record.name).locations

        def matches(row: Row | None) -> bool:
            if row is None or row.timestamp < record.changed or row.deleted == record.is_visible:
                return False
            return not (record.is_null and row.extra and VERSION in row.extra)

        async def has_row(owner_id: bytes, name: str) -> bool:
            rows = await self._voters.read(
                location.voters, lambda replica: replica.read(reads.ROW, owner_id, name)
            )
            return sum(map(matches, rows.values())) >= majority(len(location.voters))

        if successors:
            return False
        if record.is_null and await has_row(location.id, record.name):
            return True
        row_name = version_row_name(record.name, record.created)
        return await has_row(versions_id(location.id), row_name)

    async def relist(
        self,
        container: ContainerRecord,
        name: str,
        versions: Iterable[Timestamp],
        newest: Timestamp,
    ) -> None:
        """Write the row of a name, and those of some of its versions. On cancel: it may be done.

        Args:
            container: its present record.
            versions: creation times of the versions whose rows are in doubt, even if they do not
                exist.
            newest: the newest timestamp of these rows.

        Raises:
            UnavailableError: no majority can tell the present state, or too many writers compete.
            OutcomeUnknownError: too few devices confirm the rows.
        """
        _RELISTED.reached()
        self._clock.observe(newest)
        target = self._writes.target(container, name)
        versions = set(versions)
        expected = versions if container.versioned_since != ZERO else set()
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            ballot = await self._ballots.prepare(target.name.prefix, target.name.voters)
            try:
                records = await self._registers.records(target.name, ballot)
                is_missing = not records or expected.difference(one.created for one in records)
                if is_missing and self._restore is not None:
                    await self._restore(target.name.hash)
                    records = await self._registers.records(target.name, ballot)
            except OutvotedError:
                await self._ballots.pause(attempt, began)
                continue
            await self._log(target, records, versions)
            rows = target.rows.of_records(records, versions, ballot.timestamp)
            return await self._writes.list(target, rows)
        raise UnavailableError("too many writers at once")

    async def _log(
        self, target: Target, records: Iterable[ObjectRecord], versions: set[Timestamp]
    ) -> None:
        """Report versions to a standby site, whose full comparison finds only what is listed.

        This precedes the rows, because nobody repeats a repair whose rows were written.
        """
        container = target.container
        visible = {one.created: one for one in records if one.is_visible}
        subject = Subject(container.account, container.name, target.object_name)
        if not (visible and is_followed((), subject) and self._may_log()):
            return
        logged = [visible[at] for at in sorted(visible.keys() & {*versions, max(visible)})]
        request = LogVersions(*subject[:3], [(one.version_id, one.changed) for one in logged])
        voters = target.name.voters
        votes = await self._voters.write(dict.fromkeys(voters, (request,)), voters)
        if votes.verdict is not Verdict.ENOUGH:
            raise UnavailableError("too few devices confirmed the entry in their change logs")
