"""Sagas that create images and backups of servers, including running ones.

The root disk is cloned, and the clone is uploaded and deleted. The image of a volume-backed server
has no data; it refers to a snapshot of each of the server's volumes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

import trio

from atoll.failures import ConflictError, Failure, InvalidError, NotFoundError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM, Caller
from compute.clients.volumes import Image, NewImage, Source
from compute.errors import StateError
from compute.facade import Compute
from compute.model.rows import DiskRow, ServerRow
from compute.service import servers, states
from compute.service.sagas import guests
from compute.service.sagas.base import Job, ServerSaga, nothing, wait_for_sagas
from compute.service.transaction import Transaction

MAPPING = "block_device_mapping"
POLL_S = 0.5
_UNFINISHED = ("queued", "saving")
_NOT_INHERITED = (
    "img_signature",
    "os_glance",
    "owner_specified",
    "atoll_",
    "backup_",
    "bdm_v2",
    "min_ram",
    MAPPING,
)


def find_with_disks(
    tx: Transaction, server_id: str, action: str
) -> tuple[ServerRow, list[DiskRow]]:
    """Return a server and its attached disks, if the server's state allows creating an image."""
    server = servers.find(tx, server_id)
    servers.check_state(server, action, *states.OF_POWER.values())
    return server, [row for row in servers.disks_of(tx, server_id) if row["state"] == servers.OPEN]


async def start_snapshot(
    compute: Compute,
    caller: Caller,
    server_id: str,
    name: str,
    properties: Mapping[str, str],
    *,
    by_reference: bool = False,
    reboots: bool = False,
) -> str:
    """Start creating an image of a server, and return the image's id.

    Args:
        by_reference: whether a volume-backed server gets volume snapshots instead of a copy.
        reboots: whether a running guest is shut down while its root disk is cloned.

    Raises:
        Failure: the server does not exist, or its state does not allow this.
    """
    server, disks = await compute.read(caller, find_with_disks, server_id, SNAPSHOT.name)
    if await _status(compute, server["project_id"], server["snapshot_id"]) in _UNFINISHED:
        raise StateError(SNAPSHOT.name, server_id, "task_state", "image_uploading")
    if reboots and server["vm_state"] == states.ACTIVE:
        arguments = compute, caller, WITH_REBOOT, server_id, name, properties
        return await start_with_image(*arguments, power=server["power"])
    if disks[0]["is_hidden"] or not by_reference:
        return await start_with_image(compute, caller, SNAPSHOT, server_id, name, properties)
    shots = {
        await compute.read(SYSTEM, Transaction.new_id): row for row in disks if not row["is_hidden"]
    }
    mapping = json.dumps([_mapping(id_, row) for id_, row in shots.items()])
    all_properties = {
        **properties,
        MAPPING: mapping,
        "bdm_v2": "True",
        "root_device_name": "/dev/vda",
    }
    volumes = {id_: row["volume_id"] for id_, row in shots.items()}
    facts = {"snapshots": volumes, "label": f"snapshot for {name}"[:255]}
    image_id = await start_with_image(
        compute, caller, BY_REFERENCE, server_id, name, all_properties, **facts
    )
    await wait_for_sagas(compute, server_id)  # clients look for the snapshots at once
    return image_id


def _mapping(snapshot_id: str, disk: DiskRow) -> Json:
    return {
        "source_type": "snapshot",
        "destination_type": "volume",
        "snapshot_id": snapshot_id,
        "boot_index": None if disk["number"] else 0,
        "volume_size": disk["size_gib"],
        "device_name": disk["device"],
        "delete_on_termination": disk["dies_with_server"],
    }


async def start_backup(
    compute: Compute,
    caller: Caller,
    server_id: str,
    name: str,
    properties: Mapping[str, str],
    kind: str,
    rotation: int,
) -> str:
    """Start a backup of a server. Afterwards only the newest `rotation` of this kind are kept."""
    server, disks = await compute.read(caller, find_with_disks, server_id, BACKUP.name)
    if not disks[0]["is_hidden"]:
        raise InvalidError("Backup is not supported for volume-backed instances.")
    series = {"image_type": "backup", "backup_type": kind, "instance_uuid": server_id}
    # The rotation deletes by this time, so it must increase even if the clock went back.
    earlier = await compute.clients.images.find(server["project_id"], series)
    backup_ms = max([compute.now_ms(), *(_backup_ms(image) + 1 for image in earlier)])
    all_properties = {**properties, **series, "backup_ms": str(backup_ms)}
    return await start_with_image(
        compute, caller, BACKUP, server_id, name, all_properties, series=series, rotation=rotation
    )


def _backup_ms(image: Image) -> int:
    """Return when a backup was started; 0 if its owner has changed or removed that property."""
    text = str(image.properties.get("backup_ms", ""))
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else 0


