"""Snapshots of volumes."""

from __future__ import annotations

from typing import Final

from atoll.json_types import Json
from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.forms import Asked, Listed, Tagged, Text, Texts
from compute.ec2.ids import SNAPSHOT, VOLUME, Id
from compute.ec2.listing import Listing, Shown
from compute.ec2.operation import Answer, changes, reads
from compute.ec2.volumes import moment
from volume.service import snapshots

_STATES: Final = {"available": "completed", "creating": "pending", "error": "error"}
SNAPSHOTS = Listing(
    id="snapshotId",
    time="startTime",
    kind=SNAPSHOT,
    filters=(
        *("snapshot-id", "description", "encrypted", "owner-id", "progress", "start-time"),
        *("status", "volume-id", "volume-size", "storage-tier"),
    ),
)


def _show(account: Account, row: Json) -> Shown:
    return {
        "snapshotId": Id(SNAPSHOT, row["id"]),
        "volumeId": Id(VOLUME, row["volume_id"]),
        "status": _STATES.get(row["status"], "pending"),
        "startTime": moment(row["created_at"]),
        "progress": "100%" if row["status"] == "available" else "0%",
        "ownerId": account.id,
        "volumeSize": row["size_gib"],
        "description": row["description"] or "",
        "encrypted": False,
        "storageTier": "standard",
        "tagSet": named(row["name"]),
    }


class DescribeSnapshots(Listed):
    """Which snapshots to show."""

    snapshot_id: Texts = ()
    owner: Texts = ()
    restorable_by: Texts = ()


async def describe_snapshots(account: Account, asked: DescribeSnapshots) -> Answer:
    """Show snapshots: the project's own, as there are no others."""
    shown = [_show(account, row) for row in await account.read_volumes(snapshots.of_project)]
    for owners in (asked.owner, asked.restorable_by):
        if owners and not {"self", account.id} & {*owners}:
            shown = []
    page, token = await account.select(shown, asked.snapshot_id, asked, SNAPSHOTS)
    return {"snapshotSet": page, "nextToken": token}


class CreateSnapshot(Tagged):
    """A new snapshot."""

    volume_id: Text
    description: Text = ""


async def create_snapshot(account: Account, asked: CreateSnapshot) -> Answer:
    """Create a snapshot of a volume, which may be in use."""
    tags = tags_for(SNAPSHOT, asked.tag_specification)
    row = await account.write_volumes(
        snapshots.create,
        await account.find(VOLUME, asked.volume_id),
        tags.get(NAME),
        asked.description or None,
        is_forced=True,
    )
    await account.tag(SNAPSHOT, [row["id"]], tags)
    return {**_show(account, row), "tagSet": tag_set(tags)}


class DeleteSnapshot(Asked):
    """Which snapshot to delete."""

    snapshot_id: Text


async def delete_snapshot(account: Account, asked: DeleteSnapshot) -> Answer:
    """Delete a snapshot. Volumes that were made of it stay."""
    snapshot_id = await account.find(SNAPSHOT, asked.snapshot_id)
    await account.write_volumes(snapshots.delete, snapshot_id)
    await account.forget(asked.snapshot_id)
    return None


ROUTES = (
    reads(describe_snapshots, DescribeSnapshots),
    changes(create_snapshot, CreateSnapshot),
    changes(delete_snapshot, DeleteSnapshot),
)
