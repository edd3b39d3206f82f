"""The container server: decides on and applies mutations of containers, and of all listing rows."""

from __future__ import annotations

from functools import partial
from itertools import islice

from blake3 import blake3

from storage.device.transaction import Decision, Transaction
from storage.model.account import TABLE as ACCOUNTS
from storage.model.account import AccountRecord, account_digest, account_range, read_account
from storage.model.container import (
    RECORD_VERSION,
    TABLE,
    ContainerRecord,
    container_digest,
    container_range,
    encode_container,
    newer_container,
    read_container,
)
from storage.model.due import DueKind
from storage.model.mutation import (
    ACCEPTED,
    DeleteContainer,
    DropCollection,
    ForgetRow,
    Outcome,
    PutContainer,
    PutRow,
    Status,
    WithdrawRow,
)
from storage.model.row import (
    Counters,
    Row,
    read_row,
    remove_row,
    rows_digest,
    scan_rows,
    write_row,
)
from storage.model.shards import has_current_rows, is_plain, refuses_rows
from storage.model.timestamp import ZERO
from storage.model.version_rows import versions_id

DROPPED_ROWS_MAX = 500


def put(txn: Transaction, ask: PutContainer) -> Decision:
    """Store a new state of a container, from a round of agreement or copied from another device."""
    held, record = read_container(txn.batch, ask.name_hash), ask.record
    latest = ZERO if held is None else held.latest
    is_stale = held is not None and newer_container(held, record) is held
    if is_stale and ask.is_decided and ZERO < txn.banned_since(ask.name_hash) <= record.latest:
        return Decision(ACCEPTED, lambda: _update_promise(txn, ask))
    if record == held:
        return Decision(ACCEPTED)
    if ask.expected is not None and ask.expected != latest:
        return Decision(Outcome(Status.CONFLICT, latest))
    if is_stale:
        return Decision(Outcome(Status.STALE, latest))
    promised = txn.promised(ask.name_hash)
    if txn.is_ahead(record.latest) and not ask.is_decided:
        return Decision(Outcome(Status.AHEAD))
    is_overtaken = record.latest < promised and not ask.is_decided
    if ask.ballot != promised if ask.ballot else is_overtaken:
        return Decision(Outcome(Status.PROMISED, promised))

    def effect() -> None:
        if promised != ZERO:
            _update_promise(txn, ask)
        if held is None or held.id != record.id:
            txn.start_counters(record.id)
            txn.start_counters(versions_id(record.id))
        _store(txn, ask.account_hash, ask.name_hash, held, record)

    return Decision(ACCEPTED, effect)


def _update_promise(txn: Transaction, ask: PutContainer) -> None:
    """Remove what a record makes unnecessary: the ban on new rows, and the promise.

    A newer record does not lift the ban until a majority holds it. Until then, a reader may still
    complete the deletion from a tombstone on another device.
    """
    banned = txn.banned_since(ask.name_hash)
    if banned > (ask.record.latest if ask.is_decided else ask.record.created):
        return
    if ask.record.latest >= txn.promised(ask.name_hash):
        txn.keep_promise(ask.name_hash)
    elif banned != ZERO:
        txn.lift_ban(ask.name_hash)


def delete(txn: Transaction, ask: DeleteContainer) -> Decision:
    """Mark an empty container as deleted; from then on it accepts no rows."""
    held = read_container(txn.batch, ask.name_hash)
    if held is None or held.id != ask.id:
        return Decision(Outcome(Status.MISSING))
    if held.deleted == ask.timestamp:
        return Decision(ACCEPTED)
    if not held.alive:
        return Decision(Outcome(Status.MISSING))
    if held.changed >= ask.timestamp:
        return Decision(Outcome(Status.STALE, held.changed))
    if not is_plain(held):  # this device cannot tell whether the shards are empty
        return Decision(Outcome(Status.CONFLICT, held.latest))
    if _has_rows(txn, held):
        return Decision(Outcome(Status.NOT_EMPTY))
    record = held._replace(deleted=ask.timestamp)
    return Decision(ACCEPTED, lambda: _store(txn, ask.account_hash, ask.name_hash, held, record))


def _has_rows(txn: Transaction, record: ContainerRecord) -> bool:
    """Tell whether a container has objects, older versions or delete markers."""
    return any(txn.counters(owner).rows for owner in (record.id, versions_id(record.id)))


