"""What is done to the power of servers; their hosts carry it out and tell when it is done."""

from __future__ import annotations

from sqlalchemy import select

from atoll.agent import liveness
from atoll.failures import ConflictError
from atoll.json_types import Json
from compute.errors import StateError
from compute.protocol.desired_state import Power
from compute.service import actions, servers, states
from compute.service.hosts import hosts
from compute.service.servers import SERVERS
from compute.service.transaction import Transaction

SHUTDOWN_S, SHUTDOWN_S_MAX = 60, 600
"""So long a guest may take to switch itself off, unless its image says else; and at most."""
TASK_MS_MAX = 900_000


def grace_s(server: Json) -> float:
    """Return how long a guest may take to switch itself off, before its power is cut."""
    told = str(server["image_properties"].get("os_shutdown_timeout", ""))
    return min(int(told[:9]), SHUTDOWN_S_MAX) if told.isdecimal() else SHUTDOWN_S


def start(tx: Transaction, server_id: str) -> None:
    """Switch a server on."""
    server = servers.find_ready(tx, server_id, "start", states.STOPPED)
    _act(tx, server, "start", states.POWERING_ON, power=Power.ON, starts=server["starts"] + 1)


def stop(tx: Transaction, server_id: str) -> None:
    """Have a server switch itself off."""
    server = servers.find_ready(tx, server_id, "stop", states.ACTIVE, states.ERROR)
    _act(tx, server, "stop", states.POWERING_OFF, power=Power.OFF, grace_s=grace_s(server))


def reboot(tx: Transaction, server_id: str, *, is_hard: bool) -> None:
    """Switch a server off and on again; softly, it may do the first itself."""
    server = servers.find_unlocked(tx, server_id)
    if is_hard and server["task_state"] in states.POWER_TASKS:
        actions.end_power(tx, server_id, "A hard reboot took its place.")
    else:
        others = (*states.OF_POWER.values(), states.ERROR) if is_hard else ()
        servers.check_state(server, "reboot", states.ACTIVE, *others)
    _act(
        tx,
        server,
        "reboot",
        states.REBOOTING_HARD if is_hard else states.REBOOTING,
        power=Power.ON,
        starts=server["starts"] + 1,
        grace_s=0.0 if is_hard else grace_s(server),
    )


def pause(tx: Transaction, server_id: str) -> None:
    """Stop a server's processors; its memory stays."""
    server = servers.find_ready(tx, server_id, "pause", states.ACTIVE)
    _act(tx, server, "pause", states.PAUSING, power=Power.PAUSED)


def unpause(tx: Transaction, server_id: str) -> None:
    """Let a paused server go on."""
    server = servers.find_ready(tx, server_id, "unpause", states.PAUSED)
    _act(tx, server, "unpause", states.UNPAUSING, power=Power.ON)


def suspend(tx: Transaction, server_id: str) -> None:
    """Save a server's memory on its host, and end its process."""
    server = servers.find_ready(tx, server_id, "suspend", states.ACTIVE)
    if actions.has_saga(tx, server_id):
        raise ConflictError(f"Cannot 'suspend' instance {server_id} while a device comes or goes")
    _act(tx, server, "suspend", states.SUSPENDING, power=Power.SUSPENDED)


def resume(tx: Transaction, server_id: str) -> None:
    """Let a suspended server go on."""
    server = servers.find_ready(tx, server_id, "resume", states.SUSPENDED)
    _act(tx, server, "resume", states.RESUMING, power=Power.ON)


def restore(tx: Transaction, server_id: str) -> None:
    """Bring back a server that was deleted softly."""
    server = servers.find_ready(tx, server_id, "restore", states.SOFT_DELETED)
    again = {"vm_state": states.STOPPED, "power": Power.ON, "starts": server["starts"] + 1}
    _act(tx, server, "restore", states.RESTORING, **again)


def _check_guest(server: Json) -> None:
    if not server["is_defined"]:
        raise ConflictError(f"Instance {server['id']} is not ready: see its fault, or rebuild it.")


def _act(tx: Transaction, server: Json, action: str, task: str, **wanted: object) -> None:
    _check_guest(server)
    actions.start(tx, server, action)
    servers.notify_host(tx, server, task_state=task, acted_ms=tx.now_ms, fault=None, **wanted)


def reset_state(tx: Transaction, server_id: str, vm_state: str) -> None:
    """Set a server's state by hand. What is active follows its guest again from then on.

    Raises:
        StateError: that would cut a saga short, or lose the way back from a state.
    """
    server = servers.find(tx, server_id)
    if server["task_state"] not in ("", *states.POWER_TASKS):
        raise StateError("reset_state", server_id, "task_state", server["task_state"])
    idle = {**server, "task_state": ""}
    servers.check_state(idle, "reset_state", *states.OF_POWER.values(), states.ERROR)
    _check_guest(server)
    reason = "An administrator has reset its state."
    actions.end_power(tx, server_id, reason)
    servers.change(tx, server_id, vm_state=vm_state, task_state="", fault=None)
    if vm_state == states.ERROR:
        servers.set_fault(tx, server_id, reason)


def overdue(tx: Transaction) -> list[Json]:
    """Return the servers whose hosts are late with a task, or down."""
    rows = tx.rows(select(SERVERS).where(SERVERS.c.task_state.in_(states.POWER_TASKS)))
    return [
        row
        for row in rows
        if tx.now_ms - row["acted_ms"]
        > (TASK_MS_MAX if hosts.is_alive(tx, row["host"]) else liveness.COMPUTE.down_ms)
    ]


def end_overdue(tx: Transaction) -> None:
    """End the tasks that are overdue. A host that carries one out after all is still followed."""
    for server in overdue(tx):
        reason = f"Its host has not finished {server['task_state']}; it does so when it can."
        actions.end_power(tx, server["id"], reason)
        servers.set_fault(tx, server["id"], reason, states.TRANSIENT, task_state="")
