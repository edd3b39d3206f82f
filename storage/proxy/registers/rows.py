"""Determines which listing rows a write to a name changes, and which devices hold them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from storage.model.errors import ContainerMissingError, UnavailableError
from storage.model.mutation import Mutation, PutRow, Status, WithdrawRow
from storage.model.object import ObjectRecord
from storage.model.row import Row
from storage.model.shards import is_plain
from storage.model.timestamp import ZERO, Timestamp
from storage.model.version_rows import (
    object_row,
    removed_version_row,
    version_row,
    version_row_name,
    versions_id,
)
from storage.model.versions import Standing
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.quorum import Verdict
from storage.proxy.registers.routing import FutureRowsError, Route, Router

VERSIONS_MAX = 32
"""How many versions of a name are listed again at once."""


class NameRows:
    """The rows of one name: its own, and those of its versions.

    A failed write may have left a record of an earlier container with the same name. The rows show
    such a record as deleted.

    Args:
        account_hash: name hash of the account.
        container_hash: name hash of the container.
        policy: storage policy.
        judged: see `PutRow`.
    """

    __slots__ = (
        "_account_hash",
        "_container_hash",
        "_container_id",
        "_judged",
        "_name",
        "_policy",
    )

    def __init__(
        self,
        account_hash: bytes,
        container_hash: bytes,
        container_id: bytes,
        name: str,
        policy: int,
        judged: bytes = b"",
    ) -> None:
        self._account_hash = account_hash
        self._container_hash = container_hash
        self._container_id = container_id
        self._name = name
        self._policy = policy
        self._judged = judged

    def current(self, record: ObjectRecord | None, timestamp: Timestamp) -> PutRow:
        """Return the row of the name that shows its current version.

        Args:
            record: the current version; None if none is visible.
            timestamp: the timestamp of the latest write to the name.
        """
        if record is not None and record.container_id != self._container_id:
            record = None
        row = object_row(record, timestamp, self._policy)
        return self._put(self._container_id, self._name, row)

    def version(self, record: ObjectRecord, hidden: Timestamp | None = None) -> PutRow:
        """Return the row of a version; see `storage.model.version_rows.version_row`."""
        if record.container_id != self._container_id:
            return self.removed(record.created, hidden or record.changed)
        return self._of_version(record.created, version_row(record, self._policy, hidden))

    def removed(self, created: bytes, timestamp: Timestamp) -> PutRow:
        """Return the row of a version that was removed at a given time."""
        return self._of_version(created, removed_version_row(timestamp, self._policy))

    def of_records(
        self,
        records: Iterable[ObjectRecord],
        created: Iterable[Timestamp],
        timestamp: Timestamp,
    ) -> list[PutRow]:
        """Return the rows of the name and of its newest versions, as its records say.

        Args:
            records: all records of the name.
            created: the creation times of further versions to include, even if they do not exist.
            timestamp: newer than all present rows.
        """
        seen = {one.created: one for one in records if one.is_visible}
        head = seen[max(seen)] if seen else None
        seen = {at: one for at, one in seen.items() if one.container_id == self._container_id}
        rows = [self.current(head, timestamp)]
        newest = sorted(seen)[-VERSIONS_MAX:] if any(map(has_version_row, seen.values())) else ()
        for stamp in sorted({*created, *newest}):
            one = seen.get(stamp)
            if one is None or (one is head and not has_version_row(one)):
                rows.append(self.removed(stamp, timestamp))
            else:
                rows.append(self.version(one, timestamp))
        return rows

    def withdrawn(self, record: ObjectRecord, versions: Iterable[Timestamp]) -> list[WithdrawRow]:
        """Return the mutations that take back all rows written with a record, by their timestamp.

        Args:
            versions: creation times of the name's versions, whose rows the record may have changed.
        """
        owner, owner_id = (
            (self._account_hash, self._container_hash),
            versions_id(self._container_id),
        )
        names = [version_row_name(self._name, one) for one in {record.created, *versions}]
        return [
            WithdrawRow(*owner, self._container_id, self._name, record.changed),
            *(WithdrawRow(*owner, owner_id, name, record.changed) for name in sorted(names)),
        ]

    def _of_version(self, created: bytes, row: Row) -> PutRow:
        owner_id = versions_id(self._container_id)
        name = version_row_name(self._name, created)
        return self._put(owner_id, name, row)

    def _put(self, owner_id: bytes, name: str, row: Row) -> PutRow:
        return PutRow(self._account_hash, self._container_hash, owner_id, name, row, self._judged)


def has_version_row(current: ObjectRecord) -> bool:
    """Tell whether a name's current version also has a version row."""
    return not (current.is_null and current.is_data)


