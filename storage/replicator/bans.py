"""Copies and lifts the bans on new rows that unfinished deletions of containers leave."""

from __future__ import annotations

from contextlib import suppress

from atoll.branch import Branch
from storage.duties.failures import isolate
from storage.model.collections import Collections
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, UnavailableError
from storage.model.mutation import Mutation, Outcome, Promise, PutContainer, Status
from storage.model.timestamp import ZERO, Timestamp
from storage.placement.epochs import Epochs
from storage.placement.voters import of_hash
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

_INHERITED = Branch("replicator: a new voter copied the ban of an unfinished deletion")
_LIFTED = Branch("replicator: a device still had the ban of an old deletion")


class BanRepair:
    """Repairs the bans of one device."""

    def __init__(self, store: Store, local: LocalReplica, epochs: Epochs) -> None:
        self._records = store.records
        self._context = store.records.context
        self._local = local
        self._epochs = epochs
        self._cursor = b""

    async def inherit(self, peer: Replica) -> int:
        """Copy a peer's bans on containers that are new to the device; return how many failed.

        Otherwise the device could help to accept a row, although a voter that is down has the
        tombstone of its container.
        """
        if self._local.is_filled and self._local.number not in self._context.placement.joining:
            return 0
        try:
            theirs = await _read_all(peer)
        except ReadNotOfferedError:
            return 0
        ours = await _read_all(self._local) if theirs else {}
        failed = 0
        for name_hash, ballot in theirs.items():
            if ballot > ours.get(name_hash, ZERO) and self._inherits(name_hash, peer.number):
                is_over = await self._find_decided(name_hash, ballot) is not None
                failed += not (is_over or await self._ban(name_hash, ballot))
        return failed

    def _inherits(self, name_hash: bytes, peer: int) -> bool:
        own, placement = self._local.number, self._context.placement
        voters = placement.container(name_hash)
        if own not in voters or peer not in voters:
            return False
        if not self._local.is_filled:
            # With two voters, the peer's ban is enough, and no round could lift a copy of it.
            return len(voters) > 2
        return own in of_hash(placement.arrivals_of_collections(Collections.CONTAINERS), name_hash)

    async def _ban(self, name_hash: bytes, ballot: bytes) -> bool:
        _INHERITED.reached()
        outcome = await self._take(Promise(name_hash, Timestamp(ballot), True))
        if outcome.status == Status.PROMISED:  # a later ban is as safe
            self._context.clock.observe(outcome.detail)
            outcome = await self._take(Promise(name_hash, self._context.clock.now(), True))
        return outcome.status == Status.ACCEPTED

    async def lift(self, before: bytes) -> None:
        """Lift one page of the device's bans, if their ballots are older than a timestamp.

        A writer lifts the ban that refuses it, but one on a node of 0.3.0 cannot.
        """
        if not self._local.is_filled:
            return
        start, self._cursor = self._cursor, b""
        page = await self._local.read(reads.BANS, start)
        self._cursor = page.next
        for name_hash, ballot in page.bans.items():
            is_voter = self._local.number in self._context.placement.container(name_hash)
            if is_voter and ballot < before:
                with isolate(f"the deletion of container {name_hash.hex()}"):
                    with self._epochs.request(), suppress(ContainerMissingError):
                        await self._lift(name_hash, ballot)

    async def _lift(self, name_hash: bytes, ballot: bytes) -> None:
        record = await self._local.read(reads.CONTAINER, name_hash)
        if record is None or (not record.alive and record.latest < ballot):
            return  # there are no rows to keep out, and a new record will end the ban
        _LIFTED.reached()
        if decided := await self._find_decided(name_hash, ballot):
            account_hash = self._context.hasher(decided.account)
            await self._take(PutContainer(account_hash, name_hash, decided, is_decided=True))
        else:
            await self._records.router.release(record)

    async def _find_decided(self, name_hash: bytes, ballot: bytes) -> ContainerRecord | None:
        """Return the record of a majority, if it shows how a deletion ended."""
        with self._epochs.request(), suppress(UnavailableError):
            record = await self._records.containers.newest(name_hash)
            if record is not None and record.latest >= ballot:
                return record
        return None

    async def _take(self, mutation: Mutation) -> Outcome:
        try:
            (outcome,) = await self._local.take([mutation], COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError) as error:
            raise ReplicaFailedError(self._local.number, str(error)) from error
        return outcome


async def _read_all(replica: Replica) -> dict[bytes, bytes]:
    page = await replica.read(reads.BANS, b"")
    bans = dict(page.bans)
    while page.next:
        page = await replica.read(reads.BANS, page.next)
        bans |= page.bans
    return bans
