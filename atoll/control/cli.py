"""``atoll control``: where the services run, and the copies of their tables."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import data_option, json_option
from atoll.console import print_listing, progress

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from atoll.control.backups.restore import Site

TIME = "%Y-%m-%dT%H:%M:%SZ"


@click.group("control")
def control_group() -> None:
    """Move the services between nodes; list and restore their database backups."""


@control_group.command()
@data_option
@json_option
def copies(data: Path, as_json: bool) -> None:
    """List the database backups in the store, newest first."""
    from atoll.control.backups.repository import time_of
    from atoll.control.backups.restore import format_copy_time

    async def show(site: Site) -> None:
        views = []
        for name in sorted(await site.repository().names(), key=time_of, reverse=True):
            epoch = int(name.partition("-")[0])
            views.append({"time": format_copy_time(time_of(name)), "epoch": epoch})
        print_listing(views, "{time}  epoch {epoch}".format_map, as_json=as_json)

    run_on_site(data, show)


@control_group.command()
@data_option
@click.option(
    "--at",
    type=click.DateTime([TIME, "%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M", "%Y-%m-%d"]),
    help="Restore the newest copy from this time (UTC) or earlier.",
)
@click.option(
    "--revive-access",
    is_flag=True,
    help="With --at: also bring back the users, passwords, keys and roles that were revoked since.",
)
@progress("Restoring the tables")
def restore(data: Path, at: datetime | None, revive_access: bool) -> None:
    """Restore the services' tables, and run the services on the node in DIR.

    Without --at, these are the newest tables. With it, access that was revoked since stays revoked,
    and resources that were created or deleted since are reported. None is destroyed.
    """
    if revive_access and at is None:
        raise click.UsageError("--revive-access needs --at")
    from atoll.control.backups.restore import restore

    before = None if at is None else at.replace(tzinfo=UTC)
    run_on_site(data, lambda site: restore(site, before, click.echo, revives_access=revive_access))


@control_group.command()
@data_option
def renew(data: Path) -> None:
    """Begin a new epoch after you restored the database of database.url yourself.

    Stop all services first. Without a new epoch, agents ignore tables older than those they know.
    Access that was revoked after the backup works again; revoke it again.
    """
    import trio

    from atoll.config import load_config
    from atoll.control.epoch import renew
    from atoll.control.location import uses_lease
    from atoll.data_folder import DataFolder
    from atoll.errors import OperatorError
    from atoll.sql import DatabaseError, DatabaseSettings
    from atoll.sql.journal import MARK_NAME
    from atoll.sql.opening import FOLDER
    from atoll.supervisor.lock import holder
    from atoll.world import real_world

    folder = DataFolder(data.absolute())
    config = load_config(folder.config_file if folder.config_file.exists() else None)
    if holder(folder.lock) is not None:
        raise OperatorError(f"a cloud runs on {folder.root}; stop all that share its tables")
    world = real_world()
    if uses_lease(config, world.disk, folder.root) and (folder.root / FOLDER / MARK_NAME).exists():
        # They would replace all later commits whenever this node takes over, perhaps weeks later.
        raise OperatorError(
            f"the tables in {folder.root} follow the cluster's commit log; "
            "to go back to a copy, start the node and run: atoll control restore --at TIME"
        )
    words = (config[DatabaseSettings], folder.root, world, "restored by the operator")
    try:
        epoch = trio.run(renew, *words)
    except DatabaseError as error:
        raise OperatorError(f"the database does not answer: {error}") from error
    click.echo(f"epoch {epoch} begins with the next start")
    click.echo(
        "warning: users, passwords, keys and tokens that were revoked after the backup work again, "
        "and servers and volumes may differ from the tables",
        err=True,
    )


@control_group.command()
@click.argument("node", required=False)
@data_option
def move(node: str | None, data: Path) -> None:
    """Hand the services over to the standby NODE, or to any standby; run it on any node.

    Clients wait meanwhile. Requests in progress get 1.5 s to finish.
    """
    from atoll.control.failover.handover import move_services

    async def run(site: Site) -> None:
        name = await move_services(site.world, site.data, site.store, node)
        click.echo(f"the services run on {name}")

    run_on_site(data, run)


@control_group.command()
@click.argument("mode", type=click.Choice(("on", "off")))
@data_option
def standby(mode: str, data: Path) -> None:
    """Enable or disable the running node in DIR as a standby for the services.

    If it is the active node, "off" stops the services there, and a standby takes over.
    """
    from atoll.control.failover.handover import check_standby, set_standby

    async def run(site: Site) -> None:
        await check_standby(site.world, site.data, site.store, is_standby=mode == "on")
        await set_standby(site.world, site.data, site.config, is_standby=mode == "on")
        click.echo(f"this node {'may' if mode == 'on' else 'does not'} run the services")

    run_on_site(data, run)


def run_on_site(data: Path, command: Callable[[Site], Awaitable[None]]) -> None:
    """Run a command with the store of a running node.

    Raises:
        OperatorError: none runs, or the command fails.
    """
    import trio

    from atoll import log
    from atoll.config import LogSettings, load_config
    from atoll.control.backups.restore import Site
    from atoll.data_folder import DataFolder
    from atoll.errors import NotRunningError, OperatorError
    from atoll.failures import Failure
    from atoll.object_store import StoreDeclaration
    from atoll.registry import STORE, load
    from atoll.supervisor.lock import holder
    from atoll.world import real_world

    world, folder = real_world(), DataFolder(data.absolute())
    if holder(folder.lock) is None:
        raise NotRunningError(folder.root)
    log.configure(LogSettings(level="error", format="text"), "atoll", world.clock)
    config = load_config(folder.config_file if folder.config_file.exists() else None)
    declared: StoreDeclaration = load(STORE)

    async def main() -> OperatorError | None:
        """Return what failed: leaving a nursery would make a group of it."""
        async with declared.open(world, folder.root, config) as store:
            try:
                await command(Site(world, folder.root, config, store))
            except OperatorError as error:
                return error
            except (Failure, ConnectionError) as error:
                return OperatorError(str(error))
        return None

    failure = trio.run(main)
    if failure is not None:
        raise failure
