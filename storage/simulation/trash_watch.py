"""Fails a run in which anything is restored from the trash, which would otherwise hide the bug."""

from __future__ import annotations

from storage.model.trash import ENTRIES, TABLE, TOTALS, read_entry, read_totals
from storage.simulation.activity import Activity
from storage.simulation.faults import Commit
from storage.simulation.inspection import expect


class TrashWatch(Activity):
    """Follows each device's count of restores."""

    def check_commit(self, commit: Commit) -> None:
        """Check the changes of a commit; raises ViolationError."""
        keys = [key for table, key, _ in commit.changes if table == TABLE]
        if (
            TOTALS in keys
            and not commit.is_replay
            and (restored := read_totals(commit.after).restored)
        ):
            names = [key.removeprefix(ENTRIES) for key in keys if key.startswith(ENTRIES)]
            entries = [read_entry(commit.before, name) for name in names]
            expect(not restored, f"device {commit.device} restores from its trash: {entries}")
