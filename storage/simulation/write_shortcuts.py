"""Enables the shortcuts of large and frequent writes for the small and rare ones of a run.

These are early writes into packs, and leases on records with a single voter.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from atoll.world import DiskError
from atoll.world.memory_disk import MemoryBlockFile
from storage.device.pack_appender import PackAppender
from storage.simulation.activity import Activity, RunContext
from storage.simulation.patches import Patch, Real, replace_constants

SHARE = 0.3
THRESHOLDS = {
    "proxy.agreement.busy_leases": {"READS_MIN": 1},
    "proxy.objects.stored": {"EARLY_BYTES_MIN": 1},
    "proxy.payloads.upload": {"UNSPLIT_BYTES_MAX": 0},  # only in a thread does hashing take time
    "writer.early_writes": {"IGNORED_MAX": 1},
}


class WriteShortcuts(Activity):
    """Applies `THRESHOLDS` for a whole run."""

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return true for a share of the runs on one machine, where early writes are usual."""
        return run.cluster.shape.nodes == 1 and run.draws("write shortcuts", SHARE)

    async def background(self) -> None:
        """Replace the constants until cancelled."""
        await replace_constants(THRESHOLDS)


def _skip_last_sync(real: Real, appender: Any, *arguments: Any) -> Any:
    hits = appender.early_hits
    entry = real(appender, *arguments)
    appender._is_synced = appender.early_hits > hits
    return entry


def _ignore_failed_sync(real: Real, appender: Any, *arguments: Any) -> None:
    def sync(real_sync: Real, file: Any) -> None:
        with suppress(DiskError):
            real_sync(file)

    with Patch(MemoryBlockFile, "sync", sync).applied():
        real(appender, *arguments)


UNSYNCED_REST = (Patch(PackAppender, "append", _skip_last_sync),)
IGNORED_EARLY_FAILURE = (Patch(PackAppender, "write_early", _ignore_failed_sync),)