def put_row(txn: Transaction, ask: PutRow) -> Decision:
    """Store a row if it is newer than the existing one, and update the counters.

    A row that is not newer is accepted but changes nothing; the outcome's detail is then the newer
    timestamp. A row from the future is refused. If a node's clock was off and left such a row, the
    next report to the account replaces it.
    """
    if txn.is_ahead(ask.row.timestamp):
        return Decision(Outcome(Status.AHEAD))
    is_account = ask.owner_hash == ask.account_hash
    owner = (read_account if is_account else read_container)(txn.batch, ask.owner_hash)
    # A deleted account still needs its listing: for the reaper, and in case it is created again.
    if owner is None or not (is_account or owner.alive or ask.row.deleted):
        return Decision(Outcome(Status.GONE))
    if not (is_account or ask.row.deleted) and txn.banned_since(ask.owner_hash) > owner.created:
        return Decision(Outcome(Status.BANNED))
    is_version = not is_account and ask.owner_id == versions_id(owner.id)
    if not is_version and ask.owner_id != owner.id:
        return Decision(Outcome(Status.GONE))
    if isinstance(owner, ContainerRecord) and _is_outdated(owner, ask.judged):
        return Decision(Outcome(Status.OUTDATED))
    name = ask.name.encode()
    held = read_row(txn.batch, ask.owner_id, name)
    is_mistaken = is_account and held is not None and txn.is_future(held.timestamp)
    if held is not None and held.timestamp >= ask.row.timestamp and not is_mistaken:
        return Decision(Outcome(Status.ACCEPTED, held.timestamp))
    return Decision(ACCEPTED, partial(_store_row, txn, ask, owner, name, held, txn.row_changes))


def _is_outdated(owner: ContainerRecord, judged: bytes) -> bool:
    """Return whether a row's writer missed a change of versioning or of the shard map."""
    if judged and owner.versioned_since > judged:
        return True
    return owner.version != RECORD_VERSION and refuses_rows(owner, judged)


def _store_row(
    txn: Transaction,
    ask: PutRow,
    owner: ContainerRecord | AccountRecord,
    name: bytes,
    held: Row | None,
    row_changes: int,
) -> None:
    """Store a row in place of `held`, which was read when the transaction had `row_changes`."""
    if txn.row_changes != row_changes:  # an earlier mutation of the group may have changed it
        current = read_row(txn.batch, ask.owner_id, name)
        if current is not None and current != held and current.timestamp >= ask.row.timestamp:
            return
        held = current
    _replace_row(txn, owner, ask.owner_hash, ask.owner_id, name, held, ask.row)
    write_row(txn.batch, ask.owner_id, name, ask.row)
    txn.saw(ask.row.timestamp)
    if ask.row.deleted:
        reclaim_row(txn, owner, ask.owner_id, ask.name, ask.row.timestamp)
    if isinstance(owner, ContainerRecord):
        owe_report(txn, owner, ask.account_hash, ask.owner_hash, ask.row.timestamp)


def reclaim_row(
    txn: Transaction,
    owner: ContainerRecord | AccountRecord,
    owner_id: bytes,
    name: str,
    timestamp: bytes,
) -> None:
    """Schedule the removal of a deleted row, for when it is old enough."""
    subject = blake3(owner_id + name.encode()).digest(16)
    container = owner.name if isinstance(owner, ContainerRecord) else ""
    account = owner.account if isinstance(owner, ContainerRecord) else owner.name
    names = (account, container, owner_id, name)
    txn.reclaim_later(DueKind.RECLAIM_ROW, subject, timestamp, names)


def withdraw_row(txn: Transaction, ask: WithdrawRow) -> Decision:
    """Remove the row of a failed write; if the device does not hold it, do nothing."""
    name = ask.name.encode()
    held = read_row(txn.batch, ask.owner_id, name)
    if held is None or held.timestamp != ask.timestamp:
        return Decision(ACCEPTED)

    def effect() -> None:
        owner = _owner(txn, ask.owner_hash)
        _remove_row(txn, ask, held)
        if isinstance(owner, ContainerRecord) and ask.owner_id in (owner.id, versions_id(owner.id)):
            owe_report(txn, owner, ask.account_hash, ask.owner_hash, ask.timestamp)

    return Decision(ACCEPTED, effect)


def forget_row(txn: Transaction, ask: ForgetRow) -> Decision:
    """Remove a deleted row for good, unless its name has been used again."""
    name = ask.name.encode()
    held = read_row(txn.batch, ask.owner_id, name)
    if held is None or not held.deleted or held.timestamp != ask.timestamp:
        return Decision(Outcome(Status.MISSING))
    return Decision(ACCEPTED, lambda: _remove_row(txn, ask, held))


def _remove_row(txn: Transaction, request: WithdrawRow | ForgetRow, row: Row) -> None:
    """Remove a row, unless an earlier mutation of the group has changed it."""
    owner_hash, owner_id, name = request.owner_hash, request.owner_id, request.name.encode()
    if read_row(txn.batch, owner_id, name) == row:
        _replace_row(txn, _owner(txn, owner_hash), owner_hash, owner_id, name, row, None)
        remove_row(txn.batch, owner_id, name)