async def start_with_image(
    compute: Compute,
    caller: Caller,
    saga: ServerSaga,
    server_id: str,
    name: str,
    properties: Mapping[str, str],
    **facts: object,
) -> str:
    """Create an image without data, start the saga that fills it, and return the image's id."""
    action = saga.name.partition(" ")[0]
    server, (root, *_) = await compute.read(caller, find_with_disks, server_id, action)
    images, project_id = compute.clients.images, server["project_id"]
    copies_volume = saga is not BY_REFERENCE and not root["is_hidden"]
    if (
        copies_volume
        and (await compute.clients.volumes.get(project_id, root["volume_id"])).is_encrypted
    ):
        raise InvalidError(
            "The root volume is encrypted, and an image of it would not be. Use a volume snapshot."
        )
    image = await _describe(compute, server, root, name, properties)
    image_id = await images.create(project_id, replace(image, has_bytes=saga is not BY_REFERENCE))

    def start(tx: Transaction) -> None:
        fresh, _ = find_with_disks(tx, server_id, action)
        servers.change(tx, server_id, snapshot_id=image_id)
        copy = {"volume_id": root["volume_id"], "size_gib": image.size_gib, "id": tx.new_id()}
        saga.start(tx, fresh, action, image_id=image_id, copy=copy, **facts)

    try:
        await compute.write(caller, start)
    except Failure:
        await images.delete(project_id, image_id)
        raise
    return image_id


async def _describe(
    compute: Compute, server: ServerRow, disk: DiskRow, name: str, properties: Mapping[str, str]
) -> NewImage:
    """Return the attributes of a server's new image, which inherits its base image's properties."""
    clients, project_id = compute.clients, server["project_id"]
    size_gib, memory_mib_min, base_properties = disk["size_gib"], 0, server["image_properties"]
    if not disk["is_hidden"]:
        size_gib = (await clients.volumes.get(project_id, disk["volume_id"])).size_gib
    if server["image_id"]:
        with suppress(NotFoundError):
            origin = await clients.images.get(project_id, server["image_id"])
            memory_mib_min = origin.memory_mib_min
            base_properties = {**origin.properties, "base_image_ref": origin.id}
    inherited = {
        key: value for key, value in base_properties.items() if not key.startswith(_NOT_INHERITED)
    }
    all_properties = {
        **inherited,
        "image_type": "snapshot",
        **properties,
        "instance_uuid": server["id"],
    }
    return NewImage(
        name=name, size_gib=size_gib, memory_mib_min=memory_mib_min, properties=all_properties
    )


async def _status(compute: Compute, project_id: str, image_id: str) -> str:
    try:
        return (await compute.clients.images.get(project_id, image_id)).status
    except NotFoundError:
        return "deleted"


async def drop_image(job: Job, facts: Facts) -> None:
    """Delete the image `facts["image_id"]`, if there is one."""
    if facts["image_id"]:
        await job.compute.clients.images.delete(job.server["project_id"], facts["image_id"])


async def _copy(job: Job, facts: Facts) -> None:
    if copy := facts["copy"]:
        arguments = Source(volume_id=copy["volume_id"]), copy["size_gib"]
        volumes = job.compute.clients.volumes
        await volumes.create(copy["id"], job.server["project_id"], *arguments, is_hidden=True)


async def _drop_copy(job: Job, facts: Facts) -> None:
    if facts["copy"]:
        await job.compute.clients.volumes.delete(facts["copy"]["id"])
    await drop_image(job, facts)


async def _upload(job: Job, facts: Facts) -> None:
    if facts["copy"]:
        await job.compute.clients.volumes.become_image(facts["copy"]["id"], facts["image_id"])


async def _rotate(job: Job, facts: Facts) -> None:
    """Wait until the new backup is active, then delete the oldest ones."""
    images, project_id = job.compute.clients.images, job.server["project_id"]
    while (status := await _status(job.compute, project_id, facts["image_id"])) in _UNFINISHED:
        await trio.sleep(POLL_S)
    if status != "active":
        raise ConflictError(f"Backup {facts['image_id']} is {status}, so older backups were kept.")
    backups = await images.find(project_id, facts["series"])
    newest = sorted(backups, key=_backup_ms, reverse=True)
    for image in newest[facts["rotation"] :]:
        await images.delete(project_id, image.id)


async def _snapshot_volumes(job: Job, facts: Facts) -> None:
    clients = job.compute.clients
    for snapshot_id, volume_id in facts["snapshots"].items():
        await clients.volumes.snapshot(snapshot_id, volume_id, name=facts["label"])
    await clients.images.activate(job.server["project_id"], facts["image_id"])


async def _drop_snapshots(job: Job, facts: Facts) -> None:
    for snapshot_id in facts["snapshots"]:
        await job.compute.clients.volumes.delete_snapshot(snapshot_id)
    await drop_image(job, facts)


async def _try_rotate(job: Job, facts: Facts) -> Facts | None:
    """Rotate backups. A failure is recorded in the saga, but does not delete the new backup."""
    try:
        await _rotate(job, facts)
    except Failure as failure:
        return {"cause": str(failure)}
    return None


COPY = (Step("copy", _copy, undo=_drop_copy), Step("upload", _upload, undo=nothing))
SNAPSHOT = ServerSaga("createImage", COPY, task="image_snapshot")
WITH_REBOOT = ServerSaga(
    "createImage with reboot",
    (
        Step("image", nothing, undo=drop_image),
        guests.HALT,
        COPY[0],
        replace(guests.START, undo=nothing),
        COPY[1],
    ),
    task="image_snapshot",
)
BACKUP = ServerSaga("createBackup", (*COPY, Step("rotate", _try_rotate)), task="image_backup")
BY_REFERENCE = ServerSaga(
    "createImage by reference",
    (Step("snapshot", _snapshot_volumes, undo=_drop_snapshots),),
    task="image_snapshot",
)
