"""Sagas that attach and detach the volumes and ports of existing servers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sqlalchemy import Table, select

from atoll.failures import ConflictError, InvalidError
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM, Caller
from atoll.sql.typed_table import RowT, TypedTable
from compute.clients.networks import PortRequest
from compute.driver.interface import Phase
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.model.rows import DiskRow, InterfaceRow, ServerRow
from compute.protocol.desired_state import Power
from compute.service import actions, hardware, quotas, servers, states
from compute.service.sagas import devices, guests
from compute.service.sagas.base import Job, ServerSaga
from compute.service.servers import DISKS, INTERFACES, LEAVING, OPEN, PLANNED, NewDisk
from compute.service.transaction import Transaction

DEADLINE_S = 120.0
_TABLES = {table.name: table for table in (DISKS, INTERFACES)}
_FOR_PORTS = (states.ACTIVE, states.STOPPED, states.PAUSED)
_FOR_DISKS = (*_FOR_PORTS, states.RESIZED, states.SHELVED, states.OFFLOADED)


async def disk_of_volume(
    compute: Compute, project_id: str, volume_id: str, *, boots: bool = False
) -> NewDisk:
    """Return the disk with which an existing volume would be attached.

    Raises:
        Failure: the volume does not exist, is not available, or is not bootable though `boots`.
    """
    volume = await compute.clients.volumes.get(project_id, volume_id)
    if volume.status != "available" and not (volume.is_multiattach and volume.status == "in-use"):
        raise InvalidError(
            f"Invalid volume: volume {volume.id} status must be available. Current status is "
            f"{volume.status}."
        )
    if boots and not volume.is_bootable:
        raise InvalidError(f"Block Device {volume.id} is not bootable.")
    return NewDisk(
        volume_id=volume.id,
        size_gib=volume.size_gib,
        home=volume.host,
        is_read_only=volume.is_read_only,
    )


async def attach(
    compute: Compute,
    caller: Caller,
    server_id: str,
    volume_id: str,
    *,
    tag: str = "",
    dies_with_server: bool = False,
) -> DiskRow:
    """Start attaching a volume to a server, and return the new disk.

    Raises:
        Failure: the volume or server does not exist, or its state does not allow this.
    """
    ready = server_id, "attach_volume", *_FOR_DISKS
    project_id = (await compute.read(caller, servers.find_ready, *ready))["project_id"]
    disk = await disk_of_volume(compute, project_id, volume_id)
    disk = replace(disk, tag=tag, dies_with_server=dies_with_server)

    def run(tx: Transaction) -> DiskRow:
        server = servers.find_ready(tx, *ready)
        for other in tx.where(DISKS, volume_id=volume_id):
            is_claimed = other["server_id"] == server_id or other["state"] == PLANNED
            if is_claimed and other["state"] != LEAVING:
                raise InvalidError(f"Invalid volume: volume {volume_id} is already attached.")
        if disk.home not in ("", server["host"] or disk.home):
            raise InvalidError(f"Invalid volume: volume {volume_id} is on another host.")
        hardware.check_disk_change(tx, server, disk)
        number = servers.free_number(tx, DISKS, server_id)
        serials = {servers.serial_of(server, other) for other in servers.disks_of(tx, server_id)}
        disk_id = servers.add_disk(tx, server_id, number, disk)
        if volume_id in serials:  # the disk that it was swapped out of still has its serial number
            serial = {"id": disk_id, "starts": server["starts"]}
            tx.update(DISKS, DISKS.c.id == disk_id, serial=serial)
        PLUG.start(tx, server, "attach_volume", table=DISKS.name, id=disk_id)
        return tx.get(DISKS, disk_id)

    return await compute.write(caller, run)


def find_disk(tx: Transaction, server_id: str, volume_id: str) -> DiskRow:
    """Return the disk by which a user's volume is attached to a server.

    Raises:
        NotFoundError: the volume is not attached to the server.
    """
    servers.find(tx, server_id)
    for disk in tx.where(DISKS, ~DISKS.c.is_hidden, server_id=server_id, volume_id=volume_id):
        return disk
    raise NotFoundError(f"Instance {server_id} is not attached to volume {volume_id}")


def detach(tx: Transaction, server_id: str, volume_id: str) -> None:
    """Start detaching a volume. From now on, deleting the server does not delete the volume."""
    disk = find_disk(tx, server_id, volume_id)
    server = servers.find_ready(tx, server_id, "detach_volume", *_FOR_DISKS)
    if disk["number"] == 0:
        raise InvalidError("Cannot detach a root device volume")
    hardware.check_disk_change(tx, server)
    tx.update(DISKS, DISKS.c.id == disk["id"], dies_with_server=False)
    _start_detach(tx, server, "detach_volume", DISKS, disk["id"])


def record_extension(tx: Transaction, server_id: str, volume_id: str, size_gib: int) -> None:
    """Record the new size of an extended volume, so that the guest sees it."""
    is_it = (DISKS.c.server_id == server_id) & (DISKS.c.volume_id == volume_id)
    if tx.update(DISKS, is_it, ~DISKS.c.is_hidden, DISKS.c.size_gib < size_gib, size_gib=size_gib):
        server = servers.find(tx, server_id)
        actions.record(tx, server, "extend_volume")
        servers.notify_host(tx, server)


async def plug_in(compute: Compute, caller: Caller, server_id: str, request: PortRequest) -> str:
    """Attach an interface to a server, and return its port's id. On cancel: the saga continues.

    Raises:
        Failure: the port or network does not exist, or the server's state does not allow this.
    """
    ready = server_id, "attach_interface", *_FOR_PORTS
    project_id = (await compute.read(caller, servers.find_ready, *ready))["project_id"]
    named = [request] if request.network_id or request.port_id else None
    networks = compute.clients.networks
    checked = await networks.check(project_id, named, (), is_admin=caller.is_admin)
    if not checked:
        raise InvalidError(
            "The project has no network for the interface. Specify a network or port."
        )
    interface = replace(checked[0], tag=request.tag)

    def run(tx: Transaction) -> tuple[str, int]:
        server = servers.find_ready(tx, *ready)
        quotas.admit(tx, {"fixed_ips": 1}, owner=server)
        number = servers.free_number(tx, INTERFACES, server_id)
        id_ = servers.add_interface(tx, server_id, number, interface, ())
        return id_, PLUG.start(tx, server, "attach_interface", table=INTERFACES.name, id=id_)

    with_quotas = replace(caller, quotas=await compute.quotas(project_id))
    port_id, action = await compute.write(with_quotas, run)
    await compute.until(lambda tx: bool(actions.get(tx, action)["ended_ms"]), about=server_id)
    if reason := (await compute.read(SYSTEM, actions.get, action))["message"]:
        raise ConflictError(reason)
    return port_id


def unplug(tx: Transaction, server_id: str, port_id: str) -> None:
    """Start detaching an interface from a server."""
    servers.find(tx, server_id)
    if not tx.row(select(INTERFACES).filter_by(id=port_id, server_id=server_id)):
        raise NotFoundError(f"Port id {port_id} could not be found.")
    server = servers.find_ready(tx, server_id, "detach_interface", *_FOR_PORTS)
    _start_detach(tx, server, "detach_interface", INTERFACES, port_id)


async def forget_lost_ports(compute: Compute, server_ids: Sequence[str]) -> int:
    """Delete interfaces whose ports are gone, so that their servers can start; return how many."""

    def forget(tx: Transaction, row: InterfaceRow) -> None:
        if tx.delete(INTERFACES, INTERFACES.c.id == row["id"], is_open):
            servers.notify_host(tx, servers.find(tx, row["server_id"]))

    is_open = INTERFACES.c.server_id.in_(server_ids) & (INTERFACES.c.state == OPEN)
    rows = await compute.read(SYSTEM, lambda tx: tx.where(INTERFACES, is_open))
    existing = await compute.clients.networks.ports([row["id"] for row in rows])
    lost = [row for row in rows if row["id"] not in existing]
    for row in lost:
        await compute.write(SYSTEM, forget, row)
    return len(lost)


def _start_detach(tx: Transaction, server: ServerRow, action: str, table: Table, id_: str) -> None:
    """Start detaching a device, unless that is already under way."""
    waiting = select(actions.SAGAS.c.facts).filter_by(server_id=server["id"], name=UNPLUG.name)
    if all(facts["id"] != id_ for facts in tx.column(waiting)):
        UNPLUG.start(tx, server, action, table=table.name, id=id_)


async def _open(job: Job, facts: Facts) -> None:
    if disk := await _find(job, DISKS, facts):
        await devices.open_disk(job, disk)
    elif interface := await _find(job, INTERFACES, facts):
        await devices.open_port(job, interface)


async def _close(job: Job, facts: Facts) -> None:
    if disk := await _find(job, DISKS, facts):
        await devices.close_disk(job, disk)
    elif interface := await _find(job, INTERFACES, facts):
        await devices.close_port(job, interface)


async def _find(job: Job, table: TypedTable[RowT], facts: Facts) -> RowT | None:
    """Return the saga's device if it belongs to this table and still exists."""
    if facts["table"] != table.name:
        return None
    return await job.compute.read(SYSTEM, lambda tx: tx.find(table, facts["id"]))


