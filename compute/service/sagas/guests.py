"""Steps that start and end guests. Each writes what is wanted, and waits for the host's report."""

from __future__ import annotations

from collections.abc import Callable

import trio

from atoll.failures import UnavailableError
from atoll.json_types import Json
from atoll.saga import Facts, Step
from compute.protocol.desired_state import Power
from compute.service import power, servers, states
from compute.service.hosts import hosts, reports
from compute.service.sagas.base import DeletedError, Job
from compute.service.transaction import Transaction

DEADLINE_S = 300.0
PATIENCE_MS = 15_000
"""For a host that seems down: after a restart of control all do, until they have reported."""


async def wait(
    job: Job,
    is_so: Callable[[Transaction, Json], object],
    complaint: str,
    deadline_s: float = DEADLINE_S,
) -> None:
    """Wait until something is true of a server.

    Raises:
        DeletedError: nobody wants the server any more.
        UnavailableError: its host is down, keeps failing, or is late; after the complaint.
    """
    began_ms = job.compute.now_ms()

    def look(tx: Transaction) -> bool:
        server = servers.find(tx, job.id)
        if server["task_state"] == states.DELETING:
            raise DeletedError
        if is_so(tx, server):
            return True
        waited_ms = tx.now_ms - began_ms
        if waited_ms > PATIENCE_MS and not hosts.is_alive(tx, server["host"]):
            raise UnavailableError(f"{complaint}: its host does not answer.")
        if waited_ms > deadline_s * 1000 or reports.is_troubled(tx, server["found"]):
            reason = server["found"].get("problem") or f"nothing happened for {deadline_s:g} s"
            raise UnavailableError(f"{complaint}: {reason}.")
        return False

    await job.compute.until(look, about=job.id)


def is_as_wanted(_work: Transaction, server: Json) -> bool:
    """Return whether a host has told that its guest does what was last wanted."""
    return not server["is_defined"] or server["found"].get("as_of") == server["revision"]


def _want(tx: Transaction, server: Json, **wanted: object) -> None:
    """Tell a host something new; what it failed at before no longer counts."""
    found = {name: value for name, value in server["found"].items() if name != "troubled_ms"}
    servers.notify_host(tx, server, found=found, **wanted)


async def halt(job: Job, facts: Facts) -> None:
    """Have a guest switch itself off, or cut its power if the facts say `is_abrupt`."""
    grace_s = 0 if facts.get("is_abrupt") else power.grace_s(job.server)
    await job.write(lambda tx, server: _want(tx, server, power=Power.OFF, grace_s=grace_s))
    await wait(job, is_as_wanted, "The server did not stop", grace_s + DEADLINE_S)


async def define(job: Job, facts: Facts) -> None:
    """Have a guest on its server's host, with the `power` of the facts; do not wait for it."""

    def run(transaction: Transaction, server: Json) -> None:
        if server["task_state"] == states.DELETING:
            raise DeletedError
        if not server["is_defined"] or server["power"] != facts["power"]:
            hosts.remove_tombstone(transaction, server["host"], job.id)
            anew = {"power": facts["power"], "starts": server["starts"] + 1, "grace_s": 0}
            _want(transaction, server, is_defined=True, **anew)

    await job.write(run)


async def start(job: Job, facts: Facts) -> None:
    """Have a guest as `define` says, and wait for that."""
    await define(job, facts)
    await wait(job, is_as_wanted, "The server did not start")


def undefine(tx: Transaction, server: Json) -> None:
    """Tell a server's host to end its guest for good."""
    if server["is_defined"]:
        hosts.add_tombstone(tx, server["host"], server["id"])
        servers.change(tx, server["id"], is_defined=False, found={})


async def end(job: Job, _facts: Facts) -> None:
    """Have a guest gone. Nobody waits for a host that is down: its disks are fenced.

    Raises:
        UnavailableError: the host is there, and the guest too.
    """
    await job.write(undefine)
    await wait_for_tombstones(job)


async def wait_for_tombstones(job: Job) -> None:
    """Wait until no host that is up has a guest of the server that it is to end."""
    with trio.move_on_after(DEADLINE_S):
        await job.compute.until(lambda tx: hosts.is_gone(tx, job.id), about=job.id)
        return
    raise UnavailableError("A host has not told that the guest ended.")


def follow_power(tx: Transaction, server: Json, _facts: Facts) -> None:
    """End a saga with the state that says what the guest does."""
    roles = {disk["role"] for disk in servers.disks_of(tx, server["id"])}
    state = states.RESCUED if servers.RESCUE in roles else states.OF_POWER[server["power"]]
    servers.change(tx, server["id"], vm_state=state)


HALT = Step("power_off", halt, undo=define)
START = Step("spawning", start, undo=end)
START_FOR_GOOD = Step("spawning", start)
