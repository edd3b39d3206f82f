"""Lets the grace periods of the first day's parts and tier objects end during the second day.

They last far longer than a simulated day, so otherwise these deletions would meet no fault.
"""

from __future__ import annotations

import sys
from collections.abc import Collection

import trio

from storage.device.transaction import PARTS_GRACE_S
from storage.model.due import TABLE, DueKind, read_due
from storage.model.index import Snapshot
from storage.model.reserved import TIERS
from storage.model.tiers import tier_object_of
from storage.model.timestamp import seconds
from storage.reaper.parts import TIER_AGE_S_MIN
from storage.simulation.activity import SEED_MIN, Activity, RunContext
from storage.simulation.buckets.activity import Buckets
from storage.simulation.cluster import RECLAIM_AGE_S
from storage.simulation.faults import Commit
from storage.simulation.inspection import stored_objects
from storage.simulation.stored import Stored

GRACE_ENDS = "grace periods end under faults"
SHARE = 0.5
SKIP_S_MAX = PARTS_GRACE_S - RECLAIM_AGE_S
"""A tier object that a keeper is just writing must not look abandoned during the day."""
QUIET_S = 1.0
"""For the writes that were under way during the skip, and that now look very old."""
LEAD_S = 2.0
"""From the skip to the end of the first grace period."""
DAY_S_MIN, TIERS_DAY_S_MIN = 4.0, 12.0
"""The sweep of tier objects waits before it deletes one."""
_KINDS = (DueKind.RECLAIM_PARTS, DueKind.RECLAIM_TIER)
_KIND_AT = 8  # see `due_key`


class GracePeriods(Activity):
    """Skips time before the second day, so that the deletions follow at the first day's pace."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._day_s_min = 0.0

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Take part in a share of the runs that delete parts or tier objects."""
        has_garbage = run.cluster.shape.has_tiers or Buckets.is_wanted(run)
        return has_garbage and run.seed >= SEED_MIN and run.draws(GRACE_ENDS, SHARE)

    async def prepare(self, day: int) -> None:
        """Skip to just before the first one ends, unless a second cluster may be copying."""
        cluster = self._run.cluster
        if day == 0 or cluster.second is not None:
            return
        start_s = cluster.true_time_ms / 1000 + LEAD_S
        snapshots = Stored(cluster).snapshots.values()
        ends_s = _due_times(snapshots) or _orphan_times(snapshots)
        skips_s = [end_s - start_s for end_s in ends_s if 0 < end_s - start_s <= SKIP_S_MAX]
        if skips_s:
            cluster.faults.counts[GRACE_ENDS] += 1
            self._run.note("run", f"{GRACE_ENDS}: {min(skips_s):.0f} s pass")
            cluster.let_pass(min(skips_s))
            self._day_s_min = TIERS_DAY_S_MIN if cluster.shape.has_tiers else DAY_S_MIN
            await trio.sleep(QUIET_S)

    async def work(self, day: int) -> None:
        """Give the keepers time for a few rounds."""
        await trio.sleep(self._day_s_min)

    def check_commit(self, commit: Commit) -> None:
        """Count the entries that keepers finish under faults, for the report."""
        if self._day_s_min and not self._run.cluster.faults.is_quiet:
            for table, key, value in commit.changes:
                if table == TABLE and value is None and key[_KIND_AT] in _KINDS:
                    self._run.outcomes[f"under faults: {DueKind(key[_KIND_AT]).name}"] += 1


def _due_times(snapshots: Collection[Snapshot]) -> list[float]:
    """Return when the parts and tier objects of replaced records are deleted."""
    entries = (due for index in snapshots for due in read_due(index, sys.maxsize, sys.maxsize))
    return [due.time_s for due in entries if due.kind in _KINDS]


def _orphan_times(snapshots: Collection[Snapshot]) -> list[float]:
    """Return when the sweep may take the tier objects that no record points to."""
    records = [record for index in snapshots for _, record in stored_objects(index)]
    used = {target.name for target in map(tier_object_of, records) if target is not None}
    return [
        seconds(record.created) + TIER_AGE_S_MIN
        for record in records
        if record.is_data and record.container.startswith(TIERS) and record.name not in used
    ]
