"""The mutations that a device's writer accepts, and its answers.

A *group* of mutations is atomic on its device: either all are applied in one transaction, or none.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import Any, NamedTuple

from storage.model.account import AccountRecord
from storage.model.container import ContainerRecord
from storage.model.event import Event
from storage.model.fragments import Fragment
from storage.model.object import ObjectRecord
from storage.model.row import Row
from storage.model.timestamp import ZERO, Timestamp

GROUP_SIZE_BYTES_MAX = 2 * 1024 * 1024


class Authority(IntEnum):
    """Who vouches for a record. Decides what it must be newer than, and which locks it may pass."""

    CLIENT = 0  # a new write: must be newer than everything present; passes no lock
    BYPASS = 1  # the same, but may bypass a retention of mode GOVERNANCE
    PEER = 2  # another replica has it: sorted in among the present records
    MAJORITY = 3  # a majority has it, or enough voters to have judged all locks already


class PutObject(NamedTuple):
    """Store a record (data, delete marker or tombstone) and, if it is small, its payload.

    Attributes:
        policy: storage policy.
        name_hash: the hash of account, container and object.
        record: with the location of the payload on this device.
        payload: the bytes, if the location is inline. If it is a file that was not published, its
            image, which the device appends to a pack; that needs the feature `packs`.
        expected: if given, the `changed` of the version that the writer judged; `ZERO` if it saw
            none. For a tombstone, that is the version to delete; otherwise the current version.
        null_id: `null_id_of` the null version that the writer saw; empty for none. The writer
            updates that version's row among the versions. None if the writer updates no such rows;
            then the device refuses the write if the name may have some.
        leaves: only with a tombstone, if given: the `changed` of the version that becomes current.
        authority: see `Authority`.
        ballot: the ballot of the round of agreement that the write belongs to; empty for none. See
            `Promise`.
    """

    policy: int
    name_hash: bytes
    record: ObjectRecord
    payload: bytes | memoryview = b""
    expected: bytes | None = None
    null_id: bytes | None = None
    leaves: bytes | None = None
    authority: int = Authority.CLIENT
    ballot: bytes = b""


class AmendObject(NamedTuple):
    """Replace the metadata of one version; its payload stays.

    Attributes:
        record: the complete new record; its location is ignored.
        expected: the `changed` that the version must have.
        is_current: whether the version must be the current one, or must not be.
        authority: see `Authority`.
        ballot: as in `PutObject`.
    """

    policy: int
    name_hash: bytes
    record: ObjectRecord
    expected: bytes
    is_current: bool = True
    authority: int = Authority.CLIENT
    ballot: bytes = b""


class WithdrawObject(NamedTuple):
    """Take back a record that did not reach its majority, if it is unchanged since."""

    policy: int
    name_hash: bytes
    write_id: bytes
    changed: Timestamp


class MarkDamaged(NamedTuple):
    """Quarantine a payload that failed its check; the record keeps its timestamp.

    The device first checks the payload itself. It may have been repaired meanwhile, or the reader's
    memory may be faulty.

    Attributes:
        block: where the damage was found. The device reads `storage.device.payload.LOOK_BLOCKS`
            blocks from there.
    """

    policy: int
    name_hash: bytes
    write_id: bytes
    block: int = 0


class DiscardPayload(NamedTuple):
    """Remove a published payload file that no record will name."""

    policy: int
    name_hash: bytes
    write_id: bytes


class PutRow(NamedTuple):
    """Store a listing row of a container or an account.

    Attributes:
        account_hash: name hash of the account.
        owner_hash: name hash of the container; for a row of an account, that of the account again.
        owner_id: id that the living owner must have; or the id of a container's versions.
        row: the row; of several rows of a name, the one with the newest timestamp wins.
        judged: the container's `latest` as the writer knew it. The row is refused if versioning was
            switched, or the shard map changed, since. Empty if that does not matter.
    """

    account_hash: bytes
    owner_hash: bytes
    owner_id: bytes
    name: str
    row: Row
    judged: bytes = b""


class WithdrawRow(NamedTuple):
    """Take back the row of a record that did not reach its majority."""

    account_hash: bytes
    owner_hash: bytes
    owner_id: bytes
    name: str
    timestamp: Timestamp


class PutContainer(NamedTuple):
    """Store a container's record, unless something newer is known.

    Attributes:
        expected: if given, the `latest` that the present record must have; `ZERO` for no record.
        is_decided: whether a majority holds the record, so that no promise prevents storing it,
            and the ban of an earlier deletion ends.
        ballot: as in `PutObject`.
    """

    account_hash: bytes
    name_hash: bytes
    record: ContainerRecord
    expected: bytes | None = None
    is_decided: bool = False
    ballot: bytes = b""


class DeleteContainer(NamedTuple):
    """Delete an empty container that has only this replica."""

    account_hash: bytes
    name_hash: bytes
    id: bytes
    timestamp: Timestamp


class PutAccount(NamedTuple):
    """Create an account, merge metadata into it, or mark it deleted."""

    name_hash: bytes
    record: AccountRecord


class ClearOutbox(NamedTuple):
    """Remove an outbox entry that was delivered, unless it changed meanwhile."""

    key: bytes
    stamp: bytes


class ClearDue(NamedTuple):
    """Remove an entry of `due` that was handled."""

    key: bytes


class ForgetObject(NamedTuple):
    """Remove the tombstone of a version, once every voter has it."""

    policy: int
    name_hash: bytes
    version_id: bytes
    changed: Timestamp


class ForgetRow(NamedTuple):
    """Remove a deleted row, once every voter has it."""

    owner_hash: bytes
    owner_id: bytes
    name: str
    timestamp: Timestamp


class Prove(NamedTuple):
    """Record in the ledger when the ranges of a ring were verified; see `storage.device.ledger`."""

    key: bytes
    dates: bytes


class OweEvent(NamedTuple):
    """Store the event that the group's record causes, to deliver it to subscribers."""

    event: Event