async def _set_state(job: Job, facts: Facts, state: str = OPEN) -> None:
    def run(tx: Transaction, server: ServerRow) -> None:
        table = _TABLES[facts["table"]]
        tx.update(table, table.c.id == facts["id"], state=state)
        guests.set_desired(tx, server)

    await job.write(run)


def _is_off(server: ServerRow) -> bool:
    return server["found"].get("phase", Phase.DEAD) in (Phase.DEAD, Phase.HALTED)


def _stays_off(server: ServerRow) -> bool:
    """Return whether the guest is off, and its host is not about to start or restart it."""
    if not server["is_defined"] or server["power"] == Power.OFF:
        return _is_off(server)
    reported = server["found"]
    return bool(reported.get("phase") == Phase.HALTED and reported["starts"] >= server["starts"])


async def _plug(job: Job, facts: Facts) -> None:
    """Hot-plug a device and wait for the guest. A stopped guest gets it at its next start."""

    def is_attached(_tx: Transaction, server: ServerRow) -> bool:
        return _is_off(server) or facts["id"] in server["found"]["devices"]

    await _set_state(job, facts)
    await guests.wait(job, is_attached, f"The {facts['table']} was not attached", DEADLINE_S)
    if facts["table"] == DISKS.name:
        await job.compute.clients.volumes.complete(facts["id"])


async def _unplug(job: Job, facts: Facts, *, is_undo: bool = False) -> None:
    """Ask the guest to release a device, and wait until it has."""

    def is_free(_tx: Transaction, server: ServerRow) -> bool:
        present = {*server["found"].get("devices", ()), *server["found"].get("halves", ())}
        # Every guest has a root disk, so a report without devices says nothing about them.
        is_unknown = not present and not is_undo
        return _stays_off(server) or not (is_unknown or facts["id"] in present)

    await _set_state(job, facts, LEAVING)
    await guests.wait(job, is_free, f"The guest did not release the {facts['table']}", DEADLINE_S)


async def _undo_plug(job: Job, facts: Facts) -> None:
    """Withdraw a device that the user never saw attached, even if the guest stays silent."""
    await _unplug(job, facts, is_undo=True)


PLUG = ServerSaga("plug", (Step("open", _open, undo=_close), Step("plug", _plug, undo=_undo_plug)))
UNPLUG = ServerSaga("unplug", (Step("unplug", _unplug, undo=_set_state), Step("close", _close)))
