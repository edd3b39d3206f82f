"""Fails a run in which anything is restored from the trash, which would otherwise hide the bug.

There are three exceptions:

- The trash restores an object that is dated after its account was created again, and differing
  clocks can give such a date to an object that existed before.
- A copy that left no tombstone may return if some device has that payload damaged. Had it been the
  last copy, `storage.simulation.durability` would have reported its deletion.
- A file that returns because its record arrives late is not counted as a restore.
"""

from __future__ import annotations

from collections.abc import Iterator

from storage.model import account as accounts
from storage.model.object import ObjectRecord, Where
from storage.model.reserved import is_reserved
from storage.model.trash import TABLE, TOTALS, read_entry, read_totals, walk_trash
from storage.simulation.activity import Activity, RunContext
from storage.simulation.faults import Commit
from storage.simulation.inspection import expect, stored_objects
from storage.simulation.stored import Stored


class TrashWatch(Activity):
    """Follows each device's count of restores."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._recreated: dict[str, accounts.AccountRecord] = {}
        self._earlier_writes: dict[bytes, ObjectRecord] = {}

    def check_commit(self, commit: Commit) -> None:
        """Check the changes of a commit; raises ViolationError."""
        for table, key, value in commit.changes:
            if table == accounts.TABLE and value is not None:
                self._follow_account(accounts.read_account(commit.after, key))
            elif table == TABLE and key == TOTALS:
                self._check_restores(commit)

    def _check_restores(self, commit: Commit) -> None:
        restores = read_totals(commit.after).restored - read_totals(commit.before).restored
        if restores <= 0:
            return
        removed = [
            entry for entry in walk_trash(commit.before) if not read_entry(commit.after, entry.name)
        ]
        damaged = {
            record.payload_id
            for snapshot in Stored(self._run.cluster).snapshots.values()
            for _, record in stored_objects(snapshot)
            if record.location.where == Where.DAMAGED
        }
        expected = sum(
            self._is_postdated(entry.write_id)
            or (
                entry.record is not None
                and entry.record.payload_id in damaged
                and not entry.is_replaced
            )
            for entry in removed
        )
        expect(restores <= expected, f"device {commit.device} restores from its trash: {removed}")

    def _is_postdated(self, write_id: bytes) -> bool:
        record = self._earlier_writes.get(write_id)
        return record is not None and record.created > self._recreated[record.account].created

    def _follow_account(self, account: accounts.AccountRecord | None) -> None:
        """When an account is created again, note the writes that it had before."""
        if account is None or account.generation == 1:
            return
        known = self._recreated.get(account.name)
        self._recreated[account.name] = accounts.merge_accounts(known or account, account)
        if known is None or known.generation < account.generation:
            self._earlier_writes |= {
                write_id: record
                for record in self._records()
                if record.account == account.name and not is_reserved(record.container)
                for write_id in (record.write_id, record.payload_id)  # fragments have the second
            }

    def _records(self) -> Iterator[ObjectRecord]:
        for snapshot in Stored(self._run.cluster).snapshots.values():
            yield from (record for _, record in stored_objects(snapshot))
            yield from (entry.record for entry in walk_trash(snapshot) if entry.record)
