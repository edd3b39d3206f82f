"""Shrinks the pages of background work, because a simulated store never fills a real one.

Code that stops after its first page, or skips an entry between two, may conclude that nothing
refers to some data, and delete it.
"""

from __future__ import annotations

from storage.simulation.activity import Activity, RunContext
from storage.simulation.patches import replace_constants

SHARE = 0.2
LIMITS: dict[str, dict[str, int]] = {
    "device.comparison": {"NAMES_MAX": 2, "COLLECTIONS_MAX": 2},
    "device.container_names": {"ENTRIES_A_PAGE": 3},
    "device.ledger": {"NAMES_MAX": 2},
    "ledger.entries": {"COLLECTIONS_MAX": 2},
    "proxy.hidden_containers": {"_PAGE": 2},
    "proxy.multipart.part_reclaim": {"_PAGE": 1},
    "proxy.multipart.parts": {"_PAGE": 2},
    "proxy.objects.refunds": {"PAGE": 2, "_PARTS_PAGE": 2},
    "reaper.due": {"PAGE": 32},
    "reaper.parts": {
        "CONTAINERS_PER_ROUND": 8,
        "UPLOADS_PER_ROUND": 2,
        "TIER_OBJECTS_PER_ROUND": 4,
    },
    "reaper.reaper": {"PAGE": 2},
    "reconstructor.reconstructor": {"PAGE": 3},
    "replicator.collection_return": {"COLLECTIONS_MAX": 2},
    "replicator.handoff_return": {"NAMES_MAX": 2},
    "replicator.object_repair": {"NAMES_MAX": 2},
    "replicator.replicator": {"COLLECTIONS_MAX": 2},
    "s3.lifecycle.versions": {"PAGE": 2},
    "s3.lifecycle.worker": {"PAGE": 1},
    "sharder.sharder": {"CONTAINERS_PER_SNAPSHOT": 4, "CONTAINERS_PER_ROUND": 16},
    "sites.change_feed": {"PAGE": 4},
    "updater.refunds": {"PAGE": 2},
    "updater.unlisted": {"NAMES_MAX": 2},
}
"""The constants to replace, by module of `storage`. A module that imports one has its own entry."""


class SmallPages(Activity):
    """Applies `LIMITS` for a whole run."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return true for a share of the runs."""
        return run.draws("small pages", SHARE)

    async def background(self) -> None:
        """Replace the constants until cancelled."""
        await replace_constants(LIMITS)
