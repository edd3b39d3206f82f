"""``atoll key``: manages access keys for S3, which are kept in the store of a running cloud."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from atoll.commands import data_option, json_option
from atoll.console import print_listing
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.auth.access_keys import AccessKeys
    from storage.auth.command_audit import CommandAudit
    from storage.auth.users_file import User
    from storage.node.running import Running

EXIT_NO_KEY = 1
T = TypeVar("T")


@click.group("key")
def key_group() -> None:
    """Create, list, check and delete access keys for S3.

    The first user's key is in credentials.env. Users are defined in users.toml.
    """


@key_group.command()
@data_option
@click.option("--user", metavar="NAME", help='Owner, as "account:user"; by default the first user.')
def create(data: Path, user: str | None) -> None:
    """Create a key, and show it with its secret. The secret is not shown again."""

    async def work(keys: AccessKeys, users: dict[str, User], audit: CommandAudit) -> None:
        name = next(iter(users), "") if user is None else user
        if name not in users:
            raise OperatorError(f"there is no user {name!r} in users.toml")
        made = await keys.create(name)
        target = f"UserName={name}&AccessKeyId={made.access_key}"
        await audit(users[name].account, [("iam:CreateAccessKey", target)])
        click.echo(f"AWS_ACCESS_KEY_ID={made.access_key}")
        click.echo(f"AWS_SECRET_ACCESS_KEY={made.secret}")

    _run(data, work)


@key_group.command("list")
@data_option
@json_option
def list_keys(data: Path, as_json: bool) -> None:
    """Show all keys, with their owners and dates of creation."""
    from storage.model.dates import iso

    async def work(keys: AccessKeys, users: dict[str, User], _audit: CommandAudit) -> None:
        views = [
            {
                "key": one.access_key,
                "user": one.user,
                "created": None if one.created is None else iso(one.created),
            }
            for one in await keys.keys()
        ]
        print_listing(
            views,
            lambda one: f"{one['key']}  {one['user']}  {one['created'] or 'in users.toml'}",
            as_json=as_json,
        )

    _run(data, work)


@key_group.command()
@data_option
@click.argument("key")
def delete(data: Path, key: str) -> None:
    """Delete KEY. Requests signed with it are refused from now on."""

    async def work(keys: AccessKeys, users: dict[str, User], audit: CommandAudit) -> bool:
        if any(user.access_key == key for user in users.values()):
            raise OperatorError(f"{key} stands in users.toml; take it out there and restart")
        owner = next((one.user for one in await keys.keys() if one.access_key == key), "")
        if existed := await keys.delete(key):
            account = users[owner].account if owner in users else ""
            await audit(account, [("iam:DeleteAccessKey", f"UserName={owner}&AccessKeyId={key}")])
        return existed

    if not _run(data, work):
        click.echo(f"atoll: there is no key {key}", err=True)
        sys.exit(EXIT_NO_KEY)


def _run(
    data: Path, work: Callable[[AccessKeys, dict[str, User], CommandAudit], Awaitable[T]]
) -> T:
    """Run a function on the keys of a cloud.

    Raises:
        OperatorError: no cloud is running, or it does not answer.
    """
    from storage.auth.access_keys import AccessKeys
    from storage.auth.command_audit import open_command_audit
    from storage.auth.users_file import read_users_file
    from storage.data_folder import StorageFolder
    from storage.node.running import run_on_cloud

    async def on_node(running: Running) -> T:
        users = read_users_file(StorageFolder(running.data).users, running.world)
        secret = running.node.secret
        keys = AccessKeys(running.node.store, users, secret, running.world)
        return await work(keys, users, open_command_audit(running, "atoll key"))

    return run_on_cloud(data, on_node)
