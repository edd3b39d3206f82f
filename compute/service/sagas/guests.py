"""Steps that start and stop guests. Each sets the desired state and waits for the host's report."""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.failures import UnavailableError
from atoll.saga import Facts, Step
from atoll.sql.transaction import SYSTEM
from compute.model.rows import ServerRow
from compute.protocol.desired_state import Power
from compute.service import power, servers, states
from compute.service.hosts import hosts, reports
from compute.service.sagas.base import DeletedError, Job
from compute.service.transaction import Transaction

DEADLINE_S = 300.0
PATIENCE_MS = 15_000
"""The wait for a host that seems down. After control restarts, all do until they report."""


async def wait(
    job: Job,
    condition: Callable[[Transaction, ServerRow], object],
    message: str,
    deadline_s: float = DEADLINE_S,
) -> None:
    """Wait until `condition` is true of the server. `message` begins the text of any timeout.

    Raises:
        DeletedError: the server is being deleted.
        UnavailableError: its host is down, keeps failing, or misses the deadline.
    """
    began_ms = job.compute.now_ms()

    def poll(tx: Transaction) -> bool:
        server = servers.find(tx, job.id)
        if server["task_state"] == states.DELETING:
            raise DeletedError
        if condition(tx, server):
            return True
        waited_ms = tx.now_ms - began_ms
        if waited_ms > PATIENCE_MS and not hosts.is_alive(tx, server["host"]):
            raise UnavailableError(f"{message}: its host is down.")
        if waited_ms > deadline_s * 1000 or reports.is_troubled(tx, server["found"]):
            reason = (
                server["found"].get("problem")
                or f"its host did not confirm within {deadline_s:g} s"
            )
            raise UnavailableError(f"{message}: {reason}.")
        return False

    await job.compute.until(poll, about=job.id)


def is_as_desired(_tx: Transaction, server: ServerRow) -> bool:
    """Return whether the host has reported that the guest is in its latest desired state."""
    return not server["is_defined"] or server["found"].get("as_of") == server["revision"]


def set_desired(tx: Transaction, server: ServerRow, **desired: object) -> None:
    """Change a guest's desired state, and reset the timer of its host's earlier failures."""
    reported = {name: value for name, value in server["found"].items() if name != "troubled_ms"}
    servers.notify_host(tx, server, found=reported, **desired)


async def halt(job: Job, facts: Facts) -> None:
    """Shut a guest down and wait for it. With the fact `is_abrupt`, power it off immediately."""
    grace_s = 0 if facts.get("is_abrupt") else power.grace_s(job.server)
    await job.write(lambda tx, server: set_desired(tx, server, power=Power.OFF, grace_s=grace_s))
    await wait(job, is_as_desired, "The server did not stop", grace_s + DEADLINE_S)


async def define(job: Job, facts: Facts) -> None:
    """Ask the host to create the server's guest in the state `facts["power"]`; do not wait."""

    def run(tx: Transaction, server: ServerRow) -> None:
        if server["task_state"] == states.DELETING:
            raise DeletedError
        if not server["is_defined"] or server["power"] != facts["power"]:
            hosts.remove_tombstone(tx, server["host"], job.id)
            desired = {"power": facts["power"], "starts": server["starts"] + 1, "grace_s": 0}
            set_desired(tx, server, is_defined=True, **desired)

    await job.write(run)


async def start(job: Job, facts: Facts) -> None:
    """Call `define`, and wait until the host reports that state."""
    await define(job, facts)
    await wait(job, is_as_desired, "The server did not start")


def undefine(tx: Transaction, server: ServerRow) -> None:
    """Make a server's host destroy its guest."""
    if server["is_defined"]:
        hosts.add_tombstone(tx, server["host"], server["id"])
        servers.change(tx, server["id"], is_defined=False, found={})


async def end(job: Job, _facts: Facts) -> None:
    """Destroy a guest and wait for it. A dead host is not waited for, as its disks get fenced.

    Raises:
        UnavailableError: a live host did not confirm in time.
    """
    await job.write(undefine)
    await wait_for_tombstones(job)


async def wait_for_tombstones(job: Job) -> None:
    """Wait until every live host confirms that it destroyed the server's guest."""
    with trio.move_on_after(DEADLINE_S):
        await job.compute.until(lambda tx: hosts.is_gone(tx, job.id), about=job.id)
        return
    if late := await job.compute.read(SYSTEM, hosts.unconfirmed, job.id):
        raise UnavailableError(
            f"Host {late[0]} did not confirm within {DEADLINE_S:g} s that the guest was destroyed."
        )


def follow_power(tx: Transaction, server: ServerRow, _facts: Facts) -> None:
    """Set `vm_state` after a saga: rescued if it has a rescue disk, else from the power state."""
    roles = {disk["role"] for disk in servers.disks_of(tx, server["id"])}
    state = states.RESCUED if servers.RESCUE in roles else states.OF_POWER[server["power"]]
    servers.change(tx, server["id"], vm_state=state)


HALT = Step("power_off", halt, undo=define)
START = Step("spawning", start, undo=end)
START_WITHOUT_UNDO = Step("spawning", start)
