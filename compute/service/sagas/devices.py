"""The disks and ports of servers, as volumes and networks have them. All of it may be repeated."""

from __future__ import annotations

from sqlalchemy import Table

from atoll.json_types import Json
from atoll.saga import Facts
from atoll.sql.transaction import SYSTEM
from compute.clients.networks import Owner, PortRequest
from compute.clients.volumes import Attachment, Source
from compute.service import servers
from compute.service.hosts import hosts
from compute.service.sagas import guests
from compute.service.sagas.base import Job
from compute.service.servers import DISKS, INTERFACES, OPEN, PLANNED
from compute.service.transaction import Transaction


async def disks(job: Job) -> list[Json]:
    """Return the disks of a server, the one that it boots from first."""
    return await job.compute.read(SYSTEM, servers.disks_of, job.id)


async def interfaces(job: Job) -> list[Json]:
    """Return the interfaces of a server."""
    return await job.compute.read(SYSTEM, servers.interfaces_of, job.id)


async def change(job: Job, table: Table, row: Json, /, **values: object) -> None:
    """Change columns of a disk or an interface."""
    await job.compute.write(SYSTEM, Transaction.update, table, table.c.id == row["id"], **values)


async def open_port(job: Job, row: Json) -> None:
    """Have the port of an interface, bound to its server's host."""
    server = job.server
    owner = Owner(
        server_id=job.id,
        project_id=server["project_id"],
        host=server["host"],
        zone=server["zone"],
        hostname=servers.hostname_of(server).partition(".")[0].lower(),
    )
    asked = PortRequest(
        network_id=row["asked"]["network_id"],
        port_id="" if row["dies_with_server"] else row["id"],
        address=row["asked"]["address"],
    )
    await job.compute.clients.networks.plug(row["id"], owner, asked, row["asked"]["groups"])
    await change(job, INTERFACES, row, state=OPEN)


async def close_port(job: Job, row: Json) -> None:
    """Have an interface no longer. Its port goes, or is free if it is its user's."""
    await job.compute.clients.networks.unplug(row["id"], is_ours=row["dies_with_server"])
    await job.compute.write(SYSTEM, Transaction.delete, INTERFACES, INTERFACES.c.id == row["id"])


async def close_ports(job: Job, _facts: Facts) -> None:
    """Have no interfaces."""
    for row in await interfaces(job):
        await close_port(job, row)


def attachment(row: Json) -> Attachment:
    """Return where a disk is served."""
    same = {name: row[name] for name in ("volume_id", "server_id", "host", "device")}
    return Attachment(id=row["attachment_id"], **same)


async def open_disk(job: Job, row: Json) -> None:
    """Have the volume of a disk that a server is to have, served to the server's host."""
    volumes, volume_id = job.compute.clients.volumes, row["volume_id"]
    host = job.server["host"] or (await disks(job))[0]["host"]  # a shelved one: its last
    if row["source"] is not None:
        source = dict(row["source"])
        kind = source.pop("volume_type", "")
        what = volume_id, job.server["project_id"], Source(**source), row["size_gib"]
        await volumes.create(*what, is_hidden=row["is_hidden"], host=host, volume_type=kind)
    uri = await volumes.attach(attachment({**row, "host": host}))
    home = await volumes.host_of(volume_id)
    await change(job, DISKS, row, state=OPEN, uri=uri, host=host, home=home)


async def open_disks(job: Job, _facts: Facts) -> None:
    """Have all disks that a server is to have at its next start."""
    for row in await disks(job):
        if row["state"] == PLANNED:
            await open_disk(job, row)
        await job.compute.clients.volumes.complete(row["attachment_id"])


async def close_disk(job: Job, row: Json, *, deletes: bool = False) -> None:
    """Have a disk no longer, which no guest has any more; and perhaps not its volume."""
    volumes = job.compute.clients.volumes
    await drop_spare(job, row)
    await volumes.detach(row["attachment_id"])
    if deletes:
        await volumes.delete(row["volume_id"])
    await job.compute.write(SYSTEM, Transaction.delete, DISKS, DISKS.c.id == row["id"])


async def drop_disks(job: Job, *roles: str) -> None:
    """Delete the hidden disks of some roles."""
    for row in await disks(job):
        if row["role"] in roles:
            await close_disk(job, row, deletes=True)


async def grow(job: Job, row: Json, size_gib: int) -> None:
    """Have a hidden disk at least so large."""
    if row["is_hidden"] and row["size_gib"] < size_gib:
        await job.compute.clients.volumes.extend(row["volume_id"], size_gib)
        await change(job, DISKS, row, size_gib=size_gib)


async def fit_flavor(job: Job, facts: Facts) -> None:
    """Have the disks that the `flavor` of the facts comes with. None shrinks, and none goes."""

    def add_missing(tx: Transaction, _server: Json) -> None:
        roles = {row["role"] for row in servers.disks_of(tx, job.id)}
        for disk in wanted:
            if disk.role not in roles:
                servers.add_disk(tx, job.id, servers.free_number(tx, DISKS, job.id), disk)

    wanted = servers.disks_of_flavor(facts["flavor"])
    await job.write(add_missing)
    await open_disks(job, facts)
    root, *others = await disks(job)
    await grow(job, root, facts["flavor"]["disk_gib"])
    for disk in wanted:
        first, *more = (row for row in others if row["role"] == disk.role)
        await grow(job, first, disk.size_gib - sum(row["size_gib"] for row in more))


async def ensure_spare(job: Job, row: Json, host: str) -> Json:
    """Return the second attachment that a disk is to have. Its id is kept before it is used."""
    if row["spare"].get("host") == host:
        return dict(row["spare"])
    await drop_spare(job, row)
    spare = {
        "attachment_id": await job.compute.read(SYSTEM, Transaction.new_id),
        "host": host,
        "uri": "",
    }
    await change(job, DISKS, row, spare=spare)
    return spare


async def drop_spare(job: Job, row: Json) -> None:
    """End the second attachment of a disk, if it has one."""
    if row["spare"]:
        await job.compute.clients.volumes.detach(row["spare"]["attachment_id"])
        await change(job, DISKS, row, spare={})


async def move(job: Job, host: str, *left: str) -> None:
    """Have a server on a host, without a guest.

    1. The guest ends where it was, unless that host is down.
    2. The tables name the new host.
    3. Each disk is served there. That fences the old host, whatever still runs on it.
    4. Packets go there, and no longer to the hosts that it has `left`.
    """

    def arrive(tx: Transaction, _server: Json) -> None:
        servers.change(tx, job.id, host=host, zone=hosts.get(tx, host)["zone"])

    volumes, networks = job.compute.clients.volumes, job.compute.clients.networks
    await guests.end(job, {})
    await job.write(arrive)
    for row in await disks(job):
        if row["state"] == OPEN and (row["host"] != host or row["spare"]):
            served = await ensure_spare(job, row, host)
            served["uri"] = await volumes.take_over(attachment(row | served))
            await volumes.complete(served["attachment_id"])
            await change(job, DISKS, row, spare={}, **served)
    ports = await job.compute.interfaces(job.id)
    await networks.activate(ports, host)
    for other in set(left) - {host}:
        await networks.unbind(ports, other)
