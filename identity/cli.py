"""``atoll identity``: commands that need no token, whether or not the cloud is running.

They change the tables directly. Storage workers see the changes within a second, or at the next
start. In a cluster of several machines, those that write need the node that runs the services.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.commands import data_option, json_option
from atoll.console import print_listing
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` answers at once
    from identity.service.transaction import Transaction


@click.group("identity")
def identity_group() -> None:
    """Manage users, projects and token keys."""


@identity_group.command()
@data_option
def bootstrap(data: Path) -> None:
    """Restore the first administrator's role, and the password in credentials.env."""
    from atoll.client.session import read_credentials
    from atoll.data_folder import DataFolder
    from identity.defaults import ADMIN
    from identity.service.operators import restore_admin
    from identity.service.provisioned_login import provisioned_name

    password = _first_passwords(data).admin
    if _run(data, provisioned_name, changes=False) == ADMIN:
        password = read_credentials(DataFolder(data).credentials).get("OS_PASSWORD", password)
    _run(data, restore_admin, password)
    click.echo("the user admin has the password of credentials.env")


@identity_group.group()
def keys() -> None:
    """Manage the keys that encrypt tokens."""


@keys.command()
@data_option
def rotate(data: Path) -> None:
    """Encrypt new tokens with the staged key, stage another, and delete the oldest."""
    from identity.service.tokens import rotate_keys

    _run(data, rotate_keys)


@identity_group.group()
def user() -> None:
    """Manage the users of the default domain."""


@user.command("list")
@data_option
@json_option
def list_users(data: Path, as_json: bool) -> None:
    """List the users."""
    from identity.service.operators import users_of_default_domain

    _print_named(_run(data, users_of_default_domain, changes=False), as_json)


@user.command("create")
@data_option
@click.argument("name")
@click.password_option(help="The password; prompted for if omitted.")
@click.option("--project", metavar="NAME", help="Project in which the user gets a role.")
@click.option(
    "--role", metavar="NAME", default="member", show_default=True, help="Name of that role."
)
def create_user(data: Path, name: str, password: str, project: str | None, role: str) -> None:
    """Create the user NAME."""
    from identity.service.operators import create_user as create

    click.echo(_run(data, create, name, password, project, role))


@user.command("password")
@data_option
@click.argument("name")
@click.password_option(help="The password; prompted for if omitted.")
def set_password(data: Path, name: str, password: str) -> None:
    """Change the password of the user NAME, and revoke the user's tokens."""
    from identity.service.operators import set_password as change

    _run(data, change, name, password)


@identity_group.group()
def project() -> None:
    """Manage the projects of the default domain."""


@project.command("list")
@data_option
@json_option
def list_projects(data: Path, as_json: bool) -> None:
    """List the projects."""
    from identity.service.operators import projects_of_default_domain

    _print_named(_run(data, projects_of_default_domain, changes=False), as_json)


@project.command("create")
@data_option
@click.argument("name")
def create_project(data: Path, name: str) -> None:
    """Create the project NAME."""
    from identity.service.operators import create_project as create

    click.echo(_run(data, create, name))


def _print_named(rows: Iterable[Mapping[str, Any]], as_json: bool) -> None:
    print_listing(
        [{name: row[name] for name in ("id", "name", "enabled")} for row in rows],
        lambda one: f"{one['id']}  {one['name']}{'' if one['enabled'] else '  (disabled)'}",
        as_json=as_json,
    )


def _first_passwords(data: Path) -> Any:
    from atoll.crypto.cluster_secret import ClusterSecret
    from atoll.world import real_world
    from identity.bootstrap import first_passwords

    return first_passwords(ClusterSecret(data.absolute(), real_world()))


def _run(data: Path, function: Callable[..., Any], *args: object, changes: bool = True) -> Any:
    """Run a function in one transaction and return its result.

    Raises:
        OperatorError: identity does not run on this node, or it refuses.
    """
    import trio

    from atoll.config import load_config
    from atoll.config.cluster_settings import inherit
    from atoll.control.backups.write_through import WriteThrough
    from atoll.control.cli import run_on_site
    from atoll.crypto.cluster_secret import ClusterSecret
    from atoll.data_folder import DataFolder
    from atoll.failures import Failure
    from atoll.registry import load_registry
    from atoll.sql import DatabaseError, DatabaseSettings, open_database
    from atoll.supervisor.answer import wake_roles
    from atoll.supervisor.lock import holder
    from atoll.world import real_world
    from identity.driver.loader import Directories
    from identity.model import SCHEMA
    from identity.service.operators import check_started
    from identity.service.transactions import Transactions
    from identity.settings import IdentitySettings

    folder = DataFolder(data.absolute())
    path = folder.config_file if folder.config_file.exists() else None
    config = load_config(path, sections=load_registry().CONFIG_SECTIONS)
    world = real_world()
    config = inherit(config, world.disk, folder.root).config
    secret = ClusterSecret(folder.root, world)

    def run(tx: Transaction) -> Any:
        check_started(tx, folder.root)
        return function(tx, *args)

    people = Directories(folder.root, world.clock)

    async def main() -> Any:
        async with open_database(SCHEMA, config[DatabaseSettings], folder.root, world) as tables:
            return await Transactions(
                tables, secret, config[IdentitySettings], world, people
            ).write(run)

    try:
        result = trio.run(main)
        if changes and holder(folder.lock) is not None:  # otherwise the next start copies them
            trio.run(wake_roles, world.network, folder)  # the service publishes the change
            saver = partial(WriteThrough, config=config, data=folder.root, world=world)
            run_on_site(data, lambda site: saver(site.store).save(SCHEMA.name))
        return result
    except (Failure, DatabaseError) as error:
        raise OperatorError(str(error)) from error
