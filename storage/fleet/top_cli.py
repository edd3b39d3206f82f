"""``atoll top``: what the store is doing right now."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

import click

from atoll.commands import data_option, json_option
from atoll.console import printable

GROUPINGS = ("operation", "bucket", "node", "device")
REFRESH_S = 2


@click.command()
@data_option
@click.option("--by", type=click.Choice(GROUPINGS), help="Show only this table.")
@click.option(
    "--count",
    type=click.IntRange(min=1),
    metavar="N",
    help="Number of reports; by default one, but tables on a terminal refresh until Ctrl-C.",
)
@json_option
def top(data: Path, by: str | None, count: int | None, as_json: bool) -> None:
    """Show rates, errors and latency by operation, bucket, node and device.

    The figures cover the whole cluster for the last 5 to 10 seconds. A device's requests are its
    commits, its payload writes, and the reads that missed the page cache. For volumes, see
    `atoll volume top`.
    """
    import trio

    from atoll.world import real_world
    from storage.fleet.status_query import read_reports
    from storage.fleet.top import summarize, table, unreported_nodes
    from storage.node.running import find_node, keep_quiet, read_config

    world, root = real_world(), find_node(data.absolute()).root
    keep_quiet(world)
    config, is_live = read_config(root), count is None and not as_json and sys.stdout.isatty()
    for index in range(sys.maxsize if is_live else count or 1):
        trio.run(trio.sleep, REFRESH_S if index else 0)
        reports = trio.run(read_reports, world, root, config).reports
        tables = {name: summarize(reports, name) for name in ([by] if by else GROUPINGS)}
        missing, rows_max = unreported_nodes(reports), None
        if as_json:
            click.echo(json.dumps({**tables, "unreported_nodes": missing}))
            continue
        if is_live:
            click.clear()
            rows_max = max(1, ((os.get_terminal_size().lines or 24) - 2) // len(tables) - 2)
        for name, views in tables.items():
            click.echo("\n".join(table(name, views[:rows_max])) + "\n")
        if missing:
            click.echo(printable(f"No figures from: {', '.join(missing)}"), err=True)
