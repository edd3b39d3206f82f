"""Baselines: the clone that a volume's latest backup was read from stays, if it shares blocks.

The next incremental backup reads only what differs from it. No backup needs one to be restored.
"""

from __future__ import annotations

from sqlalchemy import select

from volume.model import backups
from volume.service import orders
from volume.service.work import Ref, Work
from volume.wanted import Baseline, End


def of_volume(work: Work, volume_id: str) -> list[Ref]:
    """Return the backups of a volume that have one: the latest, and those that are being made."""
    has_one = backups.c.volume_id == volume_id, backups.c.baseline_id != ""
    return work.rows(select(backups).where(*has_one))


def find(work: Work, new: Ref) -> Baseline | None:
    """Return the baseline for a new backup. After a transfer, its project has none."""
    for one in of_volume(work, new["volume_id"]):
        if (one["status"], one["archive_project_id"]) == ("available", new["archive_project_id"]):
            return Baseline(archive_id=one["archive_id"], disk_id=one["baseline_id"])
    return None


def end(work: Work, *owners: Ref) -> None:
    """Remove the baselines of backups, once the orders that read them have ended."""
    for one in owners:
        if one["baseline_id"]:
            orders.give(work, one["baseline_host"], End(disk_id=one["baseline_id"]))
            work.change(backups, one["id"], baseline_id="", baseline_host="")
