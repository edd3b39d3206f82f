"""``atoll cluster restart`` and ``rotate-keys``, which join the group's other commands."""

from __future__ import annotations

from pathlib import Path

import click

from atoll.commands import data_option
from storage.administration.recovery_cli import cluster_group
from storage.administration.rotation_cli import rotate_keys

cluster_group.add_command(rotate_keys)


@cluster_group.command()
@data_option
@click.option("--preview", is_flag=True, help="Check health and show the order; restart nothing.")
@click.option("--force", is_flag=True, help="Accept the kinds of problems that exist at the start.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(1, 86400),
    default=600,
    show_default=True,
    metavar="SECONDS",
    help="Time for each node to return, and for its copies to be repaired.",
)
def restart(data: Path, preview: bool, force: bool, timeout_s: int) -> None:
    """Restart all nodes, one at a time, and wait for health after each.

    They read their settings again, and keep their flags. Guests keep running.
    """
    from storage.administration.restart import restart_cluster

    restart_cluster(data, timeout_s, click.echo, preview=preview, force=force)