class ClearEvents(NamedTuple):
    """Remove delivered events, by their numbers on the device."""

    numbers: tuple[int, ...]


class WithdrawEvent(NamedTuple):
    """Take back the event of a write that failed."""

    event_id: bytes


class UpdateChangeLog(NamedTuple):
    """Clear keys of `storage.device.change_log`. A token opens it, and an empty one closes it."""

    cleared: Sequence[bytes]
    token: bytes | None = None
    accounts: Sequence[str] = ()


class LogVersions(NamedTuple):
    """Add versions of an object to the change log, if it is open. Needs the feature `site-marks`.

    Attributes:
        versions: the id of each, with the timestamp of its last change.
    """

    account: str
    container: str
    name: str
    versions: Sequence[tuple[bytes, Timestamp]]


class PutFragment(NamedTuple):
    """Record a fragment whose archive is published. From then on the fragment is durable."""

    fragment: Fragment


class PackFragment(NamedTuple):
    """Append a fragment to a pack, and record it. It needs the feature `packs`.

    Attributes:
        image: the bytes that its file would have, except for `trailer`.
        is_data: false if it may use the space that ordinary data leaves free.
        may_defer: whether another commit follows soon, which can index it without a further sync.
        trailer: the end of the image, which saves copying a fragment just to extend it.
    """

    fragment: Fragment
    image: bytes | memoryview
    is_data: bool = True
    may_defer: bool = False
    trailer: bytes = b""


class DropFragments(NamedTuple):
    """Remove the fragments that a device has of a write.

    Attributes:
        number: if given, remove only the fragment with this number.
    """

    policy: int
    name_hash: bytes
    write_id: bytes
    number: int | None = None


class MarkFragmentDamaged(NamedTuple):
    """Quarantine a fragment whose archive failed its check or is missing.

    The device first checks the archive itself, starting at `block`; see `MarkDamaged`.
    """

    policy: int
    name_hash: bytes
    write_id: bytes
    number: int
    block: int = 0


class ClearFragmentDebt(NamedTuple):
    """Remove the note that a write's fragments must be checked, unless there is a new reason.

    Attributes:
        stamp: the stamp of the debt when it was read.
    """

    key: bytes
    stamp: bytes


class Promise(NamedTuple):
    """Promise to take nothing for a name that is older than the ballot of a round of agreement.

    Attributes:
        ballot: greater than any that was promised before.
        is_deletion: only for a container, which then accepts no rows until it gets a decided record
            that is not older than the ballot, or is created again.
    """

    key: bytes
    ballot: Timestamp
    is_deletion: bool = False


class DropCollection(NamedTuple):
    """Remove a container or account that other devices hold: some of its rows, and last the record.

    The answer's detail is zero once everything is removed.

    Attributes:
        name_hash: the hash of the container or account.
        latest: the latest timestamp that its record must have.
    """

    name_hash: bytes
    latest: Timestamp


class OweListing(NamedTuple):
    """Note that names in some ranges may be missing in listings; see `storage.updater.unlisted`.

    Attributes:
        policy: storage policy.
        ranges: their numbers.
    """

    policy: int
    ranges: tuple[int, ...]


class OweRow(NamedTuple):
    """Note that the row of a write may be missing in the listing. `ClearDue` removes the note.

    Attributes:
        key: the key of the note; see `storage.model.due.owed_row_key`.
        container: its name.
        created: timestamp of the version that was written.
    """

    key: bytes
    account: str
    container: str
    container_id: bytes
    name: str
    created: Timestamp


