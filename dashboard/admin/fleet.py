"""Reports on storage nodes, and drains and replaces devices, with the same code as the CLI."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

import trio

from atoll.data_folder import DataFolder
from atoll.world import World
from ring.builder import Builder
from storage.data_folder import StorageFolder
from storage.fleet.devices import Change, Replacement, estimate
from storage.fleet.status import UP, fleet_status
from storage.ledger.ledger import Ledger
from storage.node.planning import known_device, plan_replacement
from storage.node.report import ask_nodes, ask_supervisor
from storage.node.running import Running, find_node

BEGIN_S: Final = 3.0
"""How long a request waits for a replacement; the keeper processes finish it afterwards."""
_OF_PROCESS: Final = ("name", "phase", "reason")


async def status(running: Running) -> dict[str, Any]:
    """Return what `atoll status` shows, with the size of devices and the processes of nodes."""
    node = running.node
    rings, ask = node.follower.rings, ask_supervisor(running.world, DataFolder(running.data))
    reports = await ask_nodes(node.identity, rings, node.peers, ask)
    clocks = {at: known.clock_ahead_s for at, known in node.peers.known.items()}
    result = fleet_status(rings, reports, {node.identity.address: 0.0, **clocks})
    roles = {at: report["roles"] for at, report in reports.items() if report is not None}
    statuses = {role["name"]: role["status"] for own in roles.values() for role in own}
    for device in result["devices"]:
        device["total_bytes"] = statuses.get(f"disk-{device['device']}", {}).get("total_bytes", 0)
    for node_status in result["nodes"]:
        own = roles.get(node_status["address"], ())
        node_status["processes"] = [{key: role[key] for key in _OF_PROCESS} for role in own]
    return result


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
        OperatorError: the devices cannot be drained.
    """
    for number in devices:
        known_device(running.node.follower.rings, number)

    def edit(builder: Builder) -> None:
        for number in devices:
            builder.remove_device(number)

    change = await running.world.threads.run(Change, running, edit)
    others = [one for one in (await status(running))["devices"] if one["device"] not in devices]
    preview = asdict(await change.preview())
    preview["free_bytes"] = sum(one["free_bytes"] for one in others if one["state"] == UP)
    if not is_preview:
        await change.begin()
    return preview


async def replace(running: Running, device: int, *, is_preview: bool) -> dict[str, Any]:
    """Start filling a device's new disk, and return the estimated bytes and duration.

    A device of another node can only be previewed; `folder` is then None.

    Raises:
        OperatorError: the device is healthy, belongs to another node, or its folder is not empty.
    """
    rings = running.node.follower.rings
    known_device(rings, device)
    if is_preview and not running.node.identity.owns(rings.devices[device]):
        return {**asdict(await estimate(running, plan_replacement(rings, device))), "folder": None}
    replacement = await running.world.threads.run(Replacement, running, device)
    preview = asdict(await replacement.preview())
    if not is_preview:
        with trio.CancelScope() as scope:

            def on_formatted(_line: str) -> None:
                scope.deadline = trio.current_time() + BEGIN_S

            await replacement.carry_out(on_formatted)
    return {**preview, "folder": str(StorageFolder(running.data).device(device))}
