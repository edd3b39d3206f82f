"""Disks and interfaces that come to servers that are there, grow, and go again."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sqlalchemy import Table, select

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM, Caller
from compute.clients.networks import PortRequest
from compute.driver.interface import Phase
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service import actions, quotas, servers, states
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
    """Return the disk that a volume would be.

    Raises:
        Failure: there is no such volume, or a server cannot have it.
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
) -> Json:
    """Begin to attach a volume to a server; return the server's new disk.

    Raises:
        Failure: there is no such volume or server, or they cannot come together now.
    """
    ready = server_id, "attach_volume", *_FOR_DISKS
    project_id = (await compute.read(caller, servers.find_ready, *ready))["project_id"]
    disk = await disk_of_volume(compute, project_id, volume_id)
    disk = replace(disk, tag=tag, dies_with_server=dies_with_server)

    def run(transaction: Transaction) -> Json:
        server = servers.find_ready(transaction, *ready)
        for other in transaction.rows(select(DISKS).filter_by(volume_id=volume_id)):
            is_claimed = other["server_id"] == server_id or other["state"] == PLANNED
            if is_claimed and other["state"] != LEAVING:
                raise InvalidError(f"Invalid volume: volume {volume_id} is already attached.")
        if disk.home not in ("", server["host"] or disk.home):
            raise InvalidError(f"Invalid volume: volume {volume_id} lies on another host.")
        number = servers.free_number(transaction, DISKS, server_id)
        disk_id = servers.add_disk(transaction, server_id, number, disk)
        PLUG.begin(transaction, server, "attach_volume", table=DISKS.name, id=disk_id)
        return transaction.rows(select(DISKS).filter_by(id=disk_id))[0]

    return await compute.write(caller, run)


def find_disk(tx: Transaction, server_id: str, volume_id: str) -> Json:
    """Return how a server has a volume of its user's.

    Raises:
        NotFoundError: it does not.
    """
    servers.find(tx, server_id)
    found = tx.row(
        select(DISKS).filter_by(server_id=server_id, volume_id=volume_id, is_hidden=False)
    )
    if found is None:
        raise NotFoundError(f"Instance {server_id} is not attached to volume {volume_id}")
    return found


def detach(tx: Transaction, server_id: str, volume_id: str) -> None:
    """Begin to detach a volume from a server. From now on it is not deleted with the server."""
    disk = find_disk(tx, server_id, volume_id)
    server = servers.find_ready(tx, server_id, "detach_volume", *_FOR_DISKS)
    if disk["number"] == 0:
        raise InvalidError("Cannot detach a root device volume")
    tx.update(DISKS, DISKS.c.id == disk["id"], dies_with_server=False)
    _leave(tx, server, "detach_volume", DISKS, disk["id"])


def record_extension(tx: Transaction, server_id: str, volume_id: str, size_gib: int) -> None:
    """Tell a guest that a volume of its user's has grown."""
    is_it = (DISKS.c.server_id == server_id) & (DISKS.c.volume_id == volume_id)
    if tx.update(DISKS, is_it, ~DISKS.c.is_hidden, DISKS.c.size_gib < size_gib, size_gib=size_gib):
        server = servers.find(tx, server_id)
        actions.record(tx, server, "extend_volume")
        servers.notify_host(tx, server)


async def plug_in(compute: Compute, caller: Caller, server_id: str, wanted: PortRequest) -> str:
    """Give a server an interface; return the id of its port. On cancel: it goes on.

    Raises:
        Failure: there is no such port or network, or the server cannot take it now.
    """
    ready = server_id, "attach_interface", *_FOR_PORTS
    project_id = (await compute.read(caller, servers.find_ready, *ready))["project_id"]
    named = [wanted] if wanted.network_id or wanted.port_id else None
    networks = compute.clients.networks
    checked = await networks.check(project_id, named, (), is_admin=caller.is_admin)
    if not checked:
        raise InvalidError("There is no network that the interface could be in.")
    asked = replace(checked[0], tag=wanted.tag)

    def run(transaction: Transaction) -> tuple[str, int]:
        server = servers.find_ready(transaction, *ready)
        quotas.admit(transaction, {"fixed_ips": 1}, owner=server)
        number = servers.free_number(transaction, INTERFACES, server_id)
        id_ = servers.add_interface(transaction, server_id, number, asked, ())
        return id_, PLUG.begin(
            transaction, server, "attach_interface", table=INTERFACES.name, id=id_
        )

    held = replace(caller, quotas=await compute.quotas(project_id))
    port_id, action = await compute.write(held, run)
    await compute.until(lambda tx: bool(actions.get(tx, action)["ended_ms"]), about=server_id)
    if reason := (await compute.read(SYSTEM, actions.get, action))["message"]:
        raise ConflictError(reason)
    return port_id


