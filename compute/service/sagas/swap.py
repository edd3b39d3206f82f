"""Saga that copies a volume of a running guest to another one, which then takes its place.

An administrator requests it for two volumes. The volume service requests it to migrate an attached
volume. `compute.service.swaps` has the commit point.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from atoll.failures import ConflictError, Failure, InvalidError, UnavailableError
from atoll.features import find_obstacle
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM, Caller
from compute.facade import Compute
from compute.model.rows import DiskRow, ServerRow
from compute.protocol.features import VOLUME_SWAPS
from compute.service import actions, hardware, servers, states, swaps
from compute.service.hosts import hosts
from compute.service.sagas import attach, devices, guests
from compute.service.sagas.base import STEP_DEADLINE_S, DeletedError, Job, ServerSaga, nothing
from compute.service.servers import DISKS, NewDisk
from compute.service.transaction import Transaction
from volume.facade import LiveMigration

COPY_DEADLINE_S = STEP_DEADLINE_S - 60
"""Shorter than the step's deadline, so that the step itself decides the outcome."""
RELEASE_DEADLINE_S = 60.0


async def new_disk(compute: Compute, project_id: str, volume_id: str) -> NewDisk:
    """Return the disk for the volume that a swap overwrites; raises Failure unless it is unused."""
    if (status := (await compute.clients.volumes.get(project_id, volume_id)).status) != "available":
        raise InvalidError(
            f"Invalid volume: volume {volume_id} status must be available. Current status is "
            f"{status}."
        )
    return await attach.disk_of_volume(compute, project_id, volume_id)


async def check_encryption(compute: Compute, project_id: str, old_id: str, new_id: str) -> None:
    """Raise InvalidError if a swap would copy an encrypted volume to a plain one."""
    old, new = [await compute.clients.volumes.get(project_id, id_) for id_ in (old_id, new_id)]
    if old.is_encrypted and not new.is_encrypted:
        raise InvalidError(f"Invalid volume: volume {old_id} is encrypted, and {new_id} is not.")


def start(tx: Transaction, server_id: str, volume_id: str, new: NewDisk) -> None:
    """Start to swap an attached volume for the volume of `new`.

    Raises:
        Failure: one of the volumes, the server's state or its host does not allow this.
    """
    server, disk = _find(tx, server_id, volume_id)
    if new.size_gib < disk["size_gib"]:
        raise InvalidError("Invalid volume: New volume must be the same size or larger.")
    if new.is_read_only:
        raise InvalidError(f"Invalid volume: volume {new.volume_id} is read-only.")
    if tx.where(DISKS, volume_id=new.volume_id):
        raise InvalidError("Invalid volume: New volume must be detached in order to swap.")
    if new.home not in ("", server["host"]):
        raise InvalidError(f"Invalid volume: volume {new.volume_id} is on another host.")
    _start(tx, server, disk, volume_id=new.volume_id, size_gib=new.size_gib, is_migration=False)


async def migrate(compute: Compute, caller: Caller, migration: LiveMigration) -> None:
    """Start the swap with which the volume service migrates a volume; raises as `start`."""

    def run(tx: Transaction) -> None:
        server, disk = _find(tx, migration.server_id, migration.volume_id)
        _start(tx, server, disk, volume_id=migration.target_id, is_migration=True)

    await compute.write(caller, run)


def _find(tx: Transaction, server_id: str, volume_id: str) -> tuple[ServerRow, DiskRow]:
    """Return a server and its disk, if that can be swapped now."""
    disk = attach.find_disk(tx, server_id, volume_id)
    server = servers.find_ready(tx, server_id, "swap_volume", states.ACTIVE, states.PAUSED)
    hardware.check_disk_change(tx, server)
    if disk["is_read_only"] or len(tx.where(DISKS, volume_id=volume_id)) > 1:
        raise InvalidError(
            f"Invalid volume: volume {volume_id} is read-only, or attached to several servers."
        )
    if disk["swap"] or actions.has_saga(tx, server_id):
        raise ConflictError(f"Instance {server_id} is attaching or detaching a device.")
    host = hosts.get(tx, server["host"])
    if obstacle := find_obstacle([VOLUME_SWAPS], {host["name"]: hosts.agent_of(host)}):
        raise ConflictError(obstacle)
    if not host["facts"].get("can_mirror_disks"):
        raise ConflictError(
            f"The host of instance {server_id} cannot swap volumes: that needs the qemu driver. "
            "Detach the volume first."
        )
    return server, disk


def _start(tx: Transaction, server: ServerRow, disk: DiskRow, **target: object) -> None:
    swap = {**target, "state": swaps.PLANNED, "attachment_id": tx.new_id()}
    tx.update(DISKS, DISKS.c.id == disk["id"], swap=swap)
    SWAP.start(tx, server, id=disk["id"])


async def _disk(job: Job, facts: Facts) -> DiskRow:
    return await job.compute.read(SYSTEM, lambda tx: tx.get(DISKS, facts["id"]))


async def _attach(job: Job, facts: Facts) -> None:
    """Export the new volume on the server's host, and ask the host to start the copy."""
    disk, volumes = await _disk(job, facts), job.compute.clients.volumes
    swap = disk["swap"]
    if swap["state"] != swaps.PLANNED:
        return
    try:
        if swap["is_migration"]:
            await volumes.await_target(swap["volume_id"])
        request = devices.attachment(disk, {**swap, "host": job.server["host"]})
        uri = await volumes.attach(replace(request, volume_id=swap["volume_id"]))
    except Failure as failure:
        await job.compute.write(SYSTEM, swaps.abort, job.server, disk, str(failure))
        raise
    export = {"uri": uri, "home": await volumes.host_of(swap["volume_id"])}
    await job.write(
        lambda tx, server: swaps.change(tx, server, disk, state=swaps.COPYING, **export)
    )


async def _copy(job: Job, facts: Facts) -> None:
    """Wait until the host's report decides the swap. Abort it if that takes too long."""

    def is_decided(tx: Transaction, _server: ServerRow) -> bool:
        return not swaps.uri_of(tx.get(DISKS, facts["id"]))

    try:
        await guests.wait(job, is_decided, "The volume was not copied", COPY_DEADLINE_S)
    except UnavailableError as error:
        await _abort(job, facts, str(error))
    if (swap := (await _disk(job, facts))["swap"])["state"] != swaps.COMMITTED:
        raise UnavailableError(swap["reason"])


async def _abort(job: Job, facts: Facts, reason: str) -> None:
    await job.write(lambda tx, server: swaps.abort(tx, server, tx.get(DISKS, facts["id"]), reason))


async def _release(job: Job, facts: Facts) -> None:
    """Detach the volume that the guest does not keep, preferably after the host has closed it."""

    def is_closed(_tx: Transaction, server: ServerRow) -> bool:
        return facts["id"] not in server["found"].get("mirrors", ())

    await _abort(job, facts, "The volume was not copied.")
    with suppress(UnavailableError, DeletedError):  # the guest no longer depends on that volume
        await guests.wait(job, is_closed, "The volume was not closed", RELEASE_DEADLINE_S)
    await devices.end_swap(job, await _disk(job, facts))


SWAP = ServerSaga(
    "swap_volume",
    (
        Step("attach", _attach, undo=_release),
        Step("copy", _copy, undo=nothing),
        Step("release", _release),
    ),
    task=states.SWAPPING,
)
