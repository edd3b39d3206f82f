"""Sagas that restart a dead host's servers elsewhere, with their addresses and data.

The old host is not contacted. Its disks are fenced before the new guest starts, and a tombstone
makes its agent destroy the old guest if it returns.
"""

from __future__ import annotations

from dataclasses import replace

import trio
from sqlalchemy import ColumnElement, select

from atoll.failures import InvalidError
from atoll.saga import Facts, Step
from atoll.times import format_time_ms
from compute.errors import NoHostError
from compute.model.rows import ServerRow
from compute.protocol.desired_state import FENCE_S, Power
from compute.service import migrations, servers, states
from compute.service.hosts import allocations, hosts
from compute.service.hosts.hosts import HOSTS
from compute.service.sagas import devices, guests, resize
from compute.service.sagas.base import Job, ServerSaga
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

RETRY_MS = 30_000
"""The delay before a failed evacuation or recovery is retried."""


def evacuate(tx: Transaction, server_id: str, host: str = "", *, stops: bool = False) -> None:
    """Start evacuating a server from a dead host. A running server is restarted, unless `stops`."""
    movable = *states.OF_POWER.values(), states.RESCUED, states.ERROR
    server = servers.find_ready(tx, server_id, "evacuate", *movable)
    if host and hosts.get(tx, host)["name"] == server["host"]:
        raise InvalidError("The target host can't be the same one.")
    if hosts.is_alive(tx, server["host"]):
        raise InvalidError(f"Compute service of {server['host']} is still in use.")
    request = replace(allocations.request_of(tx, server), host=host, leaves=server["host"])
    host = allocations.allocate(tx, server_id, request)
    migrations.create(tx, server, migrations.EVACUATION, host)
    guests.undefine(tx, server)
    power = Power.ON if server["power"] == Power.ON and not stops else Power.OFF
    servers.change(tx, server_id, power=power)
    EVACUATE.start(tx, server, host=host, left=[server["host"]], power=power)


def _is_due(tx: Transaction) -> ColumnElement[bool]:
    """Return the SQL condition for launched servers with no task and no recent fault."""
    may_retry = SERVERS.c.fault.is_(None) | (
        SERVERS.c.updated_at < format_time_ms(tx.now_ms - RETRY_MS)
    )
    return (SERVERS.c.task_state == "") & (SERVERS.c.launched_at != "") & may_retry


def _should_run(server: ServerRow) -> bool:
    if server["vm_state"] == states.ERROR:
        return servers.has_transient_fault(server)
    return server["vm_state"] in (states.ACTIVE, states.STOPPED, states.RESIZED, states.RESCUED)


def stranded(tx: Transaction, *conditions: ColumnElement[bool]) -> list[str]:
    """Return the ids of the servers to evacuate automatically, because their hosts are down.

    If more than half of the hosts are down, none are returned: the control process is probably the
    one that is cut off. That does not apply to hosts that a recovery of the cluster has given up.
    Hosts that are disabled or forced down are left to the operator.
    """
    watched = select(HOSTS.c.name).where(HOSTS.c.is_enabled, ~HOSTS.c.is_forced_down)
    silent = watched.where(~hosts.is_up(tx))
    is_lost = HOSTS.c.heard_ms == hosts.LOST_MS
    if 2 * tx.count(silent.where(~is_lost)) > tx.count(watched.where(~is_lost)):
        silent = watched.where(is_lost)
    if not tx.count(silent):
        return []
    rows = tx.where(
        SERVERS, SERVERS.c.host.in_(silent), _is_due(tx), *conditions, power=Power.ON.value
    )
    return [row["id"] for row in rows if _should_run(row)]


def evacuate_stranded(tx: Transaction, server_id: str) -> None:
    """Evacuate a server if its host is still down. If no other host fits, record a fault."""
    if not stranded(tx, SERVERS.c.id == server_id):
        return
    before = servers.find(tx, server_id)["vm_state"]
    if before == states.RESIZED:
        resize.confirm(tx, server_id)
    try:
        evacuate(tx, server_id)
    except NoHostError as error:
        reason = f"The host of server {server_id} is down, and evacuation failed. {error}"
        state = before if before == states.RESCUED else states.ERROR  # ERROR heals to ACTIVE
        servers.set_fault(tx, server_id, reason, states.TRANSIENT, vm_state=state)


def recoverable(tx: Transaction, *conditions: ColumnElement[bool]) -> list[str]:
    """Return the ids of servers on live hosts that a failed saga left without a guest."""
    is_up = SERVERS.c.host.in_(select(HOSTS.c.name).where(hosts.is_up(tx)))
    left = select(SERVERS).filter_by(deleted_at="", vm_state=states.ERROR, is_defined=False)
    return [
        row["id"]
        for row in tx.rows(left.where(is_up, _is_due(tx), *conditions), ServerRow)
        if _should_run(row)
    ]


def recover(tx: Transaction, server_id: str) -> None:
    """Start recovering a server's disks, ports and guest, if it is still `recoverable`."""
    if recoverable(tx, SERVERS.c.id == server_id):
        server = servers.find(tx, server_id)
        moves = tx.rows(select(migrations.MIGRATIONS).filter_by(server_id=server_id))
        left = sorted({move[end] for move in moves for end in ("source", "destination")})
        RECOVER.start(tx, server, host=server["host"], left=left, power=server["power"])


async def _move(job: Job, facts: Facts) -> None:
    await devices.move(job, facts["host"], *facts["left"])
    await trio.sleep(FENCE_S)  # the old guest may run until its host freezes it


def _succeed(tx: Transaction, server: ServerRow, facts: Facts) -> None:
    migrations.change(tx, server["id"], status="done")
    allocations.reconcile(tx, server["id"])
    guests.follow_power(tx, server, facts)


def _fail(tx: Transaction, server: ServerRow, _facts: Facts) -> None:
    migrations.change(tx, server["id"], status=migrations.FAILED)
    allocations.reconcile(tx, server["id"])


_STEPS = (Step("move", _move), guests.START_WITHOUT_UNDO)
EVACUATE = ServerSaga("evacuate", _STEPS, task=states.REBUILDING, succeed=_succeed, fail=_fail)
RECOVER = ServerSaga("recover", _STEPS, task=states.RECOVERING, succeed=guests.follow_power)
