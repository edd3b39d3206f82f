"""The function that decides on each kind of mutation. Those of bookkeeping are defined here."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import storage.account.server
import storage.container.server
import storage.container.shards
import storage.container.stretch
import storage.object.fragment_server
import storage.object.server
import storage.object.stretch
import storage.object.subranges
import storage.object.trash_server
from storage.device.events import append_event, remove_events, withdraw_event
from storage.device.transaction import Decision, Transaction
from storage.model.checksum import pack
from storage.model.due import DueKind
from storage.model.mutation import (
    ACCEPTED,
    AmendObject,
    ClearDue,
    ClearEvents,
    ClearFragmentDebt,
    ClearOutbox,
    CopyRows,
    DeleteContainer,
    DiscardPayload,
    DropCollection,
    DropFragments,
    ForgetObject,
    ForgetRow,
    LogVersions,
    MarkDamaged,
    MarkFragmentDamaged,
    Outcome,
    OweEvent,
    OweListing,
    OweRow,
    PackFragment,
    Promise,
    Prove,
    PurgeRows,
    PutAccount,
    PutContainer,
    PutFragment,
    PutObject,
    PutRow,
    PutRows,
    PutStretch,
    RestoreFragment,
    RestoreObject,
    Status,
    SumSubranges,
    TrashFragments,
    TrashObject,
    UpdateChangeLog,
    WithdrawEvent,
    WithdrawObject,
    WithdrawRow,
    WriteEarly,
)
from storage.model.sums import ring_key


def _clear_outbox(txn: Transaction, ask: ClearOutbox) -> Decision:
    if txn.owed(ask.key) != ask.stamp:
        return Decision(Outcome(Status.MISSING))
    return Decision(ACCEPTED, lambda: txn.clear_outbox(ask.key))


def _clear_due(txn: Transaction, ask: ClearDue) -> Decision:
    return Decision(ACCEPTED, lambda: txn.delete("due", ask.key))


def _prove(txn: Transaction, ask: Prove) -> Decision:
    value = pack(ask.key, ask.dates)
    return Decision(ACCEPTED, lambda: txn.batch.put("ledger", ask.key, value))


def _owe_event(txn: Transaction, ask: OweEvent) -> Decision:
    return Decision(ACCEPTED, lambda: append_event(txn.batch, ask.event))


def _clear_events(txn: Transaction, ask: ClearEvents) -> Decision:
    return Decision(ACCEPTED, lambda: remove_events(txn.batch, ask.numbers))


def _withdraw_event(txn: Transaction, ask: WithdrawEvent) -> Decision:
    return Decision(ACCEPTED, lambda: withdraw_event(txn.batch, ask.event_id))


def _update_change_log(txn: Transaction, ask: UpdateChangeLog) -> Decision:
    return Decision(ACCEPTED, lambda: txn.changes.update(ask.cleared, ask.token, ask.accounts))


def _owe_listing(txn: Transaction, ask: OweListing) -> Decision:
    def effect() -> None:
        for number in ask.ranges:
            subject = ring_key(ask.policy) + number.to_bytes(2)
            txn.remind(0, DueKind.LIST, subject, (ask.policy, number))

    return Decision(ACCEPTED, effect)


def _owe_row(txn: Transaction, ask: OweRow) -> Decision:
    return Decision(ACCEPTED, lambda: txn.batch.put("due", ask.key, pack(ask.key, ask[1:])))


def _promise(txn: Transaction, ask: Promise) -> Decision:
    if txn.is_ahead(ask.ballot):
        return Decision(Outcome(Status.AHEAD))
    held = txn.promised(ask.key)
    if held >= ask.ballot:
        return Decision(Outcome(Status.PROMISED, held))
    return Decision(ACCEPTED, lambda: txn.promise(ask.key, ask.ballot, is_deletion=ask.is_deletion))


SERVERS: dict[type, Callable[[Transaction, Any], Decision]] = {
    PutObject: storage.object.server.put,
    AmendObject: storage.object.server.amend,
    WithdrawObject: storage.object.server.withdraw,
    MarkDamaged: storage.object.server.mark_damaged,
    DiscardPayload: storage.object.server.discard_payload,
    ForgetObject: storage.object.server.forget,
    PutRow: storage.container.server.put_row,
    ForgetRow: storage.container.server.forget_row,
    DropCollection: storage.container.server.drop,
    WithdrawRow: storage.container.server.withdraw_row,
    PutContainer: storage.container.server.put,
    DeleteContainer: storage.container.server.delete,
    PutAccount: storage.account.server.put,
    ClearOutbox: _clear_outbox,
    ClearDue: _clear_due,
    Prove: _prove,
    OweEvent: _owe_event,
    OweListing: _owe_listing,
    OweRow: _owe_row,
    ClearEvents: _clear_events,
    WithdrawEvent: _withdraw_event,
    UpdateChangeLog: _update_change_log,
    LogVersions: lambda _txn, _ask: Decision(ACCEPTED),  # the writer logs what is accepted
    WriteEarly: lambda _txn, _ask: Decision(ACCEPTED),  # a busy disk ignores the hint
    PutFragment: storage.object.fragment_server.put,
    PackFragment: storage.object.fragment_server.put_packed,
    DropFragments: storage.object.fragment_server.drop,
    MarkFragmentDamaged: storage.object.fragment_server.mark_damaged,
    ClearFragmentDebt: storage.object.fragment_server.clear_debt,
    Promise: _promise,
    PutStretch: storage.object.stretch.put,
    PutRows: storage.container.stretch.put,
    CopyRows: storage.container.shards.copy,
    PurgeRows: storage.container.shards.purge,
    SumSubranges: storage.object.subranges.advance,
    TrashObject: storage.object.server.withdraw,
    TrashFragments: storage.object.fragment_server.drop,
    RestoreObject: storage.object.trash_server.restore_object,
    RestoreFragment: storage.object.trash_server.restore_fragment,
}
