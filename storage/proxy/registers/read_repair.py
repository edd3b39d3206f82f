"""Read repair: brings records of a minority to a majority, or takes them back, with their rows.

Rows are sent with the record, as in the original write. A device that stores both takes both or
none. So no row outlives the last record that justifies it, and no row is missing without anybody
noticing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import trio

from atoll.branch import Branch
from atoll.world import DiskError
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.device.payload import PayloadDamagedError
from storage.model.due import owed_row_key
from storage.model.errors import StoreError, UnavailableError
from storage.model.lineage import reissued
from storage.model.mutation import Authority, Mutation, OweRow, PutObject, Status, WithdrawObject
from storage.model.object import (
    Location,
    ObjectRecord,
    State,
    Where,
    is_same_payload,
    object_prefix,
    outranks,
)
from storage.model.timestamp import ZERO
from storage.model.versions import Standing
from storage.proxy.agreement.ballots import Ballot, OutvotedError
from storage.proxy.agreement.commits import Votes
from storage.proxy.agreement.container_registers import ContainerRegisters
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.name import Name
from storage.proxy.agreement.quorum import Tally, Verdict, blocking, majority
from storage.proxy.payloads.copying import ImageBuilder, Taker, copy_payload, set_aside
from storage.proxy.registers.routing import Router
from storage.proxy.registers.rows import Listing, Rows
from storage.replica.interface import ReplicaFailedError
from storage.writer.client import DeviceUnavailableError

PAYLOAD_DEADLINE_S = 20.0
"""Time to copy a large payload of an unfinished write to other devices."""
_UNFINISHED = Branch("object: an unfinished write was brought to a majority by a reader")
_BANNED = Branch("object: a reader's container was about to be deleted")
_TAKEN_BACK = Branch("object: an unfinished write was taken back, for it can never be finished")

Found = Mapping[int, ObjectRecord | None]


class Looked(NamedTuple):
    """The state of a name, as replicas hold it.

    Attributes:
        name: where its records are.
        versions: what replicas hold of each version.
        expected: the state of the name if everything that a minority holds is finished.
        finished: records that a minority held before, and a majority holds now.
        lost: records that were taken back.
    """

    name: Name
    versions: Mapping[bytes, Found]
    expected: Standing
    finished: list[ObjectRecord]
    lost: list[ObjectRecord]


class ReadRepair:
    """Brings records to a majority, or takes them back."""

    def __init__(
        self,
        context: EngineContext,
        rows: Rows,
        containers: ContainerRegisters,
        router: Router,
        uses_packs: Callable[[], bool] = bool,
    ) -> None:
        self._uses_packs = uses_packs
        self._router = router
        self._rows = rows
        self._voters = context.voters
        self._containers = containers

    async def finish(
        self,
        looked: Looked,
        found: Found,
        unfinished: ObjectRecord,
        ballot: Ballot | None,
        authority: Authority,
    ) -> tuple[ObjectRecord, Votes]:
        """Bring a minority's record to a majority; return the record as the majority then has it.

        In a round, the record gets a newer timestamp, so that nothing older can replace it. A
        version that was never changed keeps its timestamp: replicas only have to agree on whether
        it exists.

        Args:
            authority: decides whether the replicas check their locks.

        Returns:
            The record, and the votes of the replicas that lacked it.

        Raises:
            UnavailableError: too few replicas list the record.
            OutvotedError: its container was about to be deleted.
        """
        _UNFINISHED.reached()
        name = looked.name
        record = richest(found, unfinished)
        ask = await self.copy(name, record, found, authority)
        since = ZERO
        if ballot is not None:
            since = ballot.timestamp
            ask = ask._replace(ballot=since)
            if not is_only_written(record):
                record = reissued(record, ballot.timestamp)
                ask = ask._replace(record=reissued(ask.record, ballot.timestamp))
        standing = looked.expected
        if write_of(standing.head) == write_of(record):
            standing = standing._replace(head=record)
        listing = await self._rows.listing(name.policy, [record], looked.versions, standing, since)
        note = _note(name, record)
        targets = [n for n, one in found.items() if one is None or outranks(record, one)]
        asks = dict.fromkeys(targets, ask)
        if ask.record.location.where == Where.DAMAGED:
            asks = await self._with_payloads(ask, record, found, targets)
            if len(targets) - len(asks) >= majority(len(name.voters)):
                # A majority cannot store the payload. The round keeps its ballot, so it can delete.
                return unfinished, Votes(unsent=set(found))
            if len(asks) < len(targets) and (packed := await self._with_image(ask, found)):
                asks = dict.fromkeys(targets, packed) | asks
        if ballot is not None:
            ballot.is_spent = True
        shared = set(name.voters).intersection(listing.numbers)
        if listing.is_sharded or len(shared) < blocking(len(name.voters)):
            votes = await self._list_first(asks, listing, note)
        else:
            holders = [n for n, one in found.items() if one and _is_as_good(one, record)]
            votes = await self._send(name, holders, asks, listing, note)
        votes.unsent |= found.keys() - asks.keys()
        return record, votes

    async def restore_payload(
        self, name: Name, record: ObjectRecord, found: Found, targets: Sequence[int], ballot: Ballot
    ) -> int:
        """Copy a payload to voters that hold only its record; return how many have stored it.

        Raises:
            UnavailableError: the record was replaced meanwhile.
        """
        record = richest(found, record)
        request = await self.copy(name, record, found, Authority.PEER)
        request = request._replace(ballot=ballot.timestamp)
        requests = dict.fromkeys(targets, request)
        if request.record.location.where == Where.DAMAGED:
            requests = await self._with_payloads(request, record, found, targets)
        groups: dict[int, list[Mutation]] = {number: [put] for number, put in requests.items()}
        votes = await self._voters.write(groups, Tally(groups, len(groups)))
        return len(votes.accepted_by())

    async def _list_first(
        self, asks: Mapping[int, PutObject], listing: Listing, note: OweRow
    ) -> Votes:
        """Send the rows, then the record; used if few of the record's devices hold its container.

        If this process dies in between, the replicas still differ, so a later reader goes on. In
        the other order, all replicas could have the record while its row is missing, and nobody
        would notice.
        """
        listing.rows.append(note)
        if not await self._rows.bring(listing):
            raise UnavailableError("too few replicas list what one of them holds")
        groups: dict[int, list[Mutation]] = {n: [ask, note] for n, ask in asks.items()}
        return await self._voters.write(groups, Tally(asks))

    async def _send(
        self,
        name: Name,
        holders: Sequence[int],
        asks: Mapping[int, PutObject],
        listing: Listing,
        note: OweRow,
    ) -> Votes:
        """Send a record and its rows to all devices at once.

        Most devices that list the name also store the record. So every majority of rows includes a
        device that took both.

        Args:
            holders: devices that have the record.
            asks: by device, what those that lack the record have to store.
            listing: the rows.
            note: sent with each record and each group of rows.
        """
        groups: dict[int, list[Mutation]] = {n: [ask, note] for n, ask in asks.items()}
        lists = [n for n in listing.numbers if n in asks or n in holders or n not in name.voters]
        for number in lists:
            groups.setdefault(number, [note]).extend(listing.rows)
        held = Tally(asks, majority(len(name.voters)) - len(holders))
        listed = Tally(lists, majority(len(listing.numbers)))
        votes = await self._voters.write(groups, held, listed)
        if votes.refused_by(Status.BANNED):
            await self._release(listing)
            raise OutvotedError("its container was about to be deleted")
        if listing.route is not None and votes.refused_by(Status.OUTDATED):
            with suppress(StoreError):  # if the problem persists, the next attempt reports it
                await self._router.refresh(listing.route, votes)
            raise OutvotedError("its container has changed")
        answers = {n: votes.answers[n][:1] for n in asks if n in votes.answers}
        of_record = Votes(answers=answers, unsent=votes.unsent)
        unlisted = of_record.refused_by(Status.SKIPPED)
        if unlisted:  # the container is deleted there, so no rows are needed
            alone = {number: [asks[number]] for number in unlisted}
            of_record.answers |= (await self._voters.write(alone, Tally(alone))).answers
        elif held.verdict is Verdict.ENOUGH and not (
            listed.verdict is Verdict.ENOUGH or votes.refused_by(Status.GONE)
        ):
            raise UnavailableError("too few replicas list what one of them holds")
        return of_record

    async def _release(self, listing: Listing) -> None:
        """Lift the ban on new rows that a deletion caused, which may have been abandoned."""
        _BANNED.reached()
        try:
            await self._containers.release(listing.container_hash)
        except StoreError:
            pass  # if the problem persists, the next attempt reports it

    async def _with_payloads(
        self, ask: PutObject, record: ObjectRecord, found: Found, targets: Sequence[int]
    ) -> dict[int, PutObject]:
        """Copy a payload to devices; return what to store on each device that has the payload then.

        The others do not get the record. It would make them forget the payload that they hold now,
        which may be the only one left once the source is lost.
        """
        held = {n: one for n, one in found.items() if one and one.payload_id == record.payload_id}
        asks = {n: ask for n in targets if n in held and held[n].location.where in _WHOLE}
        files = {n: one for n, one in held.items() if one.location.where == Where.FILE}

        async def bring(target: int) -> None:
            for source, one in files.items():
                location = await self._copy_file(ask, one, source, self._voters.replicas[target])
                if location is not None:
                    asks[target] = ask._replace(record=ask.record._replace(location=location))
                    return

        with trio.move_on_after(PAYLOAD_DEADLINE_S):
            async with trio.open_nursery() as nursery:
                for number in targets:
                    if number not in asks:
                        nursery.start_soon(bring, number)
        return asks

    async def _with_image(self, ask: PutObject, found: Found) -> PutObject | None:
        """Attach a small payload's image. A full device takes that in a round, but never a file."""
        if ask.record.stored_size_bytes > PACKED_BYTES_MAX or not self._uses_packs():
            return None
        builder = ImageBuilder()
        for source, one in found.items():
            if one and one.payload_id == ask.record.payload_id and one.location.where == Where.FILE:
                location = await self._copy_file(ask, one, source, builder)
                if location is not None:
                    record = ask.record._replace(location=location)
                    return ask._replace(record=record, payload=builder.image)
        return None

    async def _copy_file(
        self, ask: PutObject, record: ObjectRecord, source: int, target: Taker
    ) -> Location | None:
        """Copy a payload file; return its new location, or None if that failed."""
        replicas = self._voters.replicas
        prefix = object_prefix(ask.policy, ask.name_hash)
        try:
            return await copy_payload(prefix, record, replicas[source], target)
        except (ReplicaFailedError, DeviceUnavailableError, DiskError):
            pass  # another source or a later reader may succeed
        return None

    async def take_back(self, looked: Looked, holders: Found, ballot: Ballot | None) -> None:
        """Make a minority forget a record that can never reach a majority; remove its rows too.

        Raises:
            OutvotedError: this needs a round, because an earlier round may have listed the version.
        """
        name = looked.name
        written = {
            one.created for found in looked.versions.values() for one in found.values() if one
        }
        records = {number: record for number, record in holders.items() if record is not None}
        lost, since = next(iter(records.values())), None
        if is_only_written(lost):
            if ballot is None:
                raise OutvotedError("a version can only be taken back in a round")
            since, ballot.is_spent = ballot.timestamp, True
        _TAKEN_BACK.reached()
        looked.lost.extend(records.values())
        groups = await self._rows.take_back(name.policy, lost, written, since)
        for number, record in records.items():
            ask = WithdrawObject(name.policy, name.hash, record.write_id, record.changed)
            groups[number] = [ask, *groups.get(number, ())]
        await self._voters.write(groups, list(groups))

    async def copy(
        self, name: Name, record: ObjectRecord, found: Found, authority: Authority
    ) -> PutObject:
        """Return the mutation that stores a record on another replica, with its payload if small.

        The replicator copies large payloads later. The record includes the payload's checksum,
        because the writer may have published the payload on that replica before it died.

        Args:
            record: as `richest` returns it.
            found: what replicas hold of its version.
            authority: see `Authority`.
        """
        held, location, payload = record.location, Location(Where.NOWHERE), b""
        if held.where == Where.FRAGMENTS:
            location = held
        elif record.state == State.DATA:
            location = Location(Where.DAMAGED, held.checksum)
        if held.where == Where.INLINE:
            whole = await self._inline_payload(name, record, found)
            if whole is not None:  # otherwise the record goes without it
                payload, location = whole, held
        brought = record._replace(location=location)
        return PutObject(name.policy, name.hash, brought, payload, authority=authority)

    async def _inline_payload(self, name: Name, record: ObjectRecord, found: Found) -> bytes | None:
        """Return a small payload from the first device that has it undamaged.

        Raises:
            UnavailableError: the record was replaced meanwhile.
        """
        for number, one in found.items():
            if one and one.payload_id == record.payload_id and one.location == record.location:
                replica = self._voters.replicas[number]
                try:
                    return await replica.inline_payload(one)
                except PayloadDamagedError:
                    await set_aside(replica, object_prefix(name.policy, name.hash), one.write_id)
                except ReplicaFailedError:
                    continue
                except FileNotFoundError as error:
                    raise UnavailableError("replaced while it was read") from error
        return None


