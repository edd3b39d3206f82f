"""``atoll volume token``: credentials for the remote API."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from atoll.commands import SIZE, data_option, json_option
from atoll.errors import OperatorError
from atoll.times import format_time
from storage.volume.cli_context import checked_name, checked_pool, run, show
from storage.volume.printing import explained, size_text

if TYPE_CHECKING:
    from storage.node.running import Running
    from storage.volume.remote.tokens import Tokens

T = TypeVar("T")


@click.group("token")
def token_group() -> None:
    """Manage the tokens with which other machines use `atoll volume --endpoint`."""


@token_group.command()
@data_option
@click.argument("name", callback=checked_name)
@click.option(
    "--pool",
    required=True,
    metavar="NAME",
    callback=checked_pool,
    help="The group of volumes that it manages; a new name starts an empty one.",
)
@click.option(
    "--quota",
    "quota_bytes",
    type=SIZE,
    help="Total size of the pool's volumes, or 0 for no limit. Required if the pool has no quota.",
)
@json_option
def create(data: Path, name: str, pool: str, quota_bytes: int | None, as_json: bool) -> None:
    """Create a token, and print it. It cannot be shown again."""
    stored_bytes = run(data, lambda client: client.room(), pool).quota_bytes
    if quota_bytes is None and not stored_bytes:
        raise OperatorError(f"the pool {pool} has no quota; give --quota SIZE, or 0 for no limit")
    if stored_bytes and quota_bytes not in (None, stored_bytes):
        raise OperatorError(
            f"the pool {pool} has a quota of {size_text(stored_bytes)}, which its tokens share; "
            f"change it with: atoll volume --pool {pool} quota SIZE"
        )
    token = _with_tokens(data, lambda tokens: tokens.create(name, pool))
    if quota_bytes:
        run(data, lambda client: client.set_quota(quota_bytes), pool)
    show({"name": name, "pool": pool, "token": token}, [token], as_json)


@token_group.command("list")
@data_option
@json_option
def list_tokens(data: Path, as_json: bool) -> None:
    """List tokens and their pools."""
    views = [
        {
            "name": token.name,
            "pool": token.pool,
            "created": format_time(token.created_s),
            "state": "revoked" if token.is_revoked else "active",
        }
        for token in _with_tokens(data, lambda tokens: tokens.documents.all())
    ]
    show(views, ["{name:24} {pool:24} {created}  {state}".format(**v) for v in views], as_json)


@token_group.command()
@data_option
@click.argument("name", callback=checked_name)
@json_option
def revoke(data: Path, name: str, as_json: bool) -> None:
    """Revoke a token on all nodes, and end the attachments that it created."""
    pool = _with_tokens(data, lambda tokens: tokens.revoke(name)).pool
    try:
        run(data, lambda client: client.detach_revoked(), pool)
    except OperatorError as error:
        raise OperatorError(
            f"{name} is revoked, but its attachments may not have ended yet: {error}; "
            "the nodes keep trying, and you can repeat this command to check"
        ) from error
    show({"revoked": name}, [f"{name} is revoked"], as_json)
    commands = [
        f"  atoll volume --pool {pool} detach {volume.name} --as {attachment.name} --force"
        for volume in run(data, lambda client: client.volumes(), pool)
        for attachment in volume.attachments
        if not (attachment.uri or "").startswith("nbd+unix:")
    ]
    if commands:
        warning = "warning: whoever had the token may still use these attachments; to end them:"
        click.echo("\n".join([warning, *commands]), err=True)


def _with_tokens(data: Path, action: Callable[[Tokens], Awaitable[T]]) -> T:
    from storage.model.reserved import VOLUMES
    from storage.node.running import run_on_cloud
    from storage.volume.hosting.objects import StoreObjects
    from storage.volume.remote.tokens import Tokens

    async def on_node(running: Running) -> T:
        return await explained(action(Tokens(running.world, StoreObjects(running.node, VOLUMES))))

    return run_on_cloud(data, on_node)
