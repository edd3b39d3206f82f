"""Resize and cold migration. The old room is held until the user confirms or reverts.

Disks are never copied, so a revert loses no write. They never shrink, either.
"""

from __future__ import annotations

from dataclasses import replace

from atoll.failures import ConflictError, InvalidError, UnavailableError
from atoll.saga import Facts, Step
from compute.driver.interface import Found, Phase
from compute.service import actions, documents, flavors, migrations, quotas, servers, states
from compute.service.fleet import hosts, placing
from compute.service.sagas import devices, guests
from compute.service.sagas.running import Job, ServerSaga, nothing
from compute.service.work import Ref, Work

GROW_DEADLINE_S = 30.0


def resize(work: Work, /, server_id: str, flavor_id: str, **attributes: object) -> None:
    """Begin to give a server another flavor: while it runs, if its guest takes that."""
    server = _ready(work, server_id, "resize")
    old, flavor = server["flavor"], flavors.copy_of(work, flavor_id)
    if flavor["id"] == old["id"]:
        raise InvalidError("When resizing, instances must change flavor!")
    if flavor["memory_mib"] < server["image_properties"].get("min_ram", 0):
        raise InvalidError("Flavor's memory is too small for requested image.")
    _admit(work, server, flavor)
    flavors.check_size(flavor)
    host = placing.place_again(work, server, placing.request_of(work, {**server, "flavor": flavor}))
    migrations.create(work, server, migrations.RESIZE, host)
    servers.change(work, server_id, **attributes)
    is_live = host == server["host"] and _guest(server).can_grow_to(
        flavor["vcpus"], flavor["memory_mib"]
    )
    is_live = is_live and documents.has_option(server, "live_resize")
    (GROW if is_live else RESIZE).begin(work, server, "resize", **_facts(server, host, flavor))


def migrate(work: Work, server_id: str, host: str = "") -> None:
    """Begin to stop a server, and to start it on another host."""
    server = _ready(work, server_id, "migrate")
    if host == server["host"]:
        raise InvalidError("The target host can't be the same one.")
    request = replace(placing.request_of(work, server), host=host, leaves=server["host"])
    host = placing.place(work, server_id, request)
    migrations.create(work, server, migrations.COLD, host)
    RESIZE.begin(work, server, "migrate", **_facts(server, host, server["flavor"]))


def confirm(work: Work, server_id: str) -> None:
    """Keep a server's new size and host."""
    server = servers.find_ready(work, server_id, "confirmResize", states.RESIZED)
    actions.note_done(work, server, "confirmResize")
    _close(work, server, "confirmed")


def revert(work: Work, server_id: str) -> None:
    """Give a server its old size and host again; what it wrote meanwhile stays."""
    server = servers.find_ready(work, server_id, "revertResize", states.RESIZED)
    migration = migrations.last(work, server_id)
    host, flavor = migration["source"], migration["before"]["flavor"]
    if not hosts.is_heard(work, host):
        raise ConflictError(f"The former host of instance {server_id} does not answer.")
    _admit(work, server, flavor)
    migrations.change(work, server_id, status="reverting")
    REVERT.begin(work, server, **_facts(server, host, flavor))


def _ready(work: Work, server_id: str, action: str) -> Ref:
    server = servers.find_ready(work, server_id, action, states.ACTIVE, states.STOPPED)
    if not hosts.is_heard(work, server["host"]):
        raise ConflictError(f"The host of instance {server_id} does not answer.")
    return server


def _admit(work: Work, server: Ref, flavor: Ref) -> None:
    old = server["flavor"]
    more = {
        "cores": flavor["vcpus"] - old["vcpus"],
        "ram": flavor["memory_mib"] - old["memory_mib"],
    }
    quotas.admit(work, more, owner=server)


def _guest(server: Ref) -> Found:
    told = server["found"]
    return Found(phase=Phase(told.get("phase", Phase.DEAD)), **told.get("size", {}))


def _facts(server: Ref, host: str, flavor: Ref) -> Ref:
    back = {"host": server["host"], "left": host, "flavor": server["flavor"]}
    there = {"host": host, "left": server["host"], "flavor": flavor}
    return {**there, "back": back, "power": server["power"]}


async def _set_flavor(job: Job, facts: Facts) -> None:
    def work(transaction: Work, server: Ref) -> None:
        flavor = {**facts["flavor"], "since": transaction.now()}
        servers.tell_host(transaction, server, flavor=flavor)

    await job.write(work)


async def _move(job: Job, facts: Facts) -> None:
    if facts["host"] != facts["left"]:
        await devices.move(job, facts["host"], facts["left"])
    await _set_flavor(job, facts)


async def _move_back(job: Job, facts: Facts) -> None:
    await _move(job, facts["back"])


async def _grow(job: Job, facts: Facts) -> None:
    """Have a running guest take its new size. One that does not is restarted with it."""

    def has_grown(_work: Work, server: Ref) -> bool:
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


def _await_verdict(work: Work, server: Ref, _facts: Facts) -> None:
    migrations.change(work, server["id"], status="finished")
    servers.change(work, server["id"], vm_state=states.RESIZED)


def _close(work: Work, server: Ref, status: str) -> None:
    migrations.change(work, server["id"], status=status)
    placing.settle(work, server["id"])
    guests.follow_power(work, server, {})


def _failed(work: Work, server: Ref, _facts: Facts) -> None:
    _close(work, server, migrations.FAILED)


def _reverted(work: Work, server: Ref, _facts: Facts) -> None:
    _close(work, server, "reverted")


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
