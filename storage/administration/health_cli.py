"""``atoll health``: one verdict on the whole cluster, for people and for monitoring scripts."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option
from atoll.errors import NotRunningError, OperatorError
from atoll.world import World

if TYPE_CHECKING:  # imported when the command runs, so that `atoll --help` is fast
    from atoll.config import Config
    from storage.fleet.health import Reason

DEADLINE_S = 60.0
RECOUNT_S = 5.0
"""For how long copies are counted again while the count contradicts the nodes' reports."""


@click.command()
@data_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def health(data: Path, as_json: bool) -> None:
    """Check the cluster's health, and list problems.

    Exits with 0 for OK, with 1 for WARNING (something needs attention), and with 3 for CRITICAL
    (data is lost, unavailable or one failure from loss, a device is full, or the cloud is not
    running).
    """
    import trio

    from atoll.world import real_world
    from storage.fleet.health import verdict
    from storage.node.running import keep_quiet

    world = real_world()
    keep_quiet(world)
    reasons = sorted(trio.run(examine, world, data.absolute()), key=lambda one: -one.severity)
    worst = verdict(reasons)
    if as_json:
        listed = [{**one._asdict(), "severity": one.severity.name.lower()} for one in reasons]
        click.echo(json.dumps({"verdict": worst.name.lower(), "reasons": listed}, indent=2))
    else:
        click.echo(worst.name)
        for one in reasons:
            click.echo(f"  {one.severity.name.lower()}: {one.message}")
    sys.exit(worst.value)


async def examine(world: World, data: Path) -> list[Reason]:
    """Return all findings. A cluster that cannot be examined is a finding too."""
    import trio

    from atoll.data_folder import DataFolder
    from atoll.supervisor.answer import ask
    from storage.fleet import health
    from storage.fleet.status_query import look_at_fleet
    from storage.node.running import find_node, read_config
    from storage.settings import StorageSettings

    reasons: list[Reason] = []
    with trio.move_on_after(DEADLINE_S):
        try:
            roles = (await ask(world.network, DataFolder(data).socket, "status"))["roles"]
        except ConnectionError:
            return [health.critical("not_running", NotRunningError.describe(data))]
        reasons += health.check_services(roles)
        try:
            root = find_node(data).root
            if root != data:  # several nodes in one folder: their supervisor is not in the fleet
                reasons += health.check_processes(roles)
            config = read_config(root)
            fleet = await look_at_fleet(world, root, config)
            reasons += health.check_fleet(fleet, config[StorageSettings].clock_drift_ms_max / 1000)
            reasons += health.check_failover(roles, len(fleet["nodes"]))
            reasons += await _count_copies(world, data, root, config, fleet)
        except* (OperatorError, OSError, trio.TooSlowError) as group:
            error: BaseException = group
            while isinstance(error, BaseExceptionGroup):
                error = error.exceptions[0]
            cause = str(error) or "the node does not answer"
            reasons.append(health.critical("unknown", f"the cluster cannot be examined: {cause}"))
        return reasons
    return [*reasons, health.critical("unknown", f"no answer within {DEADLINE_S:.0f} s")]


async def _count_copies(
    world: World, data: Path, root: Path, config: Config, fleet: dict[str, Any]
) -> list[Reason]:
    """Return the findings of a count of copies that agrees with the nodes' reports.

    Other nodes refuse a count whose rings have become outdated, and a busy one may connect late.
    """
    import trio

    from storage.administration.durability_cli import read_copy_counts
    from storage.fleet.health import check_copies
    from storage.fleet.status_query import look_at_fleet
    from storage.ledger.opened import open_below

    deadline = trio.current_time() + RECOUNT_S
    while True:
        with open_below(world, data) as opened:
            counts = await read_copy_counts(world, data, opened)
        devices = opened.rings.devices
        missed = counts.silent & {one for one in devices if not opened.node.owns(devices[one])}
        if missed & set(fleet["readable_devices"]) or (
            missed and (counts.unreadable or counts.lost)
        ):
            fleet = await look_at_fleet(world, root, config)  # a node may have come or gone
        unreached = missed & set(fleet["readable_devices"])
        if not unreached or trio.current_time() >= deadline:
            return list(check_copies(counts, unreached))