def _note(name: Name, record: ObjectRecord) -> OweRow:
    """Return a note that makes devices check their rows later, in case a row outlives its record.

    Devices without the record get rows too; see `storage.proxy.registers.owed_rows`. The note also
    lets a device tell the record's writer that it had stored the record before (`Status.REPLACED`).
    """
    key = owed_row_key(name.prefix, record.changed)
    names = record.account, record.container, record.container_id, record.name
    return OweRow(key, *names, record.created)


def _is_as_good(one: ObjectRecord, other: ObjectRecord) -> bool:
    return not (outranks(one, other) or outranks(other, one))


def is_only_written(record: ObjectRecord) -> bool:
    """Tell whether a record is a new version that was not changed since it was written."""
    return not record.is_null and record.changed == record.created


def write_of(record: ObjectRecord | None) -> bytes:
    """Return the write id of a record; empty for none."""
    return b"" if record is None else record.write_id


_WHOLE = (Where.INLINE, Where.FILE)
_PREFERENCE: dict[int, int] = {
    Where.INLINE: 0,
    Where.FILE: 1,
    Where.FRAGMENTS: 1,
    Where.NOWHERE: 2,
    Where.DAMAGED: 3,
}


def richest(found: Found, record: ObjectRecord) -> ObjectRecord:
    """Return a record with the best location that any device has for its payload.

    If even that device has lost the payload, the version must not replace one with an intact
    payload.
    """
    held = [
        one.location
        for one in found.values()
        if one and one.state == record.state and is_same_payload(one, record)
    ]
    return record._replace(location=min(held, key=lambda one: _PREFERENCE[one.where]))
