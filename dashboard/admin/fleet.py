"""Reports on storage nodes, and drains and replaces devices, with the same code as the CLI."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import trio

from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.status import MEASURES
from atoll.times import format_time
from atoll.world import World
from storage.fleet.preview import estimate
from storage.fleet.remote_replacement import start_replacement
from storage.fleet.removal import plan_removal
from storage.fleet.status import UP, fleet_status
from storage.ledger.ledger import Ledger
from storage.node.planning import known_device, plan_replacement
from storage.node.report import Report, ask_nodes, ask_supervisor, keeper_status, roster_of
from storage.node.running import Running, find_node

PLAN_S: Final = 20.0
"""How long a drain waits for a running change of the rings to reach a step that it can follow."""
_OF_DISK: Final = ("path", "disk", "model", "commit_latency_s")
_OF_PROCESS: Final = ("name", "phase", "reason")


async def status(running: Running) -> dict[str, Any]:
    """Return what `atoll status` shows, with the size of devices and the processes of nodes."""
    node = running.node
    rings, reports = node.follower.rings, await _ask_nodes(running)
    clocks = {at: known.clock_ahead_s for at, known in node.peers.known.items()}
    result = fleet_status(rings, reports, {node.identity.address: 0.0, **clocks})
    roles = {at: report["roles"] for at, report in reports.items() if report is not None}
    statuses = {role["name"]: role["status"] for own in roles.values() for role in own}
    for device in result["devices"]:
        disk = statuses.get(f"disk-{device['device']}", {})
        device["total_bytes"] = disk.get("total_bytes", 0)
        device |= {name: disk.get(MEASURES, {}).get(name) for name in _OF_DISK}
        audits = keeper_status(reports.get(device["node"])).get(MEASURES, {}).get("verified_s", ())
        verified_s = dict(audits).get(device["device"])
        device["audited_at"] = format_time(verified_s) if verified_s else None
    for node_status in result["nodes"]:
        own = roles.get(node_status["address"], ())
        node_status["processes"] = [{key: role[key] for key in _OF_PROCESS} for role in own]
    return result


async def named_reports(running: Running) -> dict[str, Report | None]:
    """Return each node's report by its name; None if it is silent."""
    reports = await _ask_nodes(running)
    roster = roster_of(reports)
    if not running.node.identity.address:  # the only node, whatever addresses its devices have
        return {"": next(iter(reports.values()))}
    return {roster.name(address): report for address, report in reports.items()}


async def _ask_nodes(running: Running) -> dict[str, Report | None]:
    node, ask = running.node, ask_supervisor(running.world, DataFolder(running.data))
    return await ask_nodes(node.identity, node.follower.rings, node.peers, ask)


async def durability(world: World, data: Path) -> Mapping[str, Any]:
    """Return what this node's keeper last read from the ledger; empty before it has."""
    folder = await world.threads.run(find_node, data)
    roles = (await ask_supervisor(world, folder)("status"))["roles"]
    keepers = (one["status"] for one in roles if one["role"] == "keeper")
    return next((one["durability"] for one in keepers if "durability" in one), {})


async def ledger(running: Running) -> Mapping[str, object]:
    """Return the current replica counts from the ledger."""
    return (await Ledger(running.node.placement, running.node.replicas).read()).facts()


async def drain(running: Running, devices: Collection[int], *, is_preview: bool) -> dict[str, Any]:
    """Start draining devices, and return the estimated bytes and duration.

    Raises:
        OperatorError: the devices cannot be drained, or their data does not fit on the others.
    """
    for number in devices:
        known_device(running.node.follower.rings, number)
    waiting = ["the nodes do not respond"]
    try:
        with trio.fail_after(PLAN_S):
            change = await plan_removal(running, devices, waiting.append, is_preview=is_preview)
    except trio.TooSlowError:
        raise OperatorError(f"the drain cannot start yet: {waiting[-1]}") from None
    others = [one for one in (await status(running))["devices"] if one["device"] not in devices]
    estimated = await change.preview()
    preview = asdict(estimated)
    preview["free_bytes"] = sum(one["free_bytes"] for one in others if one["state"] == UP)
    if not is_preview:
        estimated.check_fit()
        await change.begin()
    return preview


async def replace(running: Running, device: int, *, is_preview: bool) -> dict[str, Any]:
    """Start filling a device's new disk, and return the estimated bytes and duration.

    The result also has the device's mount point as `folder`, and its node's data folder as `data`.

    Raises:
        OperatorError: the device is healthy, its folder is not empty, or its node does not respond.
    """
    rings = running.node.follower.rings
    slot = await start_replacement(running, device, is_preview=True)
    preview = asdict(await estimate(running, plan_replacement(rings, device)))
    if not is_preview:
        await start_replacement(running, device, is_preview=False)
    return preview | slot._asdict()
