"""Restarts the nodes one at a time, and goes on only while the cluster is healthy."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trio

from atoll.errors import OperatorError
from atoll.status import failover_view
from atoll.world import World, real_world
from storage.administration.calls import call, call_each, node_names
from storage.administration.health_cli import examine
from storage.fleet.health import Reason, Severity
from storage.fleet.status_query import look_at_fleet
from storage.model.features import ADMINISTRATION
from storage.node.running import Running, find_node, read_config, run_on_cloud

BLOCKING: Final = frozenset(
    (
        *("node_down", "node_trouble", "process_down", "device_down", "device_filling"),
        *("copies_missing", "volume_short", "volumes_unknown", "adding_replicas", "dispersion"),
        "devices_unreached",
    )
)
"""The warnings with which the outage of one more node may cost a majority."""
RECOVERING: Final = frozenset(("no_standby", "not_standby", "agent_down"))
"""Warnings that must pass if the restart has caused them."""
POLL_S: Final = 1.0
SETTLE_S: Final = 15.0
CALL_S: Final = 90.0


class Step(NamedTuple):
    """A node to restart, and the settings that this changes."""

    address: str
    name: str
    changes: list[str]


def restart_cluster(
    data: Path, timeout_s: float, echo: Callable[[str], None], *, preview: bool, force: bool
) -> None:
    """Restart all nodes; raises OperatorError. Each step connects anew: this node restarts too."""
    world, data = real_world(), data.absolute()
    steps, failures = run_on_cloud(data, _plan, CALL_S)
    if failures and not (force and steps):
        raise OperatorError(f"{'; '.join(failures)}; no node was restarted")
    before = trio.run(_poll_health, world, data, RECOVERING, 0 if force else SETTLE_S)
    if not force and (obstacles := describe_obstacles(before, RECOVERING)):
        raise OperatorError(f"{obstacles}; no node was restarted; repair that, or use --force")
    for failure in failures:
        echo(f"Skipping {failure}")
    if len(steps) < 3:
        echo("With fewer than three nodes, requests fail during a restart.")
    tolerated = {reason.check for reason in before}
    for step in steps:
        changes = f" to apply {', '.join(step.changes)}" * bool(step.changes)
        echo(f"{'Would restart' if preview else 'Restarting'} {step.name}{changes}")
        if preview:
            continue
        requested_s = run_on_cloud(data, partial(_request, step), CALL_S)
        if problem := trio.run(_await_node, world, data, step, requested_s, tolerated, timeout_s):
            raise OperatorError(
                f"{timeout_s:g} s after the restart of {step.name}: {problem}; "
                "no further node was restarted"
            )
    if not preview:
        echo(f"Restarted {len(steps)} of {len(steps) + len(failures)} nodes.")


async def _plan(running: Running) -> tuple[list[Step], list[str]]:
    """Return the steps. The node with the services is last, so that they move only once."""
    await running.node.features.activate(ADMINISTRATION)
    names = await node_names(running)
    reports, failures = await call_each(running, names, "settings")
    view = failover_view((await running.node.features.ask("status"))["roles"]) or {}
    steps = [Step(at, names[at], list(report["pending"])) for at, report in reports.items()]
    return sorted(steps, key=lambda step: step.name == view.get("active")), failures


async def _request(step: Step, running: Running) -> float:
    requested_s = running.world.clock.monotonic_s()
    try:
        await call(running, step.address, "restart")
    except OperatorError as error:
        raise OperatorError(f"node {step.name}: {error}; no further node was restarted") from error
    return requested_s


async def _await_node(
    world: World,
    data: Path,
    step: Step,
    requested_s: float,
    tolerated: Collection[str],
    timeout_s: float,
) -> str:
    """Wait until a node is back and the cluster is healthy; return what is not, if anything."""
    deadline = trio.current_time() + timeout_s
    while not await _is_back(world, data, step.address, requested_s):
        if trio.current_time() > deadline:
            return "it is not up; see atoll logs on that node"
        await trio.sleep(POLL_S)
    await trio.sleep(2 * POLL_S)  # the other nodes' processes reconnect
    reasons = await _poll_health(world, data, tolerated, deadline - trio.current_time())
    return describe_obstacles(reasons, tolerated)


async def _is_back(world: World, data: Path, address: str, requested_s: float) -> bool:
    with suppress(OperatorError):  # this node is the one that restarts
        root = find_node(data).root
        fleet = await look_at_fleet(world, root, read_config(root))
        elapsed_s = world.clock.monotonic_s() - requested_s
        return any(
            node["state"] == "up" and node["uptime_s"] < elapsed_s
            for node in fleet["nodes"]
            if address in ("", node["address"])
        )
    return False


async def _poll_health(
    world: World, data: Path, tolerated: Collection[str], timeout_s: float
) -> list[Reason]:
    """Return the findings once none is an obstacle, or after the timeout."""
    deadline = trio.current_time() + timeout_s
    while True:
        reasons = await examine(world, data)
        if not describe_obstacles(reasons, tolerated) or trio.current_time() >= deadline:
            return reasons
        await trio.sleep(POLL_S)


def describe_obstacles(reasons: list[Reason], tolerated: Collection[str]) -> str:
    """Return the findings that forbid restarting another node; empty if there are none."""
    return "; ".join(
        reason.message
        for reason in reasons
        if reason.severity is Severity.CRITICAL or reason.check in BLOCKING | RECOVERING
        if reason.check not in tolerated
    )