def drop(txn: Transaction, ask: DropCollection) -> Decision:
    """Remove a container or account from a device that is no longer one of its voters."""
    owner = _owner(txn, ask.name_hash)
    if owner is None:
        return Decision(ACCEPTED)
    if owner.latest != ask.latest:
        return Decision(Outcome(Status.STALE, owner.latest))
    is_container = isinstance(owner, ContainerRecord)
    ids = (owner.id, versions_id(owner.id)) if is_container else (owner.id,)
    rows: list[tuple[bytes, bytes, Row]] = []
    for owner_id in ids:
        some = islice(scan_rows(txn.batch, owner_id, b""), DROPPED_ROWS_MAX - len(rows))
        rows += [(owner_id, name, row) for name, row in some]
    is_last = len(rows) < DROPPED_ROWS_MAX

    def effect() -> None:
        for owner_id, name, row in rows:
            _replace_row(txn, owner, ask.name_hash, owner_id, name, row, None)
            remove_row(txn.batch, owner_id, name)
        if is_last:
            _forget(txn, ask.name_hash, owner)
            for owner_id in ids:
                txn.drop_counters(owner_id)

    return Decision(ACCEPTED if is_last else Outcome(Status.ACCEPTED, owner.latest), effect)


def _forget(txn: Transaction, name_hash: bytes, owner: ContainerRecord | AccountRecord) -> None:
    """Remove a record that has no rows left."""
    if isinstance(owner, ContainerRecord):
        table, place = TABLE, container_range(name_hash)
        digest = _digest_with_rows(txn, name_hash, owner)
    else:
        table, place = ACCOUNTS, account_range(name_hash)
        digest = account_digest(name_hash, owner)
        if owner.alive:
            digest ^= rows_digest(owner.id, txn.counters(owner.id))
    txn.sum_up(place, digest, -1 if owner.alive else 0)
    txn.batch.delete(table, name_hash)


def _owner(txn: Transaction, name_hash: bytes) -> ContainerRecord | AccountRecord | None:
    """Return the container or the account with a hash; no hash belongs to both."""
    return read_container(txn.batch, name_hash) or read_account(txn.batch, name_hash)


def _replace_row(
    txn: Transaction,
    owner: ContainerRecord | AccountRecord | None,
    owner_hash: bytes,
    owner_id: bytes,
    name: bytes,
    held: Row | None,
    row: Row | None,
) -> None:
    """Update the counters for a row that replaces another one."""
    txn.row_changes += 1
    after = txn.counters(owner_id).replace(name, held, row)
    recount(txn, owner, owner_hash, owner_id, after)


def recount(
    txn: Transaction,
    owner: ContainerRecord | AccountRecord | None,
    owner_hash: bytes,
    owner_id: bytes,
    after: Counters,
) -> None:
    """Store the new counters of a collection, and add current rows to the sum of its range."""
    before = txn.counters(owner_id)
    txn.set_counters(owner_id, after)
    if owner is None or not owner.alive:
        return
    change = rows_digest(owner_id, before) ^ rows_digest(owner_id, after)
    if isinstance(owner, AccountRecord):
        if owner.id == owner_id:
            txn.sum_up(account_range(owner_hash), change, 0)
    elif owner_id in (owner.id, versions_id(owner.id)) and (
        owner.version == RECORD_VERSION or has_current_rows(owner)
    ):
        txn.sum_up(container_range(owner_hash), change, 0)


def owe_report(
    txn: Transaction, record: ContainerRecord, account_hash: bytes, name_hash: bytes, stamp: bytes
) -> None:
    """Note that the account must receive a report of what the container holds.

    The key begins with the account's hash, so that a reader finds all missing reports of an
    account.
    """
    txn.owe(account_hash + name_hash, stamp, record.account, record.name)


def _store(
    txn: Transaction,
    account_hash: bytes,
    name_hash: bytes,
    held: ContainerRecord | None,
    record: ContainerRecord,
) -> None:
    place = container_range(name_hash)
    for one, count in ((held, -1), (record, 1)):
        if one is not None:
            txn.sum_up(place, _digest_with_rows(txn, name_hash, one), count if one.alive else 0)
    txn.batch.put(TABLE, name_hash, encode_container(name_hash, record))
    txn.saw(record.latest)
    txn.has_shards |= not is_plain(record)
    owe_report(txn, record, account_hash, name_hash, record.latest)


def _digest_with_rows(txn: Transaction, name_hash: bytes, record: ContainerRecord) -> int:
    digest = container_digest(name_hash, record)
    if has_current_rows(record):
        for owner_id in (record.id, versions_id(record.id)):
            digest ^= rows_digest(owner_id, txn.counters(owner_id))
    return digest
