"""Sagas that shelve a server: it releases its host, and keeps its disks and addresses.

The disks stay in the store, so unshelving copies nothing. The image `NAME-shelved` is created only
because Nova's clients expect it.
"""

from __future__ import annotations

from dataclasses import replace

from atoll.saga import Facts, Step
from atoll.sql.transaction import Caller
from compute.errors import StateError
from compute.facade import Compute
from compute.model.rows import ServerRow
from compute.protocol.desired_state import Power
from compute.service import servers, states
from compute.service.hosts import allocations
from compute.service.sagas import devices, guests, snapshots
from compute.service.sagas.base import Job, ServerSaga
from compute.service.transaction import Transaction


async def shelve(compute: Compute, caller: Caller, server_id: str) -> None:
    """Start shelving a server."""

    def without_image(tx: Transaction) -> None:
        fresh, _ = snapshots.find_with_disks(tx, server_id, SHELVE.name)
        servers.change(tx, server_id, snapshot_id="")
        SHELVE.start(tx, fresh, image_id="", copy=None, **facts)

    await compute.read(caller, servers.find_unlocked, server_id)
    server, disks = await compute.read(caller, snapshots.find_with_disks, server_id, SHELVE.name)
    power = Power.ON if server["power"] == Power.ON else Power.OFF
    facts = {"power": power, "offloads": compute.settings.offloads_shelved}
    if disks[0]["is_hidden"]:
        name = f"{server['name'][:247]}-shelved"
        await snapshots.start_with_image(compute, caller, SHELVE, server_id, name, {}, **facts)
    else:
        await compute.write(caller, without_image)


def offload(tx: Transaction, server_id: str) -> None:
    """Start removing a shelved server from its host."""
    server = servers.find_ready(tx, server_id, OFFLOAD.name, states.SHELVED)
    OFFLOAD.start(tx, server, offloads=True)


def unshelve(tx: Transaction, server_id: str, zone: str | None = None, host: str = "") -> None:
    """Start unshelving a server. A `zone` pins it to that zone; an empty string unpins it."""
    server = servers.find_ready(tx, server_id, UNSHELVE.name, states.SHELVED, states.OFFLOADED)
    if server["host"] and (host or zone is not None):
        raise StateError(UNSHELVE.name, server_id, "vm_state", server["vm_state"])
    if zone is not None:
        allocations.check_target(tx, zone)
        server["hints"] |= {"zone": zone}
        servers.change(tx, server_id, hints=server["hints"])
    request = replace(allocations.request_of(tx, server), host=host)
    UNSHELVE.start(
        tx,
        server,
        host=server["host"] or allocations.allocate(tx, server_id, request),
        power=Power.ON,
        image_id=server["snapshot_id"],
        offloads=not server["host"],
    )


async def _restart(job: Job, facts: Facts) -> None:
    await snapshots.drop_image(job, facts)
    await guests.define(job, facts)


async def _offload(job: Job, facts: Facts) -> None:
    if facts["offloads"] and job.server["host"]:
        await guests.end(job, facts)
        ports = await job.compute.interfaces(job.id)
        await job.compute.clients.networks.unbind(ports, job.server["host"])


async def _move(job: Job, facts: Facts) -> None:
    await devices.move(job, facts["host"])


def _mark_shelved(tx: Transaction, server: ServerRow, facts: Facts) -> None:
    servers.change(tx, server["id"], vm_state=states.SHELVED, power=Power.OFF)
    if facts["offloads"]:
        guests.undefine(tx, server)
        zone = server["hints"].get("zone", "")
        servers.change(tx, server["id"], vm_state=states.OFFLOADED, host="", zone=zone)
        allocations.reconcile(tx, server["id"])


_OFFLOAD = Step("offload", _offload)
SHELVE = ServerSaga(
    "shelve",
    (replace(guests.HALT, undo=_restart), *snapshots.COPY, _OFFLOAD),
    task="shelving",
    succeed=_mark_shelved,
)
OFFLOAD = ServerSaga(
    "shelveOffload", (_OFFLOAD,), task="shelving_offloading", succeed=_mark_shelved
)
UNSHELVE = ServerSaga(
    "unshelve",
    (Step("move", _move, undo=_offload), guests.START, Step("delete_image", snapshots.drop_image)),
    task="unshelving",
    succeed=guests.follow_power,
    fail=_mark_shelved,
)
