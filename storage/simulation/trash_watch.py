"""Fails a run in which anything is restored from the trash, which would otherwise hide the bug.

There is one exception. The trash restores an object that is dated after its account was created
again, and a clock that is ahead can give such a date to an object from before the deletion.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from storage.model import account as accounts
from storage.model.object import ObjectRecord
from storage.model.reserved import is_reserved
from storage.model.timestamp import ZERO
from storage.model.trash import ENTRIES, TABLE, TOTALS, read_entry, read_totals, walk_trash
from storage.simulation.activity import Activity, RunContext
from storage.simulation.faults import Commit
from storage.simulation.inspection import expect, stored_objects
from storage.simulation.stored import Stored


class TrashWatch(Activity):
    """Follows each device's count of restores."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._recreations: set[tuple[str, int, bytes]] = set()
        self._postdated: set[bytes] = set()
        self._expected: Counter[int] = Counter()

    def check_commit(self, commit: Commit) -> None:
        """Check the changes of a commit; raises ViolationError."""
        for table, key, value in commit.changes:
            if value is not None and table == accounts.TABLE:
                self._follow_account(accounts.read_account(commit.after, key))
        keys = [key for table, key, _ in commit.changes if table == TABLE]
        if (
            TOTALS in keys
            and not commit.is_replay
            and (restored := read_totals(commit.after).restored)
        ):
            names = [key.removeprefix(ENTRIES) for key in keys if key.startswith(ENTRIES)]
            entries = [entry for name in names if (entry := read_entry(commit.before, name))]
            self._expected[commit.device] += min(
                sum(entry.write_id in self._postdated for entry in entries),
                restored - read_totals(commit.before).restored,
            )
            expect(
                restored <= self._expected[commit.device],
                f"device {commit.device} restores from its trash: {entries}",
            )

    def _follow_account(self, account: accounts.AccountRecord | None) -> None:
        """When an account is created again, note the existing writes that have a later date."""
        if account is None or not account.alive:
            return
        recreation = account.name, account.generation, account.deleted
        was_deleted = account.generation > 1 or account.deleted != ZERO
        if was_deleted and recreation not in self._recreations:
            self._recreations.add(recreation)
            self._postdated |= {
                record.write_id
                for record in self._records()
                if record.account == account.name
                and not is_reserved(record.container)
                and record.created > max(account.created, account.deleted)
            }

    def _records(self) -> Iterator[ObjectRecord]:
        for snapshot in Stored(self._run.cluster).snapshots.values():
            yield from (record for _, record in stored_objects(snapshot))
            yield from (entry.record for entry in walk_trash(snapshot) if entry.record)