class PutStretch(NamedTuple):
    """Store names as another device has them; see `storage.object.stretch`.

    Names of which the device has anything already are left unchanged.

    Attributes:
        entries: packed.
        is_decided: whether a majority has the same records; otherwise a promise keeps them out.
    """

    entries: bytes
    is_decided: bool


class PutRows(NamedTuple):
    """Store neighbouring rows of a container as another device has them, in a range without rows.

    Attributes:
        account_hash: name hash of the account.
        owner_hash: name hash of the container.
        owner_id: as in `PutRow`.
        digest: the digest of all these rows together, as others have them; if it differs, the
            answer is a conflict.
        entries: packed; see `storage.container.stretch`.
    """

    account_hash: bytes
    owner_hash: bytes
    owner_id: bytes
    digest: bytes
    entries: bytes


class CopyRows(NamedTuple):
    """Store rows of a shard's sources in that shard, unless it has newer ones.

    Attributes:
        owner_id: as in `PutRow`.
        judged: as in `PutRow`.
        rows: pairs of a name and the fields of its row, each name once.
    """

    account_hash: bytes
    owner_hash: bytes
    owner_id: bytes
    judged: bytes
    rows: tuple[tuple[bytes, tuple[Any, ...]], ...]


class PurgeRows(NamedTuple):
    """Remove some rows of a root or shard that a majority has agreed to retire."""

    name_hash: bytes


class SumSubranges(NamedTuple):
    """Adds the next names of a policy to the sums of their subranges."""

    policy: int


class TrashObject(NamedTuple):
    """`WithdrawObject` into the trash. Like the next three, it needs the feature `trash`."""

    policy: int
    name_hash: bytes
    write_id: bytes
    changed: Timestamp


class TrashFragments(NamedTuple):
    """`DropFragments` into the trash."""

    policy: int
    name_hash: bytes
    write_id: bytes
    number: int | None = None


class RestoreObject(NamedTuple):
    """Store a record whose payload is in the trash.

    Attributes:
        is_listed: whether it may have a version row.
        is_restored_elsewhere: whether to remove its inferred tombstone even without a usable copy.
    """

    policy: int
    name_hash: bytes
    record: ObjectRecord
    is_listed: bool = False
    is_restored_elsewhere: bool = False


class RestoreFragment(NamedTuple):
    """Take the fragment with this file name out of the trash."""

    name: bytes


class WriteEarly(NamedTuple):
    """A hint that stores nothing; see `storage.writer.early_writes`."""

    name: bytes
    image: bytes | memoryview


# A mutation's position in this union is its kind on the wire, so only append.
Mutation = (
    PutObject
    | AmendObject
    | WithdrawObject
    | MarkDamaged
    | DiscardPayload
    | PutRow
    | PutContainer
    | DeleteContainer
    | PutAccount
    | ClearOutbox
    | ClearDue
    | ForgetObject
    | ForgetRow
    | Prove
    | WithdrawRow
    | OweEvent
    | ClearEvents
    | WithdrawEvent
    | PutFragment
    | DropFragments
    | MarkFragmentDamaged
    | ClearFragmentDebt
    | Promise
    | DropCollection
    | OweListing
    | PutStretch
    | PutRows
    | OweRow
    | CopyRows
    | PurgeRows
    | SumSubranges
    | PackFragment
    | UpdateChangeLog
    | TrashObject
    | TrashFragments
    | RestoreObject
    | RestoreFragment
    | LogVersions
    | WriteEarly
)


class Status(IntEnum):
    """The result of a mutation."""

    ACCEPTED = 0  # for a client's record, `detail` is the timestamp of the one that it replaced
    STALE = 1  # there is something newer; `detail` is its timestamp
    CONFLICT = 2  # the present state is not the expected one; `detail` is the present one
    GONE = 3  # the row's owner was deleted, or was deleted and created again
    NOT_EMPTY = 4
    MISSING = 5
    FULL = 6
    DAMAGED = 7  # the index failed a check; the device is at fault
    SKIPPED = 8  # another mutation of the group was refused
    LOCKED = 9  # object lock protects what would be deleted
    VERSIONED = 10  # the name has versions, but the writer does not update their rows
    PROMISED = 11  # a round with a greater ballot has a promise; `detail` is that ballot
    BANNED = 12  # the row's container is about to be deleted
    AHEAD = 13  # the timestamp is in the future: one of the two clocks is wrong
    OUTDATED = 14  # versioning or the shard map changed, and the writer did not know
    REPLACED = 15  # a reader stored it first, and it was replaced; `detail` is of what replaced it
    REVOKED = 16  # the record needs a master key that a rotation has replaced


class Outcome(NamedTuple):
    """The answer to one mutation.

    Attributes:
        status: see `Status`.
        detail: a timestamp, if the status has one.
    """

    status: int
    detail: bytes = ZERO


ACCEPTED = Outcome(Status.ACCEPTED)
