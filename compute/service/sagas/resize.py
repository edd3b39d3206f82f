"""Resize and cold migration. The old room is held until the user confirms or reverts.

Disks are never copied, so a revert loses no write. They never shrink, either.
"""

from __future__ import annotations

from dataclasses import replace

from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from compute.driver.interface import Found, Phase
from compute.service import actions, desired_state, flavors, migrations, quotas, servers, states
from compute.service.hosts import allocations, hosts
from compute.service.sagas import devices, guests
from compute.service.sagas.base import Job, ServerSaga, nothing
from compute.service.transaction import Transaction

GROW_DEADLINE_S = 30.0


def resize(tx: Transaction, /, server_id: str, flavor_id: str, **attributes: object) -> None:
    """Begin to give a server another flavor: while it runs, if its guest takes that."""
    server = _ready(tx, server_id, "resize")
    old, flavor = server["flavor"], flavors.copy_of(tx, flavor_id)
    if flavor["id"] == old["id"]:
        raise InvalidError("When resizing, instances must change flavor!")
    if flavor["memory_mib"] < server["image_properties"].get("min_ram", 0):
        raise InvalidError("Flavor's memory is too small for requested image.")
    _admit(tx, server, flavor)
    flavors.check_size(flavor)
    host = allocations.reallocate(
        tx, server, allocations.request_of(tx, {**server, "flavor": flavor})
    )
    migrations.create(tx, server, migrations.RESIZE, host)
    servers.change(tx, server_id, **attributes)
    is_live = host == server["host"] and _guest(server).can_grow_to(
        flavor["vcpus"], flavor["memory_mib"]
    )
    is_live = is_live and desired_state.has_option(server, "live_resize")
    (GROW if is_live else RESIZE).begin(tx, server, "resize", **_facts(server, host, flavor))


def migrate(tx: Transaction, server_id: str, host: str = "") -> None:
    """Begin to stop a server, and to start it on another host."""
    server = _ready(tx, server_id, "migrate")
    if host == server["host"]:
        raise InvalidError("The target host can't be the same one.")
    request = replace(allocations.request_of(tx, server), host=host, leaves=server["host"])
    host = allocations.allocate(tx, server_id, request)
    migrations.create(tx, server, migrations.COLD, host)
    RESIZE.begin(tx, server, "migrate", **_facts(server, host, server["flavor"]))


def confirm(tx: Transaction, server_id: str) -> None:
    """Keep a server's new size and host."""
    server = servers.find_ready(tx, server_id, "confirmResize", states.RESIZED)
    actions.record(tx, server, "confirmResize")
    _close(tx, server, "confirmed")


def revert(tx: Transaction, server_id: str) -> None:
    """Give a server its old size and host again; what it wrote meanwhile stays."""
    server = servers.find_ready(tx, server_id, "revertResize", states.RESIZED)
    migration = migrations.last(tx, server_id)
    host, flavor = migration["source"], migration["before"]["flavor"]
    if not hosts.is_alive(tx, host):
        raise ConflictError(f"The former host of instance {server_id} does not answer.")
    _admit(tx, server, flavor)
    migrations.change(tx, server_id, status="reverting")
    REVERT.begin(tx, server, **_facts(server, host, flavor))


def _ready(tx: Transaction, server_id: str, action: str) -> Json:
    server = servers.find_ready(tx, server_id, action, states.ACTIVE, states.STOPPED)
    if not hosts.is_alive(tx, server["host"]):
        raise ConflictError(f"The host of instance {server_id} does not answer.")
    return server


def _admit(tx: Transaction, server: Json, flavor: Json) -> None:
    old = server["flavor"]
    more = {
        "cores": flavor["vcpus"] - old["vcpus"],
        "ram": flavor["memory_mib"] - old["memory_mib"],
    }
    quotas.admit(tx, more, owner=server)


def _guest(server: Json) -> Found:
    told = server["found"]
    return Found(phase=Phase(told.get("phase", Phase.DEAD)), **told.get("size", {}))


def _facts(server: Json, host: str, flavor: Json) -> Json:
    back = {"host": server["host"], "left": host, "flavor": server["flavor"]}
    there = {"host": host, "left": server["host"], "flavor": flavor}
    return {**there, "back": back, "power": server["power"]}


async def _set_flavor(job: Job, facts: Facts) -> None:
    def run(transaction: Transaction, server: Json) -> None:
        flavor = {**facts["flavor"], "since": transaction.now()}
        servers.notify_host(transaction, server, flavor=flavor)

    await job.write(run)


async def _move(job: Job, facts: Facts) -> None:
    if facts["host"] != facts["left"]:
        await devices.move(job, facts["host"], facts["left"])
    await _set_flavor(job, facts)


async def _move_back(job: Job, facts: Facts) -> None:
    await _move(job, facts["back"])


async def _grow(job: Job, facts: Facts) -> None:
    """Have a running guest take its new size. One that does not is restarted with it."""

    def has_grown(_work: Transaction, server: Json) -> bool:
        guest, flavor = _guest(server), facts["flavor"]
        return (guest.vcpus, guest.memory_mib) == (flavor["vcpus"], flavor["memory_mib"])

    await _set_flavor(job, facts)
    try:
        await guests.wait(job, has_grown, "The guest did not grow", GROW_DEADLINE_S)
    except UnavailableError:
        await guests.halt(job, facts)
    await guests.start(job, facts)


async def _shrink(job: Job, facts: Facts) -> None:
    await guests.end(job, facts)
    await _set_flavor(job, facts["back"])
    await guests.define(job, facts)


def _await_verdict(tx: Transaction, server: Json, _facts: Facts) -> None:
    migrations.change(tx, server["id"], status="finished")
    servers.change(tx, server["id"], vm_state=states.RESIZED)


def _close(tx: Transaction, server: Json, status: str) -> None:
    migrations.change(tx, server["id"], status=status)
    allocations.reconcile(tx, server["id"])
    guests.follow_power(tx, server, {})


def _failed(tx: Transaction, server: Json, _facts: Facts) -> None:
    _close(tx, server, migrations.FAILED)


def _reverted(tx: Transaction, server: Json, _facts: Facts) -> None:
    _close(tx, server, "reverted")


_MOVE = Step("move", _move, undo=_move_back)
_DISKS = Step("block_device_mapping", devices.fit_flavor, undo=nothing)
RESIZE = ServerSaga(
    "resize",
    (guests.HALT, _MOVE, _DISKS, guests.START),
    task=states.RESIZING,
    succeed=_await_verdict,
    fail=_failed,
)
GROW = replace(RESIZE, name="grow", steps=(_DISKS, Step("grow", _grow, undo=_shrink)))
REVERT = ServerSaga(
    "revertResize",
    (guests.HALT, _MOVE, guests.START),
    task=states.REVERTING,
    succeed=_reverted,
    fail=_await_verdict,
)
