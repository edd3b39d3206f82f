"""Sends listing rows to the shards of their container, and keeps the shards' records current.

Rows are built for the root, and readdressed just before they are sent. A shard refuses rows whose
writer has an older map than its own. The writer then reads the root again and retries, so no write
depends on a keeper. See docs/design/sharding.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from atoll.branch import Branch
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, UnavailableError
from storage.model.mutation import Mutation, PutContainer, PutRow, Status, WithdrawRow
from storage.model.path import collection_id
from storage.model.shards import ROOT, is_plain, root_name, shard_map, shard_name, shard_record
from storage.model.version_rows import versions_id
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.leases import Leases
from storage.proxy.agreement.quorum import Verdict, blocking, majority

REROUTED: Final = (Status.OUTDATED, Status.GONE, Status.BANNED)
"""The refusals of a shard that only its root's record can explain."""
_REFRESHED = Branch("shards: a writer had an outdated map, or a shard an outdated record")


class FutureRowsError(UnavailableError):
    """A shard refuses rows because their timestamp is in the future."""


class Location(NamedTuple):
    """Where the rows of one shard are, or those of a container without shards.

    Attributes:
        name: the container that holds them.
        id: its id.
        voters: its devices.
    """

    name: str
    name_hash: bytes
    id: bytes
    voters: tuple[int, ...]


class Route(NamedTuple):
    """Where the rows of one name must be written.

    Attributes:
        root: the record whose map says so.
        name: the object's name.
        locations: the active shard, and the target that is about to replace it, if any.
        is_repair: the rows are those of existing records, so they are valid whether or not
            versioning is switched meanwhile.
    """

    root: ContainerRecord
    name: str
    locations: tuple[Location, ...]
    is_repair: bool = False

    def address(self, row: PutRow, location: Location) -> PutRow:
        """Return a row of the root as a row of a shard."""
        owner_id = self._owner_id(row.owner_id, location)
        return PutRow(
            row.account_hash, location.name_hash, owner_id, row.name, row.row, self.root.latest
        )

    def address_all(self, group: Sequence[Mutation], location: Location) -> list[Mutation]:
        """Return a group with its rows, and its withdrawals of rows, addressed to a shard."""
        addressed: list[Mutation] = []
        for ask in group:
            if isinstance(ask, PutRow):
                ask = self.address(ask, location)
            elif isinstance(ask, WithdrawRow):
                owner_id = self._owner_id(ask.owner_id, location)
                ask = ask._replace(owner_hash=location.name_hash, owner_id=owner_id)
            addressed.append(ask)
        return addressed

    def _owner_id(self, owner_id: bytes, location: Location) -> bytes:
        return location.id if owner_id == self.root.id else versions_id(location.id)


class Router:
    """Finds the shards of containers.

    Attributes:
        leases: the records of living containers, by name hash.
    """

    def __init__(self, context: EngineContext, containers: ContainerRegisters) -> None:
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters
        self._attempts_max = context.settings.attempts_max
        self._containers = containers
        self.leases = Leases(containers.living)

    def location(self, root: ContainerRecord, number: int) -> Location:
        """Return where a shard is."""
        name = shard_name(root, number)
        name_hash = self._hasher(root.account, name)
        owner_id = root.id if number == ROOT else collection_id(name_hash, 1)
        return Location(name, name_hash, owner_id, self._placement.container(name_hash))

    def active(self, root: ContainerRecord) -> list[Location]:
        """Return where the shards that readers use are."""
        return [self.location(root, shard.number) for shard in shard_map(root).active]

    def route(self, root: ContainerRecord, name: str, *, is_repair: bool = False) -> Route:
        """Return where the rows of a name must be written."""
        numbers = shard_map(root).numbers_for(name.encode())
        return Route(
            root, name, tuple(self.location(root, number) for number in numbers), is_repair
        )

    async def find_route(
        self, account: str, container: str, container_id: bytes, name: str
    ) -> Route | None:
        """Return the route for a repair of a name's rows; None if its container was deleted.

        Raises:
            UnavailableError: too few replicas of the container answer.
        """
        name_hash = self._hasher(account, container)
        root = await self.leases.record(name_hash)
        if root is not None and root.id != container_id:
            root = await self._containers.living(name_hash)
        if root is None or root.id != container_id:
            return None
        return self.route(root, name, is_repair=True)

    async def refresh(self, route: Route, votes: Votes) -> Route:
        """Return the current route after a refusal, and update the records of its shards.

        Raises:
            ContainerMissingError: the container was deleted.
            UnavailableError: too few replicas answer, or versioning was switched meanwhile.
        """
        _REFRESHED.reached()
        name_hash = self._hasher(route.root.account, route.root.name)
        self.leases.drop(name_hash)
        if votes.refused_by(Status.BANNED):
            await self._containers.release(name_hash)
        root = await self._containers.living(name_hash)
        if root is None or root.id != route.root.id:
            raise ContainerMissingError("deleted meanwhile")
        if root.versioned_since > route.root.latest and not route.is_repair:
            raise UnavailableError("versions of its container were switched meanwhile")
        route = self.route(root, route.name, is_repair=route.is_repair)
        if not is_plain(root):
            for location in route.locations:
                await self.publish(root, location.name)
        return route

    async def write(self, route: Route, group: Sequence[Mutation], first: int = 0) -> None:
        """Write a name's rows to a majority of each of its shards. On cancel: some may have them.

        Args:
            first: how many of the route's locations have the rows already.

        Raises:
            ContainerMissingError: the container was deleted.
            FutureRowsError: no majority can accept the rows until their time has come.
            UnavailableError: too few devices confirm the rows.
        """
        for _ in range(self._attempts_max):
            for location in route.locations[first:]:
                groups = dict.fromkeys(location.voters, route.address_all(group, location))
                votes = await self._voters.write(groups, location.voters)
                if votes.verdict is not Verdict.ENOUGH:
                    break
            else:
                return
            if len(votes.refused_by(Status.AHEAD)) >= blocking(len(location.voters)):
                raise FutureRowsError("the timestamp of its listing row is in the future")
            if not is_rerouted(votes):
                break
            route, first = await self.refresh(route, votes), 0
        raise UnavailableError("too few devices confirmed the listing")

    async def publish(self, root: ContainerRecord, container: str) -> bool:
        """Send a root's record, or the one derived from it, to the devices of a root or shard.

        Args:
            root: a record that a majority has agreed on.
            container: the name of the root, or of one of its present or former shards.

        Returns:
            Whether a majority now has this record or a newer one.
        """
        record = root if container == root.name else shard_record(self._hasher, root, container)
        name_hash = self._hasher(root.account, container)
        numbers = self._placement.container(name_hash)
        ask = PutContainer(self._hasher(root.account), name_hash, record, is_decided=True)
        votes = await self._voters.write({number: [ask] for number in numbers}, numbers)
        current = votes.accepted_by() + votes.refused_by(Status.STALE)
        return len(current) >= majority(len(numbers))

    async def release(self, record: ContainerRecord) -> None:
        """Lift the ban on new rows that an abandoned deletion left on a container or shard.

        Raises:
            ContainerMissingError: the container is deleted.
            UnavailableError: too few replicas answer, or too many writers compete.
        """
        name_hash = self._hasher(record.account, root_name(record.name))
        await self._containers.release(name_hash)
        if root_name(record.name) != record.name:
            root = await self._containers.newest(name_hash)
            if root is not None:
                await self.publish(root, record.name)


def is_rerouted(votes: Votes) -> bool:
    """Return whether a device refused rows for a reason that `Router.refresh` can remove."""
    return any(votes.refused_by(status) for status in REROUTED)
