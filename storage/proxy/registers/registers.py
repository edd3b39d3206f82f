"""Reads the records of a name. A record is returned only once a majority holds it.

A record that only some replicas hold belongs to a write whose outcome may be unknown, and a later
reader could miss it. So the first reader that sees it brings it to a majority, with its rows. If
that is impossible and every voter has answered, the majority's older record is still valid: nobody
can have been told of the newer one.

If all replicas are alike, one read is enough. If they differ, all records of the name are compared,
version by version, from the newest to the requested one.

Once a round of agreement has overtaken a record, replicas refuse it, even from readers. Then the
reader leads a round of its own (`storage.proxy.agreement.ballots`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial

import trio

from atoll.branch import Branch
from storage.model.errors import MovedError, UnavailableError
from storage.model.lineage import Fate, fate_of
from storage.model.mutation import Authority, Status
from storage.model.object import (
    FORWARDED,
    NULL_VERSION,
    ObjectRecord,
    Where,
    outranks,
)
from storage.model.timestamp import ZERO, Timestamp
from storage.model.versions import IN_TRASH, Sight, Standing
from storage.placement.voters import of_hash
from storage.proxy.agreement.ballots import Ballot, Ballots, OutvotedError
from storage.proxy.agreement.batching import Batching
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import blocking, majority
from storage.proxy.registers.copies import count_copies, may_have_counted, may_withdraw
from storage.proxy.registers.forwarding import obey
from storage.proxy.registers.lock_conflicts import is_locked_out, overrides_locks
from storage.proxy.registers.read_repair import (
    Found,
    Looked,
    ReadRepair,
    is_only_written,
    richest,
    write_of,
)
from storage.proxy.registers.rows import Rows
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError

REPAIR_PATIENCE_S = 0.25
REPAIR_VERSIONS_MAX = 32
BATCH_PAYLOAD_BYTES = 2 * 1024 * 1024
_LAGGING = Branch("object: brought to replicas that missed it")
_HOLLOW = Branch("object: a small payload was brought to a replica that had lost it")
_INCOMPLETE = Branch("object: an unfinished write could not be finished while a replica was away")
_OLDER = Branch("object: told as its majority has it, an unfinished write waits")
_COMPARED = Branch("object: replicas stood differently, all their versions were compared")
_LED = Branch("object: a reader led a round to finish what another one kept from a majority")
_Restore = Callable[[bytes, Collection[int], bytes | None], Awaitable[bool]]


class Registers:
    """The records of all names.

    Attributes:
        restore: is called before a name or version counts as absent, if a voter has the name in
            its trash. It gets the name's hash, its voters, and the version or None.
        has_trash: returns whether the feature `trash` is active.
    """

    def __init__(
        self, context: EngineContext, rows: Rows, ballots: Ballots, read_repair: ReadRepair
    ) -> None:
        self.restore: _Restore | None = None
        self.has_trash: Callable[[], bool] = bool
        self._rows = rows
        self._read_repair = read_repair
        self._voters = context.voters
        self._placement = context.placement
        self._ballots = ballots
        self._attempts_max = context.settings.attempts_max
        self._standings = Batching(partial(self._read_batch, 0))
        self._with_payloads = Batching(partial(self._read_batch, BATCH_PAYLOAD_BYTES))

    async def current(self, name: Name) -> ObjectRecord | None:
        """Return the newest visible version that a majority holds.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
            MovedError: the name moved to another storage policy. The methods below raise this too.
        """
        if len(name.voters) == 1:
            standing = await self._voters.look_up(name.voters[0], reads.STANDING, name.prefix)
            if standing.marks != IN_TRASH:
                _see_here(standing.head)
                return standing.head
        return (await self.standing(name)).head

    async def current_with_payload(self, name: Name) -> tuple[ObjectRecord | None, bytes | None]:
        """Return the record as `current` does, and its payload if that costs nothing extra."""
        prefix = name.prefix
        if len(name.voters) == 1:
            standing, payload = await self._voters.look_up(
                name.voters[0], reads.STANDING_WITH_PAYLOAD, prefix
            )
            if standing.marks != IN_TRASH:
                _see_here(standing.head)
                return standing.head, payload
        elif (answer := await self._with_payloads.read(name.voters, prefix)) is not None:
            _see_here(answer[0].head)
            return answer[0].head, answer[1]
        asked: list[int] = []  # only the first one asked, the nearest, sends a payload
        payloads: dict[bytes, bytes] = {}

        async def ask(replica: Replica) -> Standing:
            if asked:
                return await replica.read(reads.STANDING, prefix)
            asked.append(replica.number)
            standing, payload = await replica.read(reads.STANDING_WITH_PAYLOAD, prefix)
            if payload is not None and standing.head is not None:
                payloads[standing.head.payload_id] = payload
            return standing

        head = (await self._standing(name, ask)).head
        return head, None if head is None else payloads.get(head.payload_id)

    async def standing(self, name: Name) -> Standing:
        """Return the state of a name, as a majority holds it.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        prefix = name.prefix
        if len(name.voters) > 1 and (answer := await self._standings.read(name.voters, prefix)):
            _see_here(answer[0].head)
            return answer[0]
        return await self._standing(name, lambda replica: replica.read(reads.STANDING, prefix))

    async def peek(self, name: Name, with_payload: bool) -> tuple[Standing, bytes | None] | None:
        """Return the state of a name if a majority agrees at once, and otherwise None.

        This repairs nothing, so it is harmless if the name has long left its policy.
        """
        payload_bytes = BATCH_PAYLOAD_BYTES if with_payload else 0
        batching = self._with_payloads if with_payload else self._standings
        try:
            if (answer := await batching.read(name.voters, name.prefix)) is None:
                (answer,) = await self._read_batch(payload_bytes, name.voters, [name.prefix])
            _see_here(None if answer is None else answer[0].head)
        except (UnavailableError, MovedError):
            return None
        return answer

    async def peek_sight(self, name: Name) -> Sight | None:
        """Like `peek`, for the `sight` of the null version. Raises the errors of `current`."""
        prefix = name.prefix
        found = await self._voters.read(
            name.voters, lambda one: one.read(reads.SIGHT, prefix, NULL_VERSION), lambda _: True
        )
        sights = list(found.values())
        if not _see_alike(sights):
            return None
        _see_here(sights[0].standing.head)
        return sights[0]

    async def _read_batch(
        self, payload_bytes: int, voters: Sequence[int], prefixes: list[bytes]
    ) -> list[tuple[Standing, bytes | None] | None]:
        """Return the standings on which a majority agrees at once, and None for the others."""
        budgets = [payload_bytes]  # only the first one asked, the nearest, sends payloads
        answers = await self._voters.read(
            voters,
            lambda replica: replica.read(
                reads.STANDINGS, prefixes, budgets.pop() if budgets else 0
            ),
            lambda _: True,
        )
        return [_agreed(one) for one in zip(*answers.values(), strict=True)]

    async def local_standing(self, name: Name) -> Standing | None:
        """Return the state of a name on a device of this node, or None if none has a usable one.

        It may be outdated or not committed, so it can only predict what a majority holds.
        """
        for number in name.voters:
            replica = self._voters.replicas[number]
            if replica.is_local and not self._voters.is_slow(number, name.voters):
                try:
                    standing = await replica.read(reads.STANDING, name.prefix)
                except ReplicaFailedError:
                    continue
                head = standing.head
                return None if head is not None and head.write_id == FORWARDED else standing
        return None

    async def _standing(
        self, name: Name, ask: Callable[[Replica], Awaitable[Standing]]
    ) -> Standing:
        found = await self._voters.read(name.voters, ask, _stand_alike, skips_slow=True)
        if _stand_alike(list(found.values())):
            standing = next(iter(found.values()))
            _see_here(standing.head)
            return standing
        await self._restore(name, list(found.values()))
        return (await self._agree(name, NULL_VERSION)).standing

    async def _restore(self, name: Name, standings: Sequence[Standing]) -> None:
        if self.restore is not None and any(one.marks == IN_TRASH for one in standings):
            await self.restore(name.hash, name.voters, None)

    async def version(self, name: Name, version_id: bytes) -> ObjectRecord | None:
        """Return a version that a majority holds, even if it is a tombstone, or None.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        prefix, has_trash, trashed_on = name.prefix, self.has_trash(), set[int]()

        async def read(replica: Replica) -> ObjectRecord | None:
            if not has_trash:
                return await replica.read(reads.VERSION, prefix, version_id)
            record, is_trashed = await replica.read(reads.VERSION_OR_TRASH, prefix, version_id)
            if is_trashed:
                trashed_on.add(replica.number)
            return record

        found = await self._voters.read(name.voters, read, _are_alike, skips_slow=True)
        if trashed_on and self.restore is not None:
            await self.restore(name.hash, name.voters, version_id)
        elif _are_alike(list(found.values())):
            return next(iter(found.values()))
        return (await self._agree(name, version_id)).version

    async def sight(self, name: Name, version_id: bytes, ballot: Ballot | None = None) -> Sight:
        """Return what a writer has to know of a name with versions, as a majority holds it.

        Args:
            ballot: the ballot of the round, if any.

        Raises:
            UnavailableError: too few replicas answer, or take what one of them holds.
            OutvotedError: another round came between.
        """
        prefix = name.prefix
        found = await self._voters.read(
            name.voters if ballot is None else ballot.voters,
            lambda replica: replica.read(reads.SIGHT, prefix, version_id),
            _see_alike,
            needed=majority(len(name.voters)),
            skips_slow=True,
        )
        if ballot is not None:
            count_copies(ballot, found)
        if _see_alike(list(found.values())):
            sight = next(iter(found.values()))
            _see_here(sight.standing.head)
            return sight
        await self._restore(name, [one.standing for one in found.values()])
        if ballot is None:
            return await self._agree(name, version_id)
        return _seen(await self._compare(name, version_id, ballot), version_id)

    async def settle(self, name: Name) -> None:
        """Finish or take back all records of a name that only a minority holds, with their rows.

        This includes old versions: they may need a round that no other caller leads.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
        """
        await self._agree(name, None)

    async def records(self, name: Name, ballot: Ballot) -> list[ObjectRecord]:
        """Return all records of a name, as a majority holds them in a round.

        Raises:
            UnavailableError: too few replicas answer, or accept a record that only some hold.
            OutvotedError: another round came between, or this round had to finish a record.
        """
        settled = await self._compare(name, None, ballot)
        if ballot.is_spent:
            raise OutvotedError("another write had to be finished first")
        return [one for one in settled.values() if one is not None]

    async def _agree(self, name: Name, version_id: bytes | None) -> Sight:
        """Make replicas agree on a name. If another round prevents that, lead a round.

        See `_compare` for the version.
        """
        if version_id is not None and self._voters.has_slow(name.voters):
            with suppress(UnavailableError, OutvotedError):  # the slow ones are needed after all
                settled = await self._compare(name, version_id, None, skips_slow=True)
                return _seen(settled, version_id or NULL_VERSION)
        ballot = None
        for attempt in range(self._attempts_max):
            began = trio.current_time()
            try:
                settled = await self._compare(name, version_id, ballot)
                return _seen(settled, version_id or NULL_VERSION)
            except OutvotedError:
                _LED.reached()
                await self._ballots.pause(attempt, began)
                ballot = await self._ballots.prepare(name.prefix, name.voters)
        raise UnavailableError("too many writers at once")

    async def _compare(
        self,
        name: Name,
        version_id: bytes | None,
        ballot: Ballot | None,
        *,
        skips_slow: bool = False,
    ) -> dict[bytes, ObjectRecord | None]:
        """Make replicas agree on the versions of a name, one by one, newest first.

        Args:
            version_id: the id of a version that must be settled, besides the newest; None for all.
            ballot: the ballot of the round, if any.

        Returns:
            What a majority holds of each version, for all versions that are settled.
        """
        _COMPARED.reached()
        prefix = name.prefix
        found = await self._voters.read(
            name.voters if ballot is None else ballot.voters,
            lambda replica: replica.read(reads.RECORDS, prefix),
            everyone=True,
            skips_slow=skips_slow,
            needed=majority(len(name.voters)),
        )
        versions: dict[bytes, dict[int, ObjectRecord | None]] = {}
        for number, records in found.items():
            for record in records:
                holders = versions.setdefault(record.version_id, dict.fromkeys(found))
                holders[number] = record
        if FORWARDED in versions:
            await obey(self._voters, name, versions, ballot)
        best = {one: _likely(holders, len(name.voters)) for one, holders in versions.items()}
        looked = Looked(name, versions, _seen(best, NULL_VERSION).standing, [], [])
        order = sorted(versions, key=lambda one: _created(versions[one]), reverse=True)
        wanted = set(versions) if version_id is None else {NULL_VERSION, version_id}
        settled: dict[bytes, ObjectRecord | None] = {}
        room = REPAIR_VERSIONS_MAX
        for one in order:
            holders = versions[one]
            seen = _visible(settled.values())
            is_needed = one in wanted or len(seen) < 2 or seen[1].created < _created(holders)
            if _are_alike(list(holders.values())):
                settled[one] = next(iter(holders.values()))
            elif _is_overtaken(holders, majority(len(name.voters)), seen):
                await self._read_repair.take_back(looked, holders, ballot)
                settled[one] = None
            elif is_needed:
                settled[one] = await self._settle(looked, holders, ballot)
            elif room:
                room -= 1
                await self._try_settle(looked, holders)
        standing = _seen(settled, NULL_VERSION).standing
        is_as_listed = write_of(standing.head) == write_of(looked.expected.head)
        if looked.lost or (looked.finished and not is_as_listed):
            held = looked.finished or [one for one in settled.values() if one is not None]
            if held:
                since = ZERO if ballot is None else ballot.timestamp
                listing = await self._rows.listing(name.policy, held, versions, standing, since)
                await self._rows.bring(listing)
        return settled

    async def _try_settle(self, looked: Looked, found: Found) -> None:
        """Repair a version that the caller does not need. Ignore failures: later readers retry."""
        try:
            await self._settle(looked, found, None)
        except UnavailableError:
            return

    async def _settle(
        self, looked: Looked, found: Found, ballot: Ballot | None
    ) -> ObjectRecord | None:
        """Bring one version to a majority, if needed, and return what the majority holds.

        Args:
            looked: the state of the name; finished records are added to it.
            found: what replicas hold of the version.
            ballot: the ballot of the round, if any; it is spent if a record had to be finished.

        Raises:
            UnavailableError: too few replicas accept a record that only some hold.
            OutvotedError: they refuse it because of another round of agreement.
        """
        name = looked.name
        needed = majority(len(name.voters))
        for best in _ranked(found.values()):
            holders = {n: one for n, one in found.items() if one and _is_same(one, best)}
            if len(holders) >= needed:
                return await self._spread(name, found, holders)
            if is_locked_out(found, best, len(name.voters)):
                await self._read_repair.take_back(looked, holders, ballot)
                found = {**found, **dict.fromkeys(holders)}
                continue
            if richest(found, best).location.where != Where.DAMAGED:
                record, votes = await self._finish(looked, found, best, ballot)
                held_by = [n for n, one in holders.items() if _is_same(one, record)]
                if len({*held_by, *votes.accepted_by()}) >= needed:
                    looked.finished.append(record)
                    return record
                if votes.refused_by(Status.PROMISED) or votes.refused_by(Status.STALE):
                    raise OutvotedError("another write came between")
                full = len(votes.refused_by(Status.FULL))
                if full and ballot is None and (full < needed or len(found) < len(name.voters)):
                    raise OutvotedError("full devices accept the record only in a round")
                is_locked = len(votes.refused_by(Status.LOCKED)) >= needed
                is_ahead = len(votes.refused_by(Status.AHEAD)) >= needed
                taken_by = votes.taken_by(found)
                if is_locked or (is_ahead and may_withdraw(best, found, len(name.voters))):
                    taken = {**holders, **dict.fromkeys(taken_by, record)}
                    await self._read_repair.take_back(looked, taken, ballot)
                elif may_have_counted(found, best, needed, blocking(len(name.voters))):
                    # Half of the voters may have been a majority in a step of a ring change.
                    raise UnavailableError("no majority takes what may have been acknowledged")
                elif ballot is not None and record.changed == ballot.timestamp and taken_by:
                    raise OutvotedError("another record would have the timestamp of this one")
            elif len(found) == len(name.voters) and not may_have_counted(found, best, needed):
                await self._read_repair.take_back(looked, holders, ballot)
            if len(found) < len(name.voters):
                _INCOMPLETE.reached()
                raise UnavailableError("too few replicas take what one of them holds")
            _OLDER.reached()
        if sum(one is None for one in found.values()) < needed:
            raise UnavailableError("no record is at a majority")
        return None

    async def _finish(
        self, looked: Looked, found: Found, record: ObjectRecord, ballot: Ballot | None
    ) -> tuple[ObjectRecord, Votes]:
        """Call `ReadRepair.finish`, with the authority to override outdated locks."""
        name, authority = looked.name, Authority.PEER
        arrivals = of_hash(self._placement.arrivals_of_objects(name.policy), name.hash)
        if overrides_locks(found, record, len(name.voters), arrivals):
            if ballot is None:  # a new lock could arrive meanwhile
                raise OutvotedError("outdated locks can only be overridden in a round")
            authority = Authority.MAJORITY
        return await self._read_repair.finish(looked, found, record, ballot, authority)

    async def _spread(
        self, name: Name, found: Found, holders: Mapping[int, ObjectRecord]
    ) -> ObjectRecord:
        """Copy a majority's record to the other replicas, without waiting long for them."""
        record = richest(found, next(iter(holders.values())))
        older = [n for n, one in found.items() if one is None or outranks(record, one)]
        is_inline = record.location.where == Where.INLINE
        hollow = [
            n for n, one in holders.items() if is_inline and one.location.where != Where.INLINE
        ]
        if targets := self._voters.worth_repairing([*older, *hollow], name.voters):
            (_LAGGING if older else _HOLLOW).reached()
            with trio.move_on_after(REPAIR_PATIENCE_S):
                ask = await self._read_repair.copy(name, record, found, Authority.MAJORITY)
                await self._voters.write({number: [ask] for number in targets}, targets)
        return record


