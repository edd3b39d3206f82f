"""``atoll cluster`` and ``atoll node``: commands for clusters of several machines."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from atoll.commands import data_option
from storage.fleet.founding_cli import LISTEN, init, join, token
from storage.fleet.host_cli import host
from storage.fleet.keys_cli import backup_keys, restore_keys
from storage.fleet.membership_cli import address as change_address
from storage.fleet.membership_cli import leave, maintenance, remove, rename
from storage.fleet.rotation_cli import fetch_keys


@click.group("cluster")
def cluster_group() -> None:
    """Create a cluster of several machines, and manage its keys."""


@click.group("node")
def node_group() -> None:
    """Add, remove, name and maintain the nodes of a cluster, or let one start at boot."""


for _command in (backup_keys, init, restore_keys, token):
    cluster_group.add_command(_command)
for _command in (change_address, fetch_keys, host, join, leave, maintenance, remove, rename):
    node_group.add_command(_command)


@node_group.command()
@data_option
@click.option(
    "--listen",
    metavar="HOST:PORT",
    help=f"Address of S3 and Swift; by default that of atoll.toml or the node, or else {LISTEN}.",
)
@click.option("--user", default="root", show_default=True, help="User that runs the node.")
@click.option(
    "--folder",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("/etc/systemd/system"),
    show_default=True,
    help="Where systemd looks for units.",
)
@click.argument("options", nargs=-1, type=click.UNPROCESSED)
def install(
    data: Path, listen: str | None, user: str, folder: Path, options: tuple[str, ...]
) -> None:
    """Write systemd units that start the node in DIR at boot and stop its guests.

    A rule for needrestart is written too. Files in DIR that belong to root are given to the user.
    OPTIONS after "--" are passed to `atoll up`.
    """
    from storage.fleet.node_units import write_node_units

    if listen is None and not _sets_address(data, options):
        listen = LISTEN
    if user != "root" and os.geteuid() == 0 and data.exists():
        _hand_over(data.absolute(), user)
    program, root = str(Path(sys.argv[0]).absolute()), str(data.absolute())
    flags = (*(("--listen", listen) if listen else ()), *options)
    for line in write_node_units(folder, program, root, user, flags):
        click.echo(line)


def _sets_address(data: Path, options: tuple[str, ...]) -> bool:
    """Return whether `atoll up` with these options gets `server.listen` from them or its folder."""
    from atoll.config import load_config
    from atoll.data_folder import DataFolder
    from atoll.up.cli import up
    from atoll.world import real_world
    from storage.placement.node_file import default_settings

    params = up.make_context("up", list(options)).params
    default = DataFolder(data).config_file
    file = params["config_file"] or (default if default.exists() else None)
    assigned = [assignment.partition("=")[0] for assignment in params["assignments"]]
    stored = (*load_config(file).explicit(), *default_settings(real_world().disk, data))
    return bool(params["listen"]) or "server.listen" in (*assigned, *stored)


def _hand_over(data: Path, user: str) -> None:
    """Give the files that root created in a data folder to the user that will run the node.

    Raises:
        OperatorError: the node is running, there is no such user, or a file cannot be given to it.
    """
    import pwd

    from atoll.data_folder import DataFolder
    from atoll.errors import OperatorError
    from atoll.supervisor.lock import holder
    from atoll.world.ownership import take_over

    if holder(DataFolder(data).lock) is not None:
        raise OperatorError(f"a cloud runs on {data}; stop it before another user has it")
    try:
        found = pwd.getpwnam(user)
    except KeyError as error:
        raise OperatorError(f"there is no user {user}") from error
    try:
        left = take_over(data, found.pw_uid, found.pw_gid)
    except OSError as error:
        raise OperatorError(f"{data} cannot be given to {user}: {error}") from error
    for path in left:
        click.echo(f"left to root, as it has another name elsewhere: {path}")
