"""``atoll status``: the state of the whole cluster, and of this node's processes."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import EXIT_NOT_RUNNING, data_option, json_option
from atoll.console import print_json, progress
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError

if TYPE_CHECKING:  # imported when the command runs, so that `atoll --help` is fast
    from atoll.world import World
    from storage.fleet.health import Reason


@click.command()
@data_option
@click.option("-v", "--verbose", is_flag=True, help="Also list all nodes, devices and processes.")
@json_option
def status(data: Path, verbose: bool, as_json: bool) -> None:
    """Show health, capacity, nodes, guests and addresses. Exits with 1 if no cloud is running."""
    import trio

    from atoll.status import process_lines
    from atoll.supervisor.answer import ask
    from atoll.world import real_world
    from storage.fleet.status import fleet_lines
    from storage.fleet.summary import summary_lines
    from storage.node.running import keep_quiet

    folder, world = DataFolder(data.absolute()), real_world()
    keep_quiet(world)
    try:
        answer = trio.run(ask, world.network, folder.socket, "status")
    except ConnectionError:
        click.echo(f"atoll: {NotRunningError(folder.root)}", err=True)
        sys.exit(EXIT_NOT_RUNNING)
    with progress("Asking the nodes"):
        reasons = _examine(answer, world, folder)
    if as_json:
        print_json(answer)
        return
    lines = summary_lines(answer, reasons, trio.run(_addresses, answer, world, folder))
    if verbose and "fleet" in answer:
        lines += ["", *fleet_lines(answer["fleet"])]
    if verbose:
        lines += ["", *process_lines(answer)]
    click.echo("\n".join(lines))


def _examine(answer: dict[str, Any], world: World, folder: DataFolder) -> list[Reason]:
    """Add the state of all nodes to a supervisor's answer, and return what is wrong.

    Unlike `atoll health`, it takes the count of copies from the keepers and opens no device, so
    that it answers even while a disk hangs.
    """
    import trio

    from atoll.cluster import FILE_NAME
    from storage.fleet import health
    from storage.fleet.key_backup import backup_warning
    from storage.fleet.status_query import look_at_fleet
    from storage.node.running import find_node, read_config
    from storage.settings import StorageSettings

    services = list(health.check_services(answer["roles"]))
    processes = list(health.check_processes(answer["roles"]))
    if not (folder.root / FILE_NAME).exists():
        return processes
    try:
        root = find_node(folder.root).root
        config = read_config(root)
        fleet = trio.run(look_at_fleet, world, root, config)
        warning = backup_warning(world.disk, folder.root)
    except (OperatorError, ConnectionError) as error:  # it is just starting or stopping
        return [health.critical("unknown", f"the cluster cannot be examined: {error}"), *processes]
    answer |= {"fleet": fleet, "warnings": [warning] if warning else []}
    return [
        *health.check_counts(fleet),
        *health.check_fleet(fleet, config[StorageSettings].clock_drift_ms_max / 1000),
        *health.check_failover(answer["roles"], len(fleet["nodes"])),
        *services,
        *(processes if root != folder.root else ()),  # the fleet has each node's own processes
    ]


async def _addresses(
    answer: dict[str, Any], world: World, folder: DataFolder
) -> list[tuple[str, str]]:
    """Return the addresses of the start screen, or else the one that the supervisor listens on."""
    from contextlib import suppress

    from atoll.supervisor.answer import ask
    from atoll.up.screen import parse_lines

    with suppress(ConnectionError):
        if answer["is_up"]:  # otherwise the supervisor would answer only once it is
            lines = parse_lines(await ask(world.network, folder.socket, "screen"))
            found = [one for one in lines if not isinstance(one, str) and one.probe]
            if addresses := [(one.label, one.text) for one in found if "Node" not in one.label]:
                return addresses
    return [("Listening", answer["listen"])]