def _see_here(head: ObjectRecord | None) -> None:
    """Check that a name has not moved to another storage policy.

    Raises:
        MovedError: it has.
    """
    if head is not None and head.write_id == FORWARDED:
        raise MovedError(head.name)


def _is_overtaken(found: Found, needed: int, newer: Iterable[ObjectRecord]) -> bool:
    """Tell whether a version that a minority holds was missing when a newer one was judged."""
    held = [one for one in found.values() if one is not None]
    record = held[0]
    return (
        all(map(is_only_written, held))
        and len(held) < needed
        and any(fate_of(record.created, one, is_conditional=True) is Fate.LOST for one in newer)
    )


def _created(found: Found) -> Timestamp:
    return max(one.created for one in found.values() if one is not None)


def _seen(settled: Mapping[bytes, ObjectRecord | None], version_id: bytes) -> Sight:
    """Return what a writer has to know of a name, given its settled versions."""
    seen = _visible(settled.values())
    graves = [one.changed for one in settled.values() if one and not one.is_visible]
    return Sight(
        Standing(seen[0] if seen else None, 0, max(graves, default=ZERO)),
        settled.get(NULL_VERSION),
        settled.get(version_id),
        seen[1] if len(seen) > 1 else None,
    )


def _visible(records: Iterable[ObjectRecord | None]) -> list[ObjectRecord]:
    """Return the visible versions, newest first."""
    seen = [one for one in records if one is not None and one.is_visible]
    return sorted(seen, key=lambda one: one.created, reverse=True)


