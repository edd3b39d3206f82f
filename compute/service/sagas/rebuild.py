"""Saga that rebuilds a server: it reimages the root disk, and keeps ports and volumes."""

from __future__ import annotations

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM
from compute.clients.volumes import Image
from compute.model.rows import ServerRow
from compute.protocol.desired_state import Power
from compute.service import quotas, servers, states
from compute.service.sagas import devices, guests
from compute.service.sagas.base import Job, ServerSaga, nothing
from compute.service.transaction import Transaction

STATES = (states.ACTIVE, states.STOPPED, states.ERROR)


def rebuild(
    tx: Transaction,
    server_id: str,
    image: Image,
    attributes: Json,
    *,
    keeps_root: bool = False,
    keeps_ephemeral: bool = False,
) -> None:
    """Start rebuilding a server from an image.

    Args:
        attributes: other columns of the server to update.
        keeps_root: whether to leave the root disk's content unchanged.
        keeps_ephemeral: whether to leave the ephemeral disks' content unchanged.
    """
    server = servers.find_ready(tx, server_id, REBUILD.name, *STATES)
    root, *others = servers.disks_of(tx, server_id)
    if not root["is_hidden"] and 0 < root["size_gib"] < image.size_gib:
        raise InvalidError(f"Volume {root['volume_id']} is too small for image {image.id}.")
    quotas.check_contents(tx, attributes)
    new = {
        **attributes,
        "image_id": image.id if root["is_hidden"] else "",
        "image_properties": image.for_guests(),
    }
    servers.change(tx, server_id, **new)
    kept = [row for row in others if not row["role"] or keeps_ephemeral]
    REBUILD.start(
        tx,
        server,
        image_id="" if keeps_root else image.id,
        size_gib=image.size_gib,
        flavor=server["flavor"],
        keeps_ephemeral=keeps_ephemeral,
        before={name: value for name, value in server.items() if name in new},
        power=Power.OFF if server["vm_state"] == states.STOPPED else Power.ON,
        is_abrupt=not keeps_root and not kept,  # no disk survives, so skip the shutdown
    )


async def _halt(job: Job, facts: Facts) -> Facts:
    await guests.halt(job, facts)
    return {"is_touched": True}


async def _restart(job: Job, facts: Facts) -> None:
    """Restart the guest after a failure, unless its root disk may be half replaced."""
    if not facts.get("is_touched"):
        await guests.define(job, facts)


async def _replace(job: Job, facts: Facts) -> None:
    await devices.move(job, job.server["host"])  # also completes any unfinished move
    await devices.drop_disks(job, servers.RESCUE)
    volumes, (root, *_) = job.compute.clients.volumes, await devices.disks(job)
    if facts["image_id"]:
        await devices.drop_disks(job, servers.CD)
        await devices.grow(job, root, facts["size_gib"])
        await volumes.reimage(root["volume_id"], facts["image_id"])
        uri = await volumes.served(root["attachment_id"])
        await devices.change(job, servers.DISKS, root, uri=uri)
        await job.compute.write(SYSTEM, servers.change, job.id, first_boot={}, password="")
    if not facts["keeps_ephemeral"]:
        await devices.drop_disks(job, servers.EPHEMERAL)
    await devices.fit_flavor(job, facts)


def _fail(tx: Transaction, server: ServerRow, facts: Facts) -> None:
    left = {"vm_state": states.ERROR} if facts.get("is_touched") else facts["before"]
    servers.change(tx, server["id"], **left)


REBUILD = ServerSaga(
    "rebuild",
    (
        Step("power_off", _halt, undo=_restart),
        Step("block_device_mapping", _replace, undo=nothing),
        guests.START_WITHOUT_UNDO,
    ),
    task=states.REBUILDING,
    succeed=guests.follow_power,
    fail=_fail,
)
