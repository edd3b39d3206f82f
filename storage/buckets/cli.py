"""``atoll bucket``: manages buckets through the S3 API, on this machine or another one."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.core import ParameterSource

from atoll.commands import SIZE, confirm, data_option, json_option
from atoll.console import format_size, print_json, print_table, printable
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.buckets.connection import Connection

EXIT_INCOMPLETE = 1
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., object])

_yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


def _store_options(command: F) -> F:
    endpoint_option = click.option(
        "--endpoint-url",
        metavar="URL",
        envvar="AWS_ENDPOINT_URL",
        show_envvar=True,
        help="Use this store, with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
    )
    return data_option(endpoint_option(command))


def _parse_quota(context: click.Context, option: click.Parameter, text: str | None) -> int | None:
    if text is None or text == "off":
        return None if text is None else 0
    if size_bytes := SIZE.convert(text, option, context):
        return size_bytes
    raise click.BadParameter("a quota must be at least 1 byte; to remove it, use off")


def _setting_options(command: F) -> F:
    for option in (
        click.option(
            "--retention",
            metavar="MODE:DAYS",
            help="Lock new versions, as with governance:30d or compliance:30d; or off.",
        ),
        click.option(
            "--keep-deleted",
            metavar="DAYS",
            help="Keep deleted and overwritten objects: for a period such as 7d, forever, or off.",
        ),
        click.option(
            "--versioning", type=click.Choice(["on", "off"]), help="Enable or suspend versioning."
        ),
        click.option(
            "--quota",
            metavar="SIZE",
            callback=_parse_quota,
            help="Limit the size of all versions, such as 10G; or off.",
        ),
        click.option(
            "--access",
            type=click.Choice(["private", "download", "upload", "public"]),
            help="What anybody may do without a key: nothing, list and read, write and delete, "
            "or all of that.",
        ),
    ):
        command = option(command)
    return command


@click.group("bucket")
def bucket_group() -> None:
    """Create, configure and restore buckets.

    The commands use the store in the data folder as its first user, unless --endpoint-url or
    AWS_ENDPOINT_URL names a store. To copy files, use any S3 client.
    """


@bucket_group.command()
@_store_options
@click.argument("name")
@_setting_options
@click.option("--ignore-existing", is_flag=True, help="If the bucket exists, apply the settings.")
@_yes_option
def create(
    data: Path, endpoint_url: str | None, name: str, ignore_existing: bool, yes: bool, **flags: Any
) -> None:
    """Create the bucket NAME."""
    from storage.buckets.administration import create_bucket
    from storage.buckets.changes import Changes

    changes = Changes.parse(**flags)

    async def command(connection: Connection) -> None:
        bucket, warnings = connection.bucket(name), changes.lock_warnings()
        _confirm(warnings, yes=yes)
        if not await create_bucket(bucket):
            if not ignore_existing:
                raise OperatorError(f"{name} exists already; to change it, use: atoll bucket set")
            _confirm((await changes.warnings(bucket))[len(warnings) :], yes=yes)
        await changes.apply(connection, bucket)
        await _show(connection, name)

    _run(data, endpoint_url, command)


@bucket_group.command("list")
@_store_options
@json_option
def list_command(data: Path, endpoint_url: str | None, as_json: bool) -> None:
    """List buckets, with their objects and the size of all versions."""
    from atoll.concurrency import gather
    from storage.buckets.administration import list_buckets, read_usage

    async def command(connection: Connection) -> list[dict[str, Any]]:
        buckets = await list_buckets(connection)
        usages = await gather(read_usage, map(connection.bucket, buckets))
        return [
            {"name": name, "created": created, **usage}
            for (name, created), usage in zip(buckets.items(), usages, strict=True)
        ]

    views = _run(data, endpoint_url, command)
    if as_json:
        print_json(views)
        return
    rows = [
        (one["name"], one["objects"], _size(one["size_bytes"]), one["created"]) for one in views
    ]
    print_table(("NAME", "OBJECTS", "SIZE", "CREATED"), rows, right=("OBJECTS", "SIZE"))


@bucket_group.command()
@_store_options
@click.argument("name")
@json_option
def show(data: Path, endpoint_url: str | None, name: str, as_json: bool) -> None:
    """Show the usage and settings of the bucket NAME."""
    _run(data, endpoint_url, lambda connection: _show(connection, name, as_json=as_json))


@bucket_group.command("set")
@_store_options
@click.argument("name")
@_setting_options
@_yes_option
def set_command(data: Path, endpoint_url: str | None, name: str, yes: bool, **flags: Any) -> None:
    """Change settings of the bucket NAME. Its other policy statements and lifecycle rules stay."""
    from storage.buckets.changes import Changes

    changes = Changes.parse(**flags)
    if changes == Changes():
        raise OperatorError("name a setting to change; see atoll bucket set --help")

    async def command(connection: Connection) -> None:
        bucket = connection.bucket(name)
        _confirm(await changes.warnings(bucket), yes=yes)
        await changes.apply(connection, bucket)
        await _show(connection, name)

    _run(data, endpoint_url, command)


@bucket_group.command()
@_store_options
@click.argument("name")
@click.option("--force", is_flag=True, help="First delete all objects and versions, for good.")
@_yes_option
def delete(data: Path, endpoint_url: str | None, name: str, force: bool, yes: bool) -> None:
    """Delete the bucket NAME, which must have no objects and no old versions."""
    from atoll.console import progress
    from storage.buckets.administration import delete_if_empty, delete_versions, read_retention

    async def command(connection: Connection) -> None:
        bucket = connection.bucket(name)
        if force:
            where = f"{name} at {connection.endpoint.url}"
            _confirm([f"All objects and versions in {where} will be deleted for good."], yes=yes)
        # This attempt and the check for locks come first, so that no bucket is emptied in vain.
        if await delete_if_empty(bucket):
            return
        if not force:
            raise OperatorError(f"{name} has objects or old versions; --force deletes them")
        if await read_retention(bucket) is not None:
            raise OperatorError(
                f"{name} has object lock, so --force might delete only a part of it; "
                "delete its versions with an S3 client"
            )
        with progress(f"Emptying {name}"):
            await delete_versions(bucket)
        await bucket.request("DELETE")

    _run(data, endpoint_url, command)
    click.echo(f"deleted {name}")


@bucket_group.command()
@_store_options
@click.argument("name")
@click.option(
    "--to",
    "time",
    required=True,
    metavar="TIME",
    help="A time such as 2027-01-31T14:30Z, or an age such as 30m, 2h or 1d.",
)
@click.option("--prefix", default="", help="Only the objects whose keys begin with this.")
@click.option("--dry-run", is_flag=True, help="List every change, and make none.")
@click.option(
    "--best-effort",
    is_flag=True,
    help="If an object's version of TIME may be gone, restore an older one, or delete the object "
    "if it has none.",
)
@_yes_option
def restore(
    data: Path, endpoint_url: str | None, name: str, time: str, prefix: str, **flags: bool
) -> None:
    """Return the objects of the bucket NAME to their state at an earlier time.

    It shows a preview and asks first. It only adds versions and delete markers, so another restore
    undoes it. Repeat it to resume it. Exits with 1 if it skips an object or stops early.
    """
    from storage.buckets.restore_command import restore_bucket

    store_flags = [f"--data={data}"] if _is_typed("data") else []
    store_flags += [f"--endpoint-url={endpoint_url}"] if _is_typed("endpoint_url") else []

    async def command(connection: Connection) -> bool:
        return await restore_bucket(connection.bucket(name), time, prefix, store_flags, **flags)

    if not _run(data, endpoint_url, command):
        sys.exit(EXIT_INCOMPLETE)


async def _show(connection: Connection, name: str, *, as_json: bool = False) -> None:
    from storage.buckets.administration import describe_bucket

    view = await describe_bucket(connection, connection.bucket(name))
    if as_json:
        print_json(view)
        return
    lines = {"Bucket": name, "Objects": view["objects"], "Size": _size(view["size_bytes"])}
    lines["Access"] = view.get("access")
    if "quota_bytes" in view:
        lines["Quota"] = _size(view["quota_bytes"]) or "off"
    if "versioning" in view:
        days, rules = view["keep_deleted_days"], ", ".join(view["shorter_rules"])
        period = f"{days}d" if days else "forever"
        period += f", but these lifecycle rules remove versions earlier: {rules}" if rules else ""
        lines["Versioning"] = view["versioning"]
        lines["Keep deleted"] = period if view["versioning"] == "enabled" else "off"
    if "retention" in view:
        default, otherwise = view["retention"], "on request" if view["object_lock"] else "off"
        lines["Retention"] = (
            f"{default['mode'].lower()}:{default['days']}d" if default else otherwise
        )
    for label, value in lines.items():
        click.echo(printable(f"{label:14}{'not shown to this key' if value is None else value}"))


def _size(size_bytes: int | None) -> str | None:
    return None if size_bytes is None else format_size(size_bytes)


def _confirm(warnings: list[str], *, yes: bool) -> None:
    for warning in warnings:
        click.echo(warning, err=True)
    if warnings and not yes:
        confirm()


def _is_typed(option: str) -> bool:
    return click.get_current_context().get_parameter_source(option) is ParameterSource.COMMANDLINE


def _run(data: Path, url: str | None, command: Callable[[Connection], Awaitable[T]]) -> T:
    """Run a command on the chosen store. A typed `--data` wins over the environment's endpoint."""
    from storage.buckets.connection import local_endpoint, remote_endpoint, run_connected

    if _is_typed("data"):
        if _is_typed("endpoint_url"):
            raise OperatorError("give either --data or --endpoint-url")
        url = None
    return run_connected(remote_endpoint(url, os.environ) if url else local_endpoint(data), command)