class Listing(NamedTuple):
    """The listing rows to write for one name.

    Attributes:
        container_hash: name hash of the container.
        rows: their new content.
        numbers: the numbers of the container's devices.
        route: the way to the devices that hold them; None if the container is deleted.
    """

    container_hash: bytes
    rows: list[Mutation]
    numbers: tuple[int, ...]
    route: Route | None

    @property
    def is_sharded(self) -> bool:
        """Whether the container has a shard map."""
        return self.route is not None and not is_plain(self.route.root)


class Rows:
    """The rows of all names."""

    def __init__(self, context: EngineContext, router: Router) -> None:
        self._router = router
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters

    async def listing(
        self,
        policy: int,
        finished: Iterable[ObjectRecord],
        versions: Mapping[bytes, Mapping[int, ObjectRecord | None]],
        standing: Standing,
        since: Timestamp = ZERO,
    ) -> Listing:
        """Return the rows for records of one name that a reader brings to a majority.

        Args:
            policy: storage policy.
            finished: the records; at least one.
            versions: what replicas held of each version before.
            since: ballot of the round, if any. An earlier round may have listed the name without
                these records, so the new rows need this newer timestamp.

        Raises:
            UnavailableError: too few replicas of the container answer.
        """
        last = max(finished, key=lambda one: one.changed)
        route = await self._route(last)
        container_hash, rows, numbers = self._of(last, policy, route)
        head = standing.head
        group: list[Mutation] = []
        if len(versions) > 1 or not last.is_null:
            for record in finished:
                found = versions[record.version_id].values()
                group += _version_rows(rows, record, found, head, max(record.changed, since))
        group.append(rows.current(head, max(standing.floor, last.changed, since)))
        return Listing(container_hash, group, numbers, route)

    async def bring(self, listing: Listing) -> bool:
        """Write the rows of a name; return whether enough devices answered.

        If the container is deleted, no rows are needed. A refusal of rows from the future is an
        answer too: only the caller's attempt to store their record leads to its withdrawal.
        """
        route = listing.route
        try:
            if route is None or not listing.is_sharded:
                groups = dict.fromkeys(listing.numbers, listing.rows)
                votes = await self._voters.write(groups, listing.numbers)
                if votes.verdict is Verdict.ENOUGH:
                    return True
                if route is None or not votes.refused_by(Status.OUTDATED):
                    return votes.refusal is not None
                route = await self._router.refresh(route, votes)
            await self._router.write(route, listing.rows)
        except (ContainerMissingError, FutureRowsError):
            pass
        except UnavailableError:
            return False
        return True

    async def take_back(
        self,
        policy: int,
        record: ObjectRecord,
        versions: Iterable[Timestamp],
        since: Timestamp | None,
    ) -> dict[int, list[Mutation]]:
        """Return the mutations that take back a record's rows, for each device that may have them.

        Args:
            policy: storage policy.
            versions: creation times of the name's versions.
            since: if a new version is gone for good, the time of that. A round may have listed the
                version under the round's ballot.
        """
        route = await self._route(record)
        _, rows, numbers = self._of(record, policy, route)
        group: list[Mutation] = list(rows.withdrawn(record, versions))
        if since is not None:
            group.append(rows.removed(record.created, since))
        if route is None:
            return {number: list(group) for number in numbers}
        groups: dict[int, list[Mutation]] = {}
        for location in route.locations:
            for number in location.voters:
                groups.setdefault(number, []).extend(route.address_all(group, location))
        return groups

    async def _route(self, record: ObjectRecord) -> Route | None:
        names = record.account, record.container, record.container_id, record.name
        return await self._router.find_route(*names)

    def _of(
        self, record: ObjectRecord, policy: int, route: Route | None
    ) -> tuple[bytes, NameRows, tuple[int, ...]]:
        """Return a record's container, the rows of its name, and the container's devices."""
        account_hash = self._hasher(record.account)
        container_hash = self._hasher(record.account, record.container)
        judged = b"" if route is None else route.root.latest
        rows = NameRows(
            account_hash, container_hash, record.container_id, record.name, policy, judged
        )
        return container_hash, rows, self._placement.container(container_hash)


def _version_rows(
    rows: NameRows,
    record: ObjectRecord,
    found: Iterable[ObjectRecord | None],
    head: ObjectRecord | None,
    timestamp: Timestamp,
) -> list[PutRow]:
    """Return the rows of a version, and of the null versions that it replaced."""
    changed: list[PutRow] = [
        rows.removed(other.created, timestamp)
        for other in {one.created: one for one in found if one is not None}.values()
        if record.is_null and other.created < record.created
    ]
    if record.is_visible:
        if record != head or has_version_row(record):
            changed.append(rows.version(record, timestamp))
    elif not record.is_null:
        changed.append(rows.removed(record.created, timestamp))
    return changed
