"""Applies groups of mutations to a device. This is the only code that writes its index.

Decisions are pure, and made before the first write of a group. If an effect fails nevertheless, the
transaction is aborted, and the batch runs again without the failed group.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgpack

import storage.object.fragment_server
from atoll.world import Clock, DiskError, DiskFullError, wall_ms
from storage.device.pack_appender import PackAppender
from storage.device.pack_format import Entry
from storage.device.payload import PayloadFolder
from storage.device.space import HEADROOM_BYTES, HEADROOM_RATIO_MAX, RESERVE_FILE, may_use_reserve
from storage.device.transaction import Transaction
from storage.device.trash import Trash
from storage.model.account import read_account
from storage.model.attachments import image_of
from storage.model.checksum import DamagedError
from storage.model.container import read_container
from storage.model.fragments import Fragment
from storage.model.index import (
    Index,
    IndexCorruptedError,
    IndexFailedError,
    IndexFullError,
    IndexInDoubtError,
)
from storage.model.master_keys import RevokedKeys, uses_revoked_key
from storage.model.mutation import (
    ACCEPTED,
    AmendObject,
    Authority,
    CopyRows,
    Mutation,
    Outcome,
    PackFragment,
    PutAccount,
    PutContainer,
    PutFragment,
    PutObject,
    PutRows,
    PutStretch,
    Status,
)
from storage.model.object import State, is_moved
from storage.model.reserved import SYSTEM_ACCOUNT, is_uploads
from storage.model.shards import is_shard
from storage.model.timestamp import DRIFT_MS_MAX
from storage.model.trash import read_totals
from storage.writer.compaction import URGENT_LEVEL, Compaction
from storage.writer.early_writes import EarlyWriter, lone_hint
from storage.writer.servers import SERVERS
from storage.writer.trash_expiry import TrashExpiry

SHORT_WRITE_ROOM_BYTES = 1024 * 1024
DEFERRED_MAX = 256
SHORT_OF_SPACE_RATIO = 0.04
URGENT_STEPS_MAX = 128
URGENT_MS_MAX = 2000
"""How long a batch waits for compaction on a full disk."""


_FULL = Outcome(Status.FULL)
_GROWING = (PutFragment, PackFragment, PutStretch, PutRows)


def frees_space(group: Sequence[Mutation]) -> bool:
    """Tell whether a group deletes or is internal bookkeeping; a full device accepts those."""
    return not any(_grows(one) or _adds_data(one) for one in group)


def _grows(mutation: Mutation) -> bool:
    if isinstance(mutation, PutObject):
        return is_moved(mutation.record) and _stores_object(mutation)
    if isinstance(mutation, PutContainer):  # deletions and purges need the records of shards
        return mutation.record.alive and not is_shard(mutation.record.name)
    if isinstance(mutation, PutAccount):
        return mutation.record.alive
    if isinstance(mutation, AmendObject):  # an abort waits until the upload's claim is released
        return not is_uploads(mutation.record.container)
    return isinstance(mutation, _GROWING)


def _adds_data(mutation: Mutation) -> bool:
    """Tell whether a mutation stops at the floor; see `storage.device.space`."""
    if isinstance(mutation, PutObject):
        return _stores_object(mutation) and not is_moved(mutation.record)
    if isinstance(mutation, PutContainer):
        return mutation.record.account != SYSTEM_ACCOUNT and _grows(mutation)
    if isinstance(mutation, PutAccount):
        return mutation.record.name != SYSTEM_ACCOUNT and _grows(mutation)
    if isinstance(mutation, AmendObject):
        return _grows(mutation)
    if isinstance(mutation, PackFragment):
        return mutation.is_data
    return isinstance(mutation, CopyRows)


def _stores_object(put: PutObject) -> bool:
    if put.ballot and put.authority == Authority.PEER:
        return False  # a round settles an earlier write, which a deletion may be waiting for
    record = put.record
    path = record.account, record.container, record.name
    return record.state == State.DATA and not may_use_reserve(*path)


def _has_bytes(mutation: Mutation) -> bool:
    if isinstance(mutation, PutObject):
        return bool(mutation.payload)
    return isinstance(mutation, (PackFragment, PutStretch))


def _deferrable(groups: Sequence[list[Mutation]]) -> list[PackFragment]:
    """Return the fragments of a batch that needs no commit; none if it needs one."""
    fragments: list[PackFragment] = []
    for group in groups:
        ask = group[0] if len(group) == 1 else None
        if not isinstance(ask, PackFragment) or not ask.may_defer:
            return []
        fragments.append(ask)
    return fragments


def _replaces_record(txn: Transaction, group: Sequence[Mutation]) -> bool:
    """Tell whether a group only replaces the record of a container or account on this device.

    That may use half of the reserve. A record that only some voters accepted could otherwise never
    reach a majority, which would block its readers, and the ring change that brings new space.
    """
    if len(group) != 1:
        return False
    ask = group[0]
    with suppress(DamagedError):
        if isinstance(ask, PutContainer):
            container = read_container(txn.batch, ask.name_hash)
            return container is not None and container.alive
        if isinstance(ask, PutAccount):
            account = read_account(txn.batch, ask.name_hash)
            return account is not None and account.alive
    return False


class _GroupFailedError(Exception):
    """An effect failed, so the batch must run again without its group."""

    def __init__(self, number: int) -> None:
        self.number = number


class _DeferredFailedError(Exception):
    """A deferred fragment met a damaged index, so the transaction must run again without it."""


class Writer:
    """The writing side of one device.

    Args:
        index: open for writing.
        reclaim_age_s: after how many seconds a tombstone may be reclaimed.
        reserve_bytes: with less free space than this, only deletions are accepted.
        floor_bytes: with less free space than this, new data is refused.
        clock: the clock of the device's node; without it, no timestamp is refused for being in the
            future.
        drift_ms_max: how far a timestamp may be ahead of the clock.
        allow_shards: is called before each commit that stores a shard or a shard map.
        appender: writes packs. By default, only images that come with a mutation are packed.

    Attributes:
        commits: the number of transactions so far.
        removals: the number of batches that left garbage in packs.
        queuings: the number of batches that queued payloads for conversion.
        has_orphans: whether failed writes have left garbage in packs since `retry_upkeep`.
        revoked_keys: returns the fingerprints of the master keys that new writes must not use.
        trash: takes nothing until it is enabled.
        expiry: empties the trash.
    """

    def __init__(
        self,
        index: Index,
        payloads: PayloadFolder,
        *,
        reclaim_age_s: int,
        reserve_bytes: int,
        floor_bytes: int = 0,
        clock: Clock | None = None,
        drift_ms_max: int = DRIFT_MS_MAX,
        allow_shards: Callable[[], None] | None = None,
        appender: PackAppender | None = None,
    ) -> None:
        self._allow_shards = allow_shards
        self._index = index
        self._payloads = payloads
        self._reclaim_age_s = reclaim_age_s
        self._reserve_bytes = reserve_bytes
        self._floor_bytes = floor_bytes
        self._held_floor_bytes = 0
        self._clock = clock
        self._drift_ms_max = drift_ms_max
        self._reserve = payloads.root.parent / RESERVE_FILE
        self.unsettled = 0
        self.commits = 0
        self.removals = 0
        self.queuings = 0
        self.has_orphans = False
        self.revoked_keys: RevokedKeys = tuple
        self.appender = appender or PackAppender(payloads)
        self._early = EarlyWriter(self.appender, self._now_ms)
        self.compaction = Compaction(index, payloads, self.appender, self.transact, self._make_room)
        self._total_bytes = payloads.disk.total_bytes(payloads.root)
        spare_bytes = int(self._total_bytes * SHORT_OF_SPACE_RATIO)
        self._short_bytes = max(floor_bytes, reserve_bytes) + spare_bytes
        self._last_room_bytes = payloads.disk.free_bytes(payloads.root)
        with index.snapshot() as snapshot:
            self.appender.recover(snapshot)
            self.trash = Trash(clock, read_totals(snapshot).clock_ms)
        self.expiry = TrashExpiry(
            index, self.trash, self._commit_removals, self._total_bytes, self._available_bytes
        )

    @property
    def is_short_of_space(self) -> bool:
        """Whether the disk was almost full when it was last measured."""
        return self._last_room_bytes < self._short_bytes

    def has_available(self, ratio: float) -> bool:
        """Return whether new data could take this part of the disk when it was last measured."""
        return self._last_room_bytes - self.data_floor_bytes >= ratio * self._total_bytes

    def hold(self, size_bytes: int) -> None:
        """Keep space free for reserved volumes, above the headroom that they need on any disk."""
        self._held_floor_bytes = size_bytes and self._reserve_bytes + HEADROOM_BYTES + size_bytes

    @property
    def data_floor_bytes(self) -> int:
        """With less free space than this, new data is refused."""
        return max(self._floor_bytes, self._held_floor_bytes)

    def apply(self, groups: Sequence[list[Mutation]]) -> list[list[Outcome]]:
        """Apply groups in order, in one transaction; return once it is durable. Blocks.

        Returns:
            The outcomes of each group's mutations.

        Raises:
            IndexFailedError: the outcome is unknown and the device has to be failed.
        """
        if (hint := lone_hint(groups)) is not None:
            if self.has_available(SHORT_OF_SPACE_RATIO):
                self._early.write(hint)
            return [[ACCEPTED]]
        verdicts: dict[int, Outcome] = {}
        full, room_bytes = _FULL, self._room_for(groups)
        is_index_full = self._index.is_nearly_full()
        if is_index_full or room_bytes < self._reserve_bytes:
            verdicts = {n: full for n, group in enumerate(groups) if not frees_space(group)}
        elif room_bytes < self.data_floor_bytes:
            verdicts = {n: full for n, group in enumerate(groups) if any(map(_adds_data, group))}
        if 8 * room_bytes < self._reserve_bytes:
            verdicts |= {n: full for n, group in enumerate(groups) if any(map(image_of, group))}
        may_replace = bool(verdicts) and not is_index_full and 2 * room_bytes >= self._reserve_bytes
        while True:
            try:
                return self._attempt(groups, verdicts, may_replace)
            except _GroupFailedError as failure:
                verdicts[failure.number] = Outcome(Status.DAMAGED)
            except (IndexFullError, DiskFullError, IndexFailedError) as error:
                if isinstance(error, IndexFailedError) and not self._was_cut_short(error):
                    raise
                refused = {n for n, group in enumerate(groups) if not frees_space(group)}
                if refused <= verdicts.keys() and not may_replace and not self._release_reserve():
                    return [[Outcome(Status.FULL)] * len(group) for group in groups]
                verdicts |= dict.fromkeys(refused, Outcome(Status.FULL))
                may_replace = False
            except DiskError:  # a pack failed before the commit; the other groups can proceed
                refused = {n for n, group in enumerate(groups) if any(map(_has_bytes, group))}
                if refused <= verdicts.keys():
                    raise
                verdicts |= dict.fromkeys(refused, Outcome(Status.DAMAGED))

    def flush(self) -> None:
        """Index the deferred fragments, if there is space for that. Blocks."""
        if self.appender.sizes:
            self.apply([])

    def _room_for(self, groups: Sequence[list[Mutation]]) -> int:
        """Return the free space. Near the floor, writes wait until garbage has been removed."""
        room_bytes = self._room_bytes()
        wanted_bytes = self.data_floor_bytes + 3 * self.appender.size_bytes_max
        if room_bytes < wanted_bytes and not all(map(frees_space, groups)):
            until_ms = self._now_ms() + URGENT_MS_MAX
            with suppress(DamagedError, DiskError, IndexFullError):  # the upkeep reports them
                for _ in range(URGENT_STEPS_MAX):
                    is_over = room_bytes >= wanted_bytes or self._now_ms() > until_ms
                    if is_over or not (self.expiry.step() or self.compaction.step(URGENT_LEVEL)):
                        break
                    room_bytes = self._room_bytes()
        return room_bytes

    def _make_room(self, size_bytes: int) -> bool:
        """Return whether compaction may write this much, if need be in the reserve file's space."""
        needed_bytes = size_bytes + min(self._reserve_bytes // 8, SHORT_WRITE_ROOM_BYTES)
        if self._room_bytes() < needed_bytes:
            self._release_reserve()
        return self._room_bytes() >= needed_bytes

    def has_headroom(self) -> bool:
        """Return whether half of the space between the floor and the reserve is free. Blocks."""
        return 2 * self._room_bytes() > self._floor_bytes + self._reserve_bytes

    def retry_upkeep(self) -> None:
        """Measure the free space again, and let compaction try all packs again. Blocks."""
        self._room_bytes()
        self.compaction.skipped.clear()
        self.has_orphans = False

    def _attempt(
        self, groups: Sequence[list[Mutation]], verdicts: dict[int, Outcome], may_replace: bool
    ) -> list[list[Outcome]]:
        fragments = [] if verdicts else _deferrable(groups)
        if fragments and len(self.appender.deferred) < DEFERRED_MAX:
            self._defer(fragments)
            return [[ACCEPTED] for _ in groups]
        answers: list[list[Outcome]] = []

        def apply_all(txn: Transaction) -> None:
            for number, group in enumerate(groups):
                verdict = verdicts.get(number)
                if verdict is not None and not (
                    may_replace and verdict.status == Status.FULL and _replaces_record(txn, group)
                ):
                    answers.append([verdict] * len(group))
                    continue
                answers.append(self._apply_group(txn, number, group))
            self.removals += txn.packs.has_removed
            self.queuings += txn.packs.has_queued

        self.appender.is_lone = len(groups) == 1
        self._commit(apply_all)
        return answers

    def _defer(self, fragments: list[PackFragment]) -> None:
        """Make fragments durable with one sync, by storing their index entries in the pack."""
        entries: list[Entry] = []
        for ask in fragments:
            fragment, note = ask.fragment, msgpack.packb(ask.fragment)
            name, size_bytes = fragment.file_name, fragment.layout.archive_bytes
            entries.append(
                self.appender.append(
                    name, ask.image, size_bytes, fragment.checksum, note, ask.trailer
                )
            )
        self.appender.sync()
        self.appender.deferred += entries

    def transact(self, change: Callable[[Transaction], object]) -> None:
        """Commit a transaction of background work, between two batches. Blocks.

        Raises:
            IndexFullError: there is no space; nothing was changed.
            IndexFailedError: see `apply`.
        """
        try:
            self._commit(change)
        except IndexFailedError as error:
            if self._was_cut_short(error):
                raise IndexFullError(str(error)) from error
            raise
        self._room_bytes()

    def _commit_removals(self, change: Callable[[Transaction], object]) -> None:
        self._make_room(0)
        self.transact(change)
        self.removals += 1

    def _commit(self, change: Callable[[Transaction], object]) -> None:
        try:
            with self._index.batch() as batch:
                txn = Transaction(
                    batch,
                    self._payloads,
                    self._reclaim_age_s,
                    self._now_ms(),
                    self._drift_ms_max,
                    self.appender,
                    self.trash,
                )
                self._index_deferred(txn)
                change(txn)
                txn.changes.finish()
                txn.finish()
                if txn.has_shards and self._allow_shards is not None:
                    self._allow_shards()
        except _DeferredFailedError:
            self._commit(change)
            return
        self.appender.committed()
        self.commits += 1
        self.has_orphans |= txn.packs.orphaned_bytes > 0
        for file_name, settle in txn.retired.items():
            try:
                settle(file_name)
            except DiskError:
                self.unsettled += 1  # the sweep of leftovers will find the file

    def _index_deferred(self, txn: Transaction) -> None:
        for entry in self.appender.deferred:
            try:
                txn.packs.add(entry.name, entry.place)
                fragment = Fragment(*msgpack.unpackb(entry.note))
                storage.object.fragment_server.add_entry(txn, fragment)
            except DamagedError as error:
                self.appender.deferred.remove(entry)  # repair finds it missing
                raise _DeferredFailedError from error
        self.removals += txn.packs.has_removed  # a fragment was sent twice

    def _apply_group(self, txn: Transaction, number: int, group: list[Mutation]) -> list[Outcome]:
        for mutation in group:
            if isinstance(mutation, PutObject) and uses_revoked_key(mutation, self.revoked_keys):
                return [Outcome(Status.REVOKED)] * len(group)
        try:
            decisions = [SERVERS[type(one)](txn, one) for one in group]
        except DamagedError:
            return [Outcome(Status.DAMAGED)] * len(group)
        outcomes = [decision.outcome for decision in decisions]
        if any(outcome.status != Status.ACCEPTED for outcome in outcomes):
            skipped = Outcome(Status.SKIPPED)
            return [skipped if one.status == Status.ACCEPTED else one for one in outcomes]
        try:
            for decision in decisions:
                if decision.effect is not None:
                    decision.effect()
            if txn.changes.token:
                txn.changes.is_disk_full = self._last_room_bytes < self._reserve_bytes
                for mutation in group:
                    txn.changes.record(mutation)
        except DamagedError as error:
            raise _GroupFailedError(number) from error
        return outcomes

    def _now_ms(self) -> int:
        return sys.maxsize if self._clock is None else wall_ms(self._clock)

    def _room_bytes(self) -> int:
        self._last_room_bytes = self._payloads.disk.free_bytes(self._payloads.root)
        return self._last_room_bytes

    def _available_bytes(self) -> int:
        return self._room_bytes() - self.data_floor_bytes

    def _was_cut_short(self, error: IndexFailedError) -> bool:
        """Tell whether a commit failed for lack of room: LMDB reports a short write as I/O error.

        LMDB has aborted the transaction, and the next one writes all of its pages again.
        """
        is_fatal = isinstance(error, (IndexCorruptedError, IndexInDoubtError))
        return not is_fatal and self._room_bytes() < SHORT_WRITE_ROOM_BYTES

    def _release_reserve(self) -> bool:
        """Delete the reserve file to free its space; return whether there was one."""
        if RESERVE_FILE not in self._payloads.disk.entries(self._reserve.parent):
            return False
        self._payloads.disk.unlink(self._reserve)
        return True

    def restore_reserve(self) -> None:
        """Create the reserve file again once there is room for it. Blocks."""
        room = self._room_bytes()
        missing = RESERVE_FILE not in self._payloads.disk.entries(self._reserve.parent)
        total_bytes = self._payloads.disk.total_bytes(self._payloads.root)
        size_bytes = min(self._reserve_bytes, int(total_bytes * HEADROOM_RATIO_MAX))
        if missing and room > max(self._reserve_bytes, self._floor_bytes) + size_bytes:
            try:
                self._payloads.disk.replace(self._reserve, bytes(size_bytes))
            except DiskError:
                self._payloads.disk.unlink(self._reserve)