def _is_same(one: ObjectRecord, other: ObjectRecord) -> bool:
    return one.changed == other.changed and one.state == other.state


def _ranked(records: Iterable[ObjectRecord | None]) -> list[ObjectRecord]:
    """Return the different records of one version, the highest-ranking first."""
    ranked: list[ObjectRecord] = []
    for record in records:
        if record is None or any(_is_same(record, other) for other in ranked):
            continue
        place = sum(outranks(other, record) for other in ranked)
        ranked.insert(place, record)
    return ranked


def _likely(found: Found, voters: int) -> ObjectRecord:
    """Return the record of a version that will be finished. Rows are written for that one."""
    return next(one for one in _ranked(found.values()) if not is_locked_out(found, one, voters))


def _are_alike(records: Sequence[ObjectRecord | None]) -> bool:
    """Tell whether replicas hold the same record, and none has lost a small payload."""
    first, *others = records
    return all(_is_like(first, other) for other in others)


def _is_like(one: ObjectRecord | None, other: ObjectRecord | None) -> bool:
    if one is None or other is None:
        return one is other
    is_inline = one.location.where == Where.INLINE
    return (
        one.changed == other.changed
        and one.state == other.state
        and is_inline == (other.location.where == Where.INLINE)
    )


def _see_alike(sights: Sequence[Sight]) -> bool:
    first, *others = sights
    return _stand_alike([one.standing for one in sights]) and all(
        _is_like(first.null, other.null)
        and _is_like(first.version, other.version)
        and _is_like(first.following, other.following)
        for other in others
    )


def _agreed(
    answers: Sequence[tuple[Standing, bytes | None]],
) -> tuple[Standing, bytes | None] | None:
    """Return the answer with a payload, or else any, if all answers are alike."""
    best = answers[0]
    for other in answers[1:]:
        if not _stands_like(best[0], other[0]):
            return None
        if other[1] is not None:
            best = other
    return None if best[0].marks == IN_TRASH else best


def _stand_alike(standings: Sequence[Standing]) -> bool:
    first, *others = standings
    return first.marks != IN_TRASH and all(_stands_like(first, other) for other in others)


def _stands_like(one: Standing, other: Standing) -> bool:
    return one.marks == other.marks and _is_like(one.head, other.head)
