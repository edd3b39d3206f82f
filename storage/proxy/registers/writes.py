"""Sends a write, record and rows together, to all voters at once, and interprets their answers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import trio

from atoll.branch import Branch
from storage.model.container import RECORD_VERSION, UNSURE, ContainerRecord
from storage.model.due import owed_row_key
from storage.model.errors import (
    ContainerMissingError,
    LockedError,
    OutcomeUnknownError,
    StoreError,
    StoreFullError,
    UnavailableError,
)
from storage.model.event import Event, event_of, has_listeners
from storage.model.mutation import (
    AmendObject,
    Authority,
    Mutation,
    OweEvent,
    OweRow,
    PutObject,
    PutRow,
    Status,
    WithdrawEvent,
    WithdrawObject,
    WithdrawRow,
)
from storage.model.object import Location, ObjectRecord, Where, is_moved
from storage.model.timestamp import ZERO
from storage.proxy.agreement.capacity import Capacity
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import Tally, Verdict, blocking, majority
from storage.proxy.agreement.write_leases import WriteLeases
from storage.proxy.registers.copies import may_withdraw, read_versions
from storage.proxy.registers.late_rows import LateRows
from storage.proxy.registers.owed_rows import OwedRows
from storage.proxy.registers.routing import Route, Router, is_rerouted
from storage.proxy.registers.rows import NameRows
from storage.writer.writer import frees_space

WITHDRAW_DEADLINE_S = 5.0
_COPIED = (Where.INLINE, Where.FILE)
_AHEAD = Branch("object: a write from the future was refused, and taken back where it was not")
_BANNED = Branch("object: its container was about to be deleted")
_GONE = Branch("object: its container was deleted under the write")
_REPAIR_REQUESTED = Branch("object: a straggler got the record without its payload")
_LOST_RACE = Branch("object: a newer write was there, and it was sent again")


class LostRaceError(Exception):
    """Another write came between reading and writing; read again."""


class UnsettledError(Exception):
    """Some replicas may have taken a write, but no majority confirmed it. A round has to find out.

    Attributes:
        timestamps: all timestamps that it was sent with. The value tells whether the timestamp is
            known to be greater than everything acknowledged before the write began.
        full: the voters that refused it for lack of space.
        event: the event that it causes, if anybody listens.
        confirmed: the devices that have confirmed it.
    """

    def __init__(self, record: ObjectRecord, rows: Sequence[PutRow]) -> None:
        self.record = record
        self.rows = rows
        self.full: list[int] = []
        self.event: Event | None = None
        self.confirmed: Sequence[int] = ()
        self.timestamps = {record.changed: False}
        super().__init__(f"{record.name}: too few devices confirmed the write")


class HasVersionsError(Exception):
    """The name has versions, but the write did not update their rows; nothing was stored."""


@dataclass(slots=True)
class Target:
    """Where the records and rows of a name belong.

    Attributes:
        container: as the front door found it.
        object_name: as clients have it.
        name: where its records are.
        container_hash: name hash of the container.
        container_voters: the devices that hold its rows; with a route, those of its active shard.
        route: None while the container is not known to have a shard map. It is replaced if a
            shard refuses it as outdated.
    """

    container: ContainerRecord
    object_name: str
    name: Name
    rows: NameRows
    container_hash: bytes
    container_voters: tuple[int, ...]
    route: Route | None = None

    def follow(self, route: Route) -> None:
        """Send further rows to the shards of a route."""
        self.route = route
        self.container_voters = route.locations[0].voters

    def addressed(self, rows: Sequence[PutRow]) -> Sequence[PutRow]:
        """Return rows in the form in which `container_voters` take them."""
        route = self.route
        return rows if route is None else [route.address(row, route.locations[0]) for row in rows]


class Writes:
    """Sends the writes of a store.

    Attributes:
        late_rows: rows that no client waits for.
        owed_rows: notes that devices may delete.
    """

    def __init__(
        self,
        context: EngineContext,
        containers: ContainerRegisters,
        router: Router,
        write_leases: WriteLeases,
    ) -> None:
        self.late_rows = LateRows(context.voters)
        self.owed_rows = OwedRows(context.voters)
        self._capacity = Capacity(context.voters)
        self._clock = context.clock
        self._hasher = context.hasher
        self._placement = context.placement
        self._voters = context.voters
        self._containers = containers
        self._router = router
        self._write_leases = write_leases

    def name(self, container: ContainerRecord, name: str) -> Name:
        """Return where the records of a name are."""
        return self.name_of((container.account, container.name, name), container.policy)

    def name_of(self, names: tuple[str, str, str], policy: int) -> Name:
        """Return where the records of a name are, by account, container and object."""
        name_hash = self._hasher(*names)
        return Name(policy, name_hash, self._placement.object(policy, name_hash))

    def target(self, container: ContainerRecord, name: str) -> Target:
        """Return where the records and rows of a name belong.

        Raises:
            UnavailableError: no majority confirmed the container's record.
        """
        if UNSURE in container.metadata:
            raise UnavailableError(f"{container.name}: too few devices know what it is now")
        account_hash = self._hasher(container.account)
        container_hash = self._hasher(container.account, container.name)
        rows = NameRows(
            account_hash, container_hash, container.id, name, container.policy, container.latest
        )
        voters = self._placement.container(container_hash)
        target = Target(container, name, self.name(container, name), rows, container_hash, voters)
        if container.version != RECORD_VERSION:
            target.follow(self._router.route(container, name))
        return target

    def lacks_voters(self, target: Target) -> bool:
        """Tell whether one of a name's voters will probably not answer."""
        replicas = self._voters.replicas
        return not all(replicas[number].is_reachable for number in target.name.voters)

    async def send(
        self,
        target: Target,
        asks: Mapping[int, Mutation],
        rows: Sequence[PutRow],
        record: ObjectRecord,
        *,
        is_fresh: bool = False,
    ) -> None:
        """Send a record and its rows; return once majorities hold both.

        Devices that store the record get the rows with it. Other devices get their rows only once
        the record counts, so that nothing is listed that never existed. If only a minority takes
        the record, it stays there, and the next reader finishes the write. Taking it back could
        undo what somebody has read.

        Args:
            asks: by device.
            is_fresh: whether its timestamp is known to be greater than everything acknowledged
                before.

        Raises:
            ContainerMissingError: no device holds the record, because its container was deleted.
            LostRaceError: no device holds the record, because there was something newer.
            HasVersionsError: no device holds the record, because the name has versions.
            LockedError: no device holds the record, because a lock protects what it would replace.
            UnsettledError: the write may count; only a round of agreement can tell.
        """
        await self._write_leases.confirm(target.container, target.container_hash)
        if self._capacity.full:
            await self._check_space(target, asks)
        groups: dict[int, list[Mutation]] = {number: [ask] for number, ask in asks.items()}
        event: Event | None = None
        if has_listeners(target.container):
            is_change = any(isinstance(ask, AmendObject) for ask in asks.values())
            event = event_of(target.container, record, is_change=is_change)
            if event is not None:
                for group in groups.values():
                    group.append(OweEvent(event))
        is_doubled = target.route is not None and len(target.route.locations) > 1
        unlisted = set(groups) if is_doubled else groups.keys() - set(target.container_voters)
        owed = self._owe_row(target, groups, unlisted, record) if unlisted else b""
        others = [one for one in target.container_voters if one not in target.name.voters]
        addressed = target.addressed(rows)
        for number in target.container_voters:
            if number in groups:
                groups[number].extend(addressed)
        tallies = [Tally(asks, majority(len(target.name.voters)))]
        if not others:
            tallies.append(Tally(target.container_voters))
        votes = await self._voters.write(groups, *tallies)
        is_stored = votes.verdict is Verdict.ENOUGH
        if others and is_stored:
            await self._follow(target, others, addressed, votes)
        if votes.verdict is not Verdict.ENOUGH:
            error = await self._explain(votes, target, record, rows, asks)
            if isinstance(error, UnsettledError):
                error.timestamps[record.changed] = is_fresh or _is_fresh(votes, target)
                error.event, error.confirmed = event, votes.accepted_by()
            if not (is_stored and isinstance(error, UnsettledError) and target.route is not None):
                raise error
            await self._list_in_shards(target.route, rows)
        elif is_doubled and target.route is not None:
            await self._list_in_shards(target.route, rows, first=1)
        if owed:
            self.owed_rows.are_listed(unlisted, owed)
        if votes.withheld or len(asks) < len(target.name.voters):
            self._request_repair(target, asks, rows, votes)

    def _request_repair(
        self, target: Target, asks: Mapping[int, Mutation], rows: Sequence[PutRow], votes: Votes
    ) -> None:
        """Send an acknowledged record to the stragglers that did not get its payload.

        They enter it in their ledgers, and fetch the payload (`storage.replicator.damage_repair`).
        Any earlier, the record could displace the payload of the last acknowledged write.
        """
        ask = next(iter(asks.values()))
        if not isinstance(ask, PutObject) or ask.record.location.where not in _COPIED:
            return
        record = ask.record._replace(location=Location(Where.DAMAGED, ask.record.location.checksum))
        hollow = PutObject(
            ask.policy, ask.name_hash, record, null_id=ask.null_id, authority=Authority.MAJORITY
        )
        uploads = self._voters.latencies.uploads
        for number in target.name.voters:
            if number in votes.withheld or (number not in asks and uploads.was_straggler(number)):
                _REPAIR_REQUESTED.reached()
                group: list[Mutation] = [hollow]
                if number in target.container_voters:
                    group.extend(target.addressed(rows))
                self._voters.offer(number, group)

    async def _check_space(self, target: Target, asks: Mapping[int, Mutation]) -> None:
        """Raise StoreFullError if too few voters have space, as far as that is worth a probe."""
        ask = next(iter(asks.values()), None)
        if (
            ask is None
            or frees_space([ask])
            or (isinstance(ask, PutObject) and is_moved(ask.record))
        ):
            return
        await self._capacity.recheck(asks.keys(), len(target.name.voters))

    def _owe_row(
        self,
        target: Target,
        groups: Mapping[int, list[Mutation]],
        unlisted: set[int],
        record: ObjectRecord,
    ) -> bytes:
        """Make the devices that take the record without all its rows note that; return the key."""
        key = owed_row_key(target.name.prefix, record.changed)
        container = target.container
        names = container.account, container.name, container.id, target.object_name
        for number in unlisted:
            groups[number].append(OweRow(key, *names, record.created))
        return key

    async def _follow(
        self, target: Target, others: Sequence[int], rows: Sequence[PutRow], votes: Votes
    ) -> None:
        """Send rows to the devices that do not store the record; add their votes."""
        listed = set(votes.accepted_by()).intersection(target.container_voters)
        missing = majority(len(target.container_voters)) - len(listed)
        if missing <= 0 and self.late_rows.take(others, rows):
            return
        groups: dict[int, Sequence[Mutation]] = dict.fromkeys(others, rows)
        more = await self._voters.write_more(votes, target.container_voters, groups, missing)
        votes.answers |= more.answers
        votes.unsent |= more.unsent
        votes.verdict = more.verdict

    async def _explain(
        self,
        votes: Votes,
        target: Target,
        record: ObjectRecord,
        rows: Sequence[PutRow],
        asked: Mapping[int, object],
    ) -> Exception:
        """Return the error for a write that did not get its majorities."""
        refusal = votes.refusal
        full = [one for one in votes.refused_by(Status.FULL) if one in asked]
        self._capacity.full.update(full)
        is_nowhere = votes.is_surely_nowhere(asked) or self._is_outdated(votes, target, record)
        is_gone = await self._is_container_gone(votes, target)
        has_new_route, sent_to = False, replace(target)
        if votes.refused_by(Status.OUTDATED) if target.route is None else is_rerouted(votes):
            try:
                has_new_route, is_gone = await self._reroute(target, votes), False
            except ContainerMissingError:
                is_gone = True
        if is_gone:
            _GONE.reached()
            if is_nowhere:
                return ContainerMissingError("deleted meanwhile")
            await self._withdraw(sent_to, record, rows, votes.accepted_by())
            return OutcomeUnknownError("deleted meanwhile, where most could tell")
        if len(votes.refused_by(Status.AHEAD)) >= blocking(len(target.name.voters)):
            _AHEAD.reached()
            await self._withdraw_if_safe(sent_to, record, rows, votes)
            return OutcomeUnknownError("this node's clock is ahead of the others'")
        await self._release(votes, target)
        if not is_nowhere:
            unsettled = UnsettledError(record, rows)
            unsettled.full = full
            return unsettled
        if has_new_route:
            return LostRaceError(target.object_name)
        if refusal is Status.OUTDATED:
            return UnavailableError("its container was changed meanwhile")
        if refusal is Status.REVOKED:
            return UnavailableError("its master key was replaced by a newer version")
        if refusal in _JUDGED:
            self._clock.observe(votes.newest_detail() or ZERO)
            _LOST_RACE.reached()
            return _NOWHERE.get(refusal, LostRaceError)(target.object_name)
        if refusal is Status.FULL:
            return StoreFullError("the devices are full")
        return UnavailableError("too few devices answered")

    async def _is_container_gone(self, votes: Votes, target: Target) -> bool:
        """Tell whether a write was refused because its container is deleted.

        Half of the voters are no proof. They may only lack a container that was created on the
        other half, which was a majority before a voter joined.
        """
        refused, count = len(votes.refused_by(Status.GONE)), len(target.container_voters)
        if not blocking(count) <= refused < majority(count):
            return refused >= majority(count)
        try:
            found = await self._containers.newest(target.container_hash)
        except StoreError:
            return False
        return found is None or not found.alive or found.id != target.container.id

    def _is_outdated(self, votes: Votes, target: Target, record: ObjectRecord) -> bool:
        """Tell whether a null version can never count, because too many voters hold a newer one.

        Devices that took it replace it by the newer one as soon as the two are compared. Nor did it
        count before the newer one arrived: a reader would have brought it to one of these voters.
        During a ring change, that is true only if they are a majority.
        """
        name, refused = target.name, votes.refused_by(Status.STALE)
        is_stable = self._placement.has_stable_voters(name.policy, name.hash, name.voters)
        needed = blocking(len(name.voters)) if is_stable else majority(len(name.voters))
        return record.is_null and len(refused) >= needed

    async def _reroute(self, target: Target, votes: Votes) -> bool:
        """Give a target the current route after a refusal; return whether a retry makes sense.

        Raises:
            ContainerMissingError: the container was deleted.
        """
        route = target.route or self._router.route(target.container, target.object_name)
        try:
            target.follow(await self._router.refresh(route, votes))
        except (UnavailableError, OutcomeUnknownError, StoreFullError):
            return False
        return True

    async def _release(self, votes: Votes, target: Target) -> None:
        """If rows were refused because of an abandoned deletion, lift that ban.

        The process that began the deletion may be dead, and nobody else would do it.
        """
        if target.route is None and votes.refused_by(Status.BANNED):
            _BANNED.reached()
            try:
                await self._containers.release(target.container_hash)
            except StoreError:
                pass  # if the problem persists, the next attempt reports it

    async def list(self, target: Target, rows: Sequence[PutRow]) -> None:
        """Write the rows of a record that a majority holds.

        Raises:
            OutcomeUnknownError: too few devices confirm the rows.
        """
        if target.route is not None:
            await self._list_in_shards(target.route, rows)
            return
        groups: dict[int, Sequence[Mutation]] = dict.fromkeys(target.container_voters, rows)
        votes = await self._voters.write(groups, target.container_voters)
        if votes.verdict is Verdict.ENOUGH:
            return
        if votes.refused_by(Status.OUTDATED):
            route = self._router.route(target.container, target.object_name)
            await self._list_in_shards(route, rows)
            return
        await self._release(votes, target)
        raise OutcomeUnknownError("too few devices confirmed the listing")

    async def _list_in_shards(self, route: Route, rows: Sequence[PutRow], first: int = 0) -> None:
        """Do what `Router.write` does for a record that counts, so a failure is no refusal."""
        try:
            await self._router.write(route, rows, first)
        except StoreError as error:
            raise OutcomeUnknownError("too few devices confirmed the listing") from error

    async def _withdraw_if_safe(
        self, target: Target, record: ObjectRecord, rows: Sequence[PutRow], votes: Votes
    ) -> None:
        """Take back a record unless too few copies of the one that it replaced are left."""
        name, numbers = target.name, votes.accepted_by()
        replaced = [votes.answers[number][0].detail for number in numbers if number in name.voters]
        found = await read_versions(self._voters, name, record, name.voters)
        # Half of the voters may be a majority for a node with other rings, which relies on it.
        is_stable = self._placement.has_stable_voters(name.policy, name.hash, name.voters)
        newest = max(replaced, default=ZERO) if is_stable else None
        if may_withdraw(record, found, len(name.voters), newest):
            await self._withdraw(target, record, rows, numbers)

    async def _withdraw(
        self,
        target: Target,
        record: ObjectRecord,
        rows: Sequence[PutRow],
        numbers: Sequence[int],
    ) -> None:
        """Take back what a minority accepted. On cancel: the outcome stays unknown."""
        name = target.name
        ask = WithdrawObject(name.policy, name.hash, record.write_id, record.changed)
        rows_back = [WithdrawRow(*row[:4], row.row.timestamp) for row in target.addressed(rows)]
        groups: dict[int, list[Mutation]] = {}
        for number in numbers:
            groups[number] = [ask] if number in name.voters else []
            if groups[number] and has_listeners(target.container):
                groups[number].append(WithdrawEvent(record.changed))
            groups[number] += rows_back if number in target.container_voters else []
        with trio.move_on_after(WITHDRAW_DEADLINE_S):
            await self._voters.write(groups, list(groups))


def _is_fresh(votes: Votes, target: Target) -> bool:
    """Tell whether a write's timestamp is above everything that was acknowledged before it began.

    The writer may not have read anything, and its clock may be behind. But at least half of the
    voters hold whatever was acknowledged, even after a step of a ring change. So nothing newer was
    acknowledged if a majority took the write, or refused it only because of a promise.
    """
    took = votes.taken_by(votes.answers)
    older = {*took, *votes.refused_by(Status.PROMISED)}
    return len(older.intersection(target.name.voters)) >= majority(len(target.name.voters))


_JUDGED = (
    Status.STALE,
    Status.REPLACED,
    Status.CONFLICT,
    Status.MISSING,
    Status.LOCKED,
    Status.VERSIONED,
    Status.PROMISED,
    Status.BANNED,
)
_NOWHERE: dict[Status, type[Exception]] = {
    Status.LOCKED: LockedError,
    Status.VERSIONED: HasVersionsError,
}
