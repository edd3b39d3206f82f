"""The account server: how a device decides on mutations of accounts, and applies them."""

from __future__ import annotations

from storage.device.transaction import Decision, Transaction
from storage.model.account import (
    TABLE,
    AccountRecord,
    account_digest,
    account_range,
    encode_account,
    merge_accounts,
    read_account,
)
from storage.model.mutation import ACCEPTED, PutAccount
from storage.model.row import rows_digest


def put(txn: Transaction, ask: PutAccount) -> Decision:
    """Create an account, or merge the record from another device into the existing one."""
    held = read_account(txn.batch, ask.name_hash)
    record = ask.record if held is None else merge_accounts(held, ask.record)
    if record == held:
        return Decision(ACCEPTED)

    def effect() -> None:
        if held is None or held.id != record.id:
            txn.start_counters(record.id)
        place = account_range(ask.name_hash)
        for one, count in ((held, -1), (record, 1)):
            if one is not None:
                digest = _digest_with_rows(txn, ask.name_hash, one)
                txn.sum_up(place, digest, count if one.alive else 0)
        txn.batch.put(TABLE, ask.name_hash, encode_account(ask.name_hash, record))
        if not txn.is_ahead(record.latest):
            txn.saw(record.latest)

    return Decision(ACCEPTED, effect)


def _digest_with_rows(txn: Transaction, name_hash: bytes, record: AccountRecord) -> int:
    digest = account_digest(name_hash, record)
    if record.alive:
        digest ^= rows_digest(record.id, txn.counters(record.id))
    return digest
