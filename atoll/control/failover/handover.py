"""Moves the services at an operator's request, from the process of a command.

A command names a successor in the lease. The active node sees that at its next renewal, closes the
services, and releases the lease to the successor.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import trio

from atoll.config import Config
from atoll.control.agents import host_name
from atoll.control.failover.election import HURRIED_POLL_S, Election, Tenure
from atoll.control.failover.lease import Lease
from atoll.control.location import (
    FILE_NAME,
    HERE,
    SERVICE,
    Home,
    Member,
    Node,
    name_of,
    read_home,
    read_member,
    read_node,
    settle,
    write_home,
    write_member,
)
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.object_store import ObjectStore
from atoll.registry import AGENTS
from atoll.status import FAILOVER, failover_view
from atoll.supervisor.answer import ask
from atoll.world import World

DEADLINE_S: Final = 90.0


async def move_services(world: World, data: Path, store: ObjectStore, name: str | None) -> str:
    """Hand the services over to a standby, or to any if `name` is None; return its name.

    On cancel: the services may still move.

    Raises:
        OperatorError: there is no such standby, or it does not take over in time.
    """
    _node(world, data)
    election = await _read_lease(store)
    lease = election.lease
    if lease is None or lease.is_released:
        raise OperatorError("no node holds the lease of the services; see atoll status")
    if lease.is_shared:
        raise OperatorError("with database.url, all nodes that run the services are active")
    if name == lease.name and name not in lease.standbys.values():
        return lease.name
    successor = _choose(lease, name)
    with trio.move_on_after(DEADLINE_S):
        while (current := election.lease) and current.term == lease.term:
            await _request(election, successor)
        if current is None or current.holder != successor:
            raise OperatorError(f"{lease.standbys[successor]} did not take over; see atoll status")
        view = await _wait_for(world, data, lambda view: _is_served(view, current.term))
        if view is None or view["term"] == current.term:
            return current.name
    raise OperatorError(f"{lease.standbys[successor]} did not start the services; see its log")


async def check_standby(world: World, data: Path, store: ObjectStore, *, is_standby: bool) -> None:
    """Raise OperatorError if `set_standby` would leave this node or all without services."""
    node, lease = _node(world, data), (await _read_lease(store)).lease
    if lease is None and read_member(world.disk, data) is None:
        roles = (await ask(world.network, DataFolder(data).socket, "status"))["roles"]
        if any(role["role"] == "forwarder" for role in roles):
            raise OperatorError(
                "the node that runs the services has an older version; upgrade that node first, "
                "or if it is lost, run: atoll control restore"
            )
    is_needed = lease and lease.holder == node.node_id and not (lease.standbys or lease.is_shared)
    if is_needed and not is_standby:
        raise OperatorError(
            "no standby could take over the services; first run this on another node: "
            "atoll control standby on"
        )


async def set_standby(world: World, data: Path, config: Config, *, is_standby: bool) -> None:
    """Let a running node take over the services, or not; an active one hands them over.

    Raises:
        OperatorError: the node is not part of a cluster, or its processes do not change in time.
    """
    disk, socket = world.disk, DataFolder(data).socket
    _node(world, data)
    member = read_member(disk, data)
    if member is None:
        roles = (await ask(world.network, socket, "status"))["roles"]
        is_host = any(role["role"] in AGENTS for role in roles)
        member = Member(host_name(settle(config, disk, data)), is_host=is_host)
    write_member(disk, data, replace(member, is_standby=is_standby))
    if is_standby:  # also overrides `--services storage`
        write_home(disk, data, Home(0, HERE))
    elif (home := read_home(disk, data)) and home.url == HERE:
        disk.unlink(data / FILE_NAME)
        disk.sync_folder(data)
    answer = await ask(world.network, socket, "plan")
    with trio.move_on_after(DEADLINE_S):
        while "refused" not in answer:
            controls = [role for role in answer["roles"] if role["role"] == "control"]
            if any(FAILOVER in one["status"] for one in controls) if is_standby else not controls:
                return
            await trio.sleep(HURRIED_POLL_S)
            answer = await ask(world.network, socket, "status")
        raise OperatorError(f"the node cannot change its roles: {answer['refused']}")
    verb = "start" if is_standby else "stop"
    raise OperatorError(f"the control process did not {verb} within {DEADLINE_S:g} s; see the log")


@asynccontextmanager
async def suspend_services(
    world: World, data: Path, config: Config, store: ObjectStore
) -> AsyncIterator[None]:
    """Keep the services closed on all nodes during the block; afterwards they run on this node.

    If the block fails, any standby takes over.

    Raises:
        OperatorError: the lease cannot be taken or kept, or the services do not start.
    """
    node, election = _node(world, data), Election(store.service(SERVICE))
    tenure = await _take_lease(election, world.random.randbytes(16).hex(), name_of(node))
    failure: Exception | None = None
    async with election.hold(tenure):
        try:
            yield
            await set_standby(world, data, config, is_standby=True)
            while (lease := election.lease) and lease.tables_on != node.node_id:
                if not await election.write(lease, replace(lease, tables_on=node.node_id)):
                    await trio.sleep(HURRIED_POLL_S)
            tenure.successor = node.node_id
        except Exception as error:  # it would leave the nursery of `hold` as a group
            failure = error
    if failure is not None:
        raise failure
    if tenure.scope.cancelled_caught:
        raise OperatorError("the store was unavailable, so the services may run again; try again")
    with trio.move_on_after(DEADLINE_S):
        await _wait_for(world, data, lambda view: _is_served(view, tenure.claimed.term + 1))
        return
    raise OperatorError(f"the services did not start within {DEADLINE_S:g} s; see the log")


async def _read_lease(store: ObjectStore) -> Election:
    election = Election(store.service(SERVICE))
    if not await election.read():
        raise OperatorError(f"the lease of the services cannot be read: {election.problem}")
    return election


async def _take_lease(election: Election, holder: str, node_name: str) -> Tenure:
    blank = Lease(holder=holder, name=f"a restore on {node_name}")
    with trio.move_on_after(DEADLINE_S):
        while True:
            await _request(election, holder)
            old = election.lease or blank
            kept = replace(blank, revisions=old.revisions, tables_on=old.tables_on)
            if tenure := await election.claim(kept):
                return tenure
    reason = election.problem or "The active node does not hand over."
    raise OperatorError(f"the services did not stop within {DEADLINE_S:g} s: {reason}")


async def _request(election: Election, successor: str) -> None:
    """Name a successor unless somebody else has, and read the lease again a moment later."""
    lease = election.lease
    if lease and not (lease.successor or lease.is_released):
        await election.write(lease, replace(lease, successor=successor))
    await trio.sleep(HURRIED_POLL_S)
    await election.read()


def _choose(lease: Lease, name: str | None) -> str:
    """Return the ID of the standby with this name, or of the first one."""
    matches = sorted(id_ for id_, one in lease.standbys.items() if name in (None, one))
    if not lease.standbys:
        raise OperatorError(f"{lease.name} has no standby; run atoll status on the other nodes")
    if not matches:
        names = ", ".join(sorted(lease.standbys.values()))
        raise OperatorError(f"{name} is not a standby; the standbys are {names}")
    if name is not None and len(matches) > 1:
        raise OperatorError(f"{len(matches)} standbys are named {name}; see atoll node rename")
    return matches[0]


def _is_served(view: Mapping[str, Any] | None, term: int) -> bool:
    """Return whether the services run in this term or later; True if this node cannot tell."""
    return view is None or (view["term"] >= term and bool(view["active"]))


async def _wait_for(
    world: World, data: Path, condition: Callable[[Mapping[str, Any] | None], bool]
) -> Mapping[str, Any] | None:
    """Return this node's view of the failover once it meets a condition."""
    while True:
        with suppress(ConnectionError):
            answer = await ask(world.network, DataFolder(data).socket, "status")
            if condition(view := failover_view(answer["roles"])):
                return view
        await trio.sleep(HURRIED_POLL_S)


def _node(world: World, data: Path) -> Node:
    node = read_node(world.disk, data)
    if node is None:
        raise OperatorError(f"{data}: this is not a node of a cluster; see atoll cluster init")
    return node
