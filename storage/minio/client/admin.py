"""`mc admin`: users, their service accounts and groups, and policies."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import IO, Any, Final

import click

from atoll.aws.s3_client import RemoteS3Error
from atoll.console import print_json, printable
from atoll.errors import OperatorError
from storage.buckets.connection import Connection
from storage.minio.client.group import PartialGroup, run_on
from storage.minio.encryption import PBKDF2_AES, decrypt, encrypt
from storage.minio.routes import find_route

_NO_CHANGE: Final = "XMinioAdminPolicyChangeAlreadyApplied"
_alias = click.argument("alias")


def _call(alias: str, route: str, query: Mapping[str, str], document: object = None) -> Any:
    """Make an admin call, such as "GET user-info", and return its result if it has one."""
    method, name = route.split()
    encryption = find_route(method, name)

    async def command(connection: Connection) -> Any:
        secret = connection.endpoint.secret
        body = b"" if document is None else json.dumps(document).encode()
        if encryption.decrypts:
            body = encrypt(body, secret, connection.world.random, PBKDF2_AES)
        try:
            answer = await connection.admin(method, name, query, body)
        except RemoteS3Error as error:
            if error.code != _NO_CHANGE:  # init scripts run at every start
                raise
            return None
        if not answer:
            return None
        return json.loads(decrypt(answer, secret) if encryption.encrypts else answer)

    return run_on(alias, command)


def _read_policy(file: IO[bytes]) -> object:
    try:
        return json.load(file)
    except ValueError as error:
        raise OperatorError(f"{file.name} is not JSON: {error}") from error


@click.group(cls=PartialGroup)
def admin() -> None:
    """Manage users and policies."""


@admin.group()
def user() -> None:
    """Manage users."""


@user.command("add")
@_alias
@click.argument("name")
@click.argument("secret")
def add_user(alias: str, name: str, secret: str) -> None:
    """Create a user, or change their secret."""
    _call(alias, "PUT add-user", {"accessKey": name}, {"secretKey": secret, "status": "enabled"})
    click.echo(f"Added user `{name}` successfully.")


@user.command("list")
@_alias
def list_users(alias: str) -> None:
    """List users, with their policies."""
    for name, view in sorted(_call(alias, "GET list-users", {}).items()):
        click.echo(
            printable(f"{view['status']:10} {name:21} {view.get('policyName', '')}".rstrip())
        )


@user.command("info")
@_alias
@click.argument("name")
def show_user(alias: str, name: str) -> None:
    """Show a user."""
    view = _call(alias, "GET user-info", {"accessKey": name})
    click.echo(f"AccessKey: {name}\nStatus: {view['status']}")
    click.echo(f"PolicyName: {view.get('policyName', '')}")
    click.echo(f"MemberOf: [{' '.join(view.get('memberOf') or ())}]")


@user.command("remove")
@_alias
@click.argument("name")
def remove_user(alias: str, name: str) -> None:
    """Delete a user."""
    _call(alias, "DELETE remove-user", {"accessKey": name})
    click.echo(f"Removed user `{name}` successfully.")


@user.command("enable")
@_alias
@click.argument("name")
@click.pass_context
def set_status(context: click.Context, alias: str, name: str) -> None:
    """Enable or disable a user."""
    status = f"{context.info_name}d"
    _call(alias, "PUT set-user-status", {"accessKey": name, "status": status})
    click.echo(f"{status.title()} user `{name}` successfully.")


@user.group()
def svcacct() -> None:
    """Manage further access keys of users."""


@svcacct.command("add")
@_alias
@click.argument("name")
@click.option("--access-key", default="", help="By default a random one.")
@click.option("--secret-key", default="", help="By default a random one.")
@click.option("--policy", "file", type=click.File("rb"), help="A policy that limits the key.")
def add_key(
    alias: str, name: str, access_key: str, secret_key: str, file: IO[bytes] | None
) -> None:
    """Create an access key for the user NAME."""
    fields: dict[str, object] = {
        "targetUser": name,
        "accessKey": access_key,
        "secretKey": secret_key,
    }
    fields |= {"policy": _read_policy(file)} if file else {}
    key = _call(alias, "PUT add-service-account", {}, fields)["credentials"]
    click.echo(f"Access Key: {key['accessKey']}\nSecret Key: {key['secretKey']}")


@svcacct.command("info")
@_alias
@click.argument("key")
def show_key(alias: str, key: str) -> None:
    """Show an access key."""
    view = _call(alias, "GET info-service-account", {"accessKey": key})
    click.echo(f"AccessKey: {key}\nParentUser: {view['parentUser']}")
    click.echo(f"Status: {view['accountStatus']}")


@admin.group("group")
def user_group() -> None:
    """Manage groups."""


@user_group.command("add")
@_alias
@click.argument("name")
@click.argument("members", nargs=-1, required=True)
def add_members(alias: str, name: str, members: tuple[str, ...]) -> None:
    """Add users to a group, which may be new."""
    _call(alias, "PUT update-group-members", {}, {"group": name, "members": members})
    click.echo(f"Added members `{','.join(members)}` to group `{name}` successfully.")


@admin.group()
def policy() -> None:
    """Manage policies."""


@policy.command("create")
@_alias
@click.argument("name")
@click.argument("file", type=click.File("rb"))
def create_policy(alias: str, name: str, file: IO[bytes]) -> None:
    """Create or replace a policy."""
    _call(alias, "PUT add-canned-policy", {"name": name}, _read_policy(file))
    click.echo(f"Created policy `{name}` successfully.")


@policy.command("attach")
@_alias
@click.argument("names", nargs=-1, required=True)
@click.option("--user", "-u", default="", help="The user.")
@click.option("--group", "-g", default="", help="The group.")
@click.pass_context
def attach(context: click.Context, /, alias: str, names: tuple[str, ...], **holder: str) -> None:
    """Attach policies to a user or group, or detach them."""
    verb = str(context.info_name)
    _call(alias, f"POST idp/builtin/policy/{verb}", {}, {"policies": names, **holder})
    click.echo(f"{verb.title()}ed Policies: [{' '.join(names)}]")


@policy.command("set")
@_alias
@click.argument("names")
@click.argument("holder", metavar="user=NAME|group=NAME")
def set_policies(alias: str, names: str, holder: str) -> None:
    """Replace the policies of a user or group; NAMES are separated by commas."""
    kind, _, name = holder.partition("=")
    if kind not in ("user", "group"):
        raise OperatorError(f"{holder!r} must be user=NAME or group=NAME")
    query = {"policyName": names, "userOrGroup": name, "isGroup": str(kind == "group").lower()}
    _call(alias, "PUT set-user-or-group-policy", query)
    click.echo(f"Policy `{names}` is set on {kind} `{name}`")


@policy.command("list")
@_alias
def list_policies(alias: str) -> None:
    """List policies."""
    for name in sorted(_call(alias, "GET list-canned-policies", {})):
        click.echo(printable(name))


@policy.command("info")
@_alias
@click.argument("name")
def show_policy(alias: str, name: str) -> None:
    """Show a policy."""
    print_json(_call(alias, "GET info-canned-policy", {"name": name, "v": "2"}))


@policy.command("remove")
@_alias
@click.argument("name")
def remove_policy(alias: str, name: str) -> None:
    """Delete a policy that is not attached."""
    _call(alias, "DELETE remove-canned-policy", {"name": name})
    click.echo(f"Removed policy `{name}` successfully.")


user.commands.update({"ls": list_users, "rm": remove_user, "disable": set_status})
policy.commands.update(
    {
        "add": create_policy,
        "detach": attach,
        "ls": list_policies,
        "rm": remove_policy,
    }
)
