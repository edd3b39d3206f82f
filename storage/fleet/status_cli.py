"""``atoll status``: the state of the whole cluster, and of this node's processes."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import click

from atoll.commands import EXIT_NOT_RUNNING, data_option


@click.command()
@data_option
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def status(data: Path, as_json: bool) -> None:
    """Show all nodes, and the processes of those in DIR. Exits with 1 if none runs."""
    import trio

    from atoll.cluster import FILE_NAME
    from atoll.data_folder import DataFolder
    from atoll.errors import OperatorError
    from atoll.status import status_lines
    from atoll.supervisor.answer import ask
    from atoll.world import real_world
    from storage.fleet.key_backup import backup_warning
    from storage.fleet.status import fleet_lines
    from storage.fleet.status_query import look_at_fleet
    from storage.node.running import find_node, keep_quiet, read_config

    folder, world = DataFolder(data.absolute()), real_world()
    keep_quiet(world)
    try:
        answer = trio.run(ask, world.network, folder.socket, "status")
    except ConnectionError:
        click.echo(f"atoll: no cloud runs on {folder.root}", err=True)
        sys.exit(EXIT_NOT_RUNNING)
    lines = status_lines(answer)
    if (folder.root / FILE_NAME).exists():
        try:
            root = find_node(data).root
            fleet = trio.run(look_at_fleet, world, root, read_config(root))
            warning = backup_warning(world.disk, folder.root)
        except (OperatorError, ConnectionError) as error:  # it is just starting or stopping
            lines.append(f"the fleet cannot be seen: {error}")
        else:
            answer["fleet"] = fleet
            answer["warnings"] = [warning] if warning else []
            lines += ["", *fleet_lines(fleet), *(f"warning: {one}" for one in answer["warnings"])]
    for line in [json.dumps(answer, indent=2)] if as_json else lines:
        click.echo(line)
