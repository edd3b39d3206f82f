"""Snapshots of volumes."""

from __future__ import annotations

from typing import Final

from compute.ec2.account import NAME, Account, named, tag_set, tags_for
from compute.ec2.ebs.volumes import utc_time
from compute.ec2.forms import CreateRequest, Ec2Request, ListRequest, Text, Texts
from compute.ec2.ids import SNAPSHOT, VOLUME, Id
from compute.ec2.listing import ListSpec, View
from compute.ec2.operation import Result, changes, reads
from volume.facade.project import Snapshot

_STATES: Final = {"available": "completed", "creating": "pending", "error": "error"}
SNAPSHOTS = ListSpec(
    id="snapshotId",
    time="startTime",
    kind=SNAPSHOT,
    filters=(
        *("snapshot-id", "description", "encrypted", "owner-id", "progress", "start-time"),
        *("status", "volume-id", "volume-size", "storage-tier"),
    ),
)


def _show(account: Account, snapshot: Snapshot) -> View:
    return {
        "snapshotId": Id(SNAPSHOT, snapshot.id),
        "volumeId": Id(VOLUME, snapshot.volume_id),
        "status": _STATES.get(snapshot.status, "pending"),
        "startTime": utc_time(snapshot.created_at),
        "progress": "100%" if snapshot.status == "available" else "0%",
        "ownerId": account.id,
        "volumeSize": snapshot.size_gib,
        "description": snapshot.description or "",
        "encrypted": snapshot.is_encrypted,
        "storageTier": "standard",
        "tagSet": named(snapshot.name),
    }


class DescribeSnapshots(ListRequest):
    """Selects snapshots by id or owner."""

    snapshot_id: Texts = ()
    owner: Texts = ()
    restorable_by: Texts = ()


async def describe_snapshots(account: Account, params: DescribeSnapshots) -> Result:
    """List the project's snapshots. Snapshots cannot be shared between projects."""
    views = [_show(account, snapshot) for snapshot in await account.volumes.snapshots()]
    for owners in (params.owner, params.restorable_by):
        if owners and not {"self", account.id} & {*owners}:
            views = []
    page, token = await account.select(views, params.snapshot_id, params, SNAPSHOTS)
    return {"snapshotSet": page, "nextToken": token}


class CreateSnapshot(CreateRequest):
    """The volume and description of a new snapshot."""

    UNSUPPORTED = ("OutpostArn", "Location=regional")

    volume_id: Text
    description: Text = ""


async def create_snapshot(account: Account, params: CreateSnapshot) -> Result:
    """Create a snapshot of a volume, which may be attached."""
    tags = tags_for(SNAPSHOT, params.tag_specification)
    snapshot = await account.volumes.create_snapshot(
        await account.find(VOLUME, params.volume_id), tags.get(NAME), params.description or None
    )
    await account.tag(SNAPSHOT, [snapshot.id], tags)
    return {**_show(account, snapshot), "tagSet": tag_set(tags)}


class DeleteSnapshot(Ec2Request):
    """The snapshot to delete."""

    snapshot_id: Text


async def delete_snapshot(account: Account, params: DeleteSnapshot) -> Result:
    """Delete a snapshot. Volumes that were created from it are not affected."""
    snapshot_id = await account.find(SNAPSHOT, params.snapshot_id)
    await account.volumes.delete_snapshot(snapshot_id)
    await account.forget(params.snapshot_id)
    return None


ROUTES = (
    reads(describe_snapshots, DescribeSnapshots),
    changes(create_snapshot, CreateSnapshot),
    changes(delete_snapshot, DeleteSnapshot),
)