def unplug(tx: Transaction, server_id: str, port_id: str) -> None:
    """Begin to take an interface from a server."""
    servers.find(tx, server_id)
    if not tx.row(select(INTERFACES).filter_by(id=port_id, server_id=server_id)):
        raise NotFoundError(f"Port id {port_id} could not be found.")
    server = servers.find_ready(tx, server_id, "detach_interface", *_FOR_PORTS)
    _leave(tx, server, "detach_interface", INTERFACES, port_id)


async def forget_lost_ports(compute: Compute, server_ids: Sequence[str]) -> int:
    """Drop interfaces whose ports are gone, so that their servers can start; return how many."""

    def forget(tx: Transaction, row: Json) -> None:
        if tx.delete(INTERFACES, INTERFACES.c.id == row["id"], is_open):
            servers.notify_host(tx, servers.find(tx, row["server_id"]))

    is_open = INTERFACES.c.server_id.in_(server_ids) & (INTERFACES.c.state == OPEN)
    rows = await compute.read(SYSTEM, Transaction.rows, select(INTERFACES).where(is_open))
    there = await compute.clients.networks.ports([row["id"] for row in rows])
    lost = [row for row in rows if row["id"] not in there]
    for row in lost:
        await compute.write(SYSTEM, forget, row)
    return len(lost)


def _leave(tx: Transaction, server: Json, action: str, table: Table, id_: str) -> None:
    """Have a device go, unless that was asked for already."""
    waiting = select(actions.SAGAS.c.facts).filter_by(server_id=server["id"], name=UNPLUG.name)
    if all(facts["id"] != id_ for facts in tx.column(waiting)):
        UNPLUG.begin(tx, server, action, table=table.name, id=id_)


async def _rows(job: Job, facts: Facts) -> list[Json]:
    """Return the device, unless it is gone."""
    found = select(_TABLES[facts["table"]]).filter_by(id=facts["id"])
    return await job.compute.read(SYSTEM, Transaction.rows, found)


async def _open(job: Job, facts: Facts) -> None:
    for row in await _rows(job, facts):
        await (devices.open_disk if facts["table"] == DISKS.name else devices.open_port)(job, row)


async def _close(job: Job, facts: Facts) -> None:
    for row in await _rows(job, facts):
        await (devices.close_disk if facts["table"] == DISKS.name else devices.close_port)(job, row)


async def _tell(job: Job, facts: Facts, state: str = OPEN) -> None:
    def run(transaction: Transaction, server: Json) -> None:
        table = _TABLES[facts["table"]]
        transaction.update(table, table.c.id == facts["id"], state=state)
        servers.notify_host(transaction, server)

    await job.write(run)


def _is_off(server: Json) -> bool:
    return server["found"].get("phase", Phase.DEAD) in (Phase.DEAD, Phase.HALTED)


async def _plug(job: Job, facts: Facts) -> None:
    """Have the guest take a device; one that is off has it at its next start."""

    def has_it(_work: Transaction, server: Json) -> bool:
        return _is_off(server) or facts["id"] in server["found"]["devices"]

    await _tell(job, facts)
    await guests.wait(job, has_it, f"The guest did not take the {facts['table']}", DEADLINE_S)
    if facts["table"] == DISKS.name:
        await job.compute.clients.volumes.complete(facts["id"])


async def _unplug(job: Job, facts: Facts) -> None:
    def is_free(_work: Transaction, server: Json) -> bool:
        told = server["found"]
        return _is_off(server) or facts["id"] not in (*told["devices"], *told.get("halves", ()))

    await _tell(job, facts, LEAVING)
    await guests.wait(job, is_free, f"The guest did not let go of the {facts['table']}", DEADLINE_S)


PLUG = ServerSaga("plug", (Step("open", _open, undo=_close), Step("plug", _plug, undo=_unplug)))
UNPLUG = ServerSaga("unplug", (Step("unplug", _unplug, undo=_tell), Step("close", _close)))
