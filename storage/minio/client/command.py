"""The image's `mc`: aliases, buckets and anonymous access, by the code of `atoll bucket`."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from atoll.aws.s3_client import RemoteS3Error, Strings, read_page
from atoll.cli import run
from atoll.console import format_size, printable
from atoll.errors import OperatorError
from atoll.times import format_time_ms, parse_time_ms
from atoll.world import real_world, wall_ms
from storage.buckets.access import PRIVATE, read_access, set_access
from storage.buckets.administration import create_bucket, list_buckets, read_retention
from storage.buckets.bucket import Bucket, root_of
from storage.buckets.connection import Connection, run_connected
from storage.buckets.keep_deleted import set_versioning
from storage.minio.client.admin import admin
from storage.minio.client.aliases import Aliases
from storage.minio.client.group import PartialGroup, aliases, run_on

READY_ATTEMPTS_MAX: Final = 30
_COSMETIC_FLAGS: Final = ("--quiet", "-q", "--no-color", "--disable-pager", "--dp")
_ACCESSES: Final = ("none", "private", "download", "upload", "public")


class _Root(PartialGroup):
    """Accepts the global flags at any position, as MinIO's client does."""

    group_class = PartialGroup

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        flags, rest, words = [], [], iter(args)
        for word in words:
            if word == "--":
                rest += [word, *words]
            elif word in ("--config-dir", "-C"):
                flags += [word, next(words, "")]
            elif word == "--insecure" or word.startswith("--config-dir="):
                flags.append(word)
            elif word not in _COSMETIC_FLAGS:
                rest.append(word)
        return super().parse_args(ctx, flags + rest)


@click.group(cls=_Root, context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--config-dir", "-C", envvar="MC_CONFIG_DIR", default="~/.mc", help="For aliases.")
@click.option("--insecure", is_flag=True, help="Do not verify certificates.")
@click.pass_context
def mc(context: click.Context, config_dir: str, insecure: bool) -> None:
    """The commands of MinIO's client that init scripts use. It does not copy files."""
    context.obj = Aliases(Path(config_dir).expanduser(), os.environ, insecure)


@mc.group()
def alias() -> None:
    """Name stores."""


@alias.command("set")
@click.argument("name")
@click.argument("url")
@click.argument("access_key")
@click.argument("secret")
@click.option("--api", type=click.Choice(["s3v4"], case_sensitive=False), help="Skip the check.")
@click.option("--path", type=click.Choice(["auto", "on"]), help="Buckets are always in the path.")
def set_alias(name: str, url: str, access_key: str, secret: str, **flags: str | None) -> None:
    """Name a store, after checking that it accepts the key. Scripts wait for a store with it."""
    endpoint = aliases().endpoint(url, access_key, secret)

    async def check(connection: Connection) -> None:
        try:
            await Bucket(connection, "").request("GET", query={"max-buckets": "1"})
        except RemoteS3Error as error:
            if error.code != "AccessDenied":
                raise

    if not flags["api"]:
        run_connected(endpoint, check)
    aliases().save(name, endpoint)
    click.echo(f"Added `{name}` successfully.")


@mc.group()
def config() -> None:
    """The old name of alias."""


@config.group()
def host() -> None:
    """Name stores."""


@mc.command()
@click.argument("name", metavar="ALIAS")
def ready(name: str) -> None:
    """Wait until a store accepts writes, for about a minute."""

    async def wait(connection: Connection) -> None:
        for attempts_left in reversed(range(READY_ATTEMPTS_MAX)):
            try:
                await connection.bucket("minio").request("GET", "health/cluster")
                return
            except RemoteS3Error as error:
                if not (error.is_transient and attempts_left):
                    raise
            await trio.sleep(0.3)

    run_on(name, wait)
    click.echo(f"The cluster '{name}' is ready")


@mc.command()
@click.argument("targets", nargs=-1, required=True, metavar="ALIAS/BUCKET...")
@click.option("--ignore-existing", "-p", is_flag=True, help="Succeed if the bucket exists.")
@click.option("--with-versioning", is_flag=True, help="Enable versioning.")
@click.option("--with-lock", "-l", is_flag=True, help="Enable object lock in a new bucket.")
@click.option("--region", expose_value=False, help="Ignored, since a store has one region.")
def mb(
    targets: tuple[str, ...], ignore_existing: bool, with_versioning: bool, with_lock: bool
) -> None:
    """Create buckets. If one cannot be created, the others still are."""

    async def create(name: str, folder: str, connection: Connection) -> None:
        bucket = connection.bucket(name)
        is_new = await create_bucket(bucket, with_lock=with_lock)
        if not (is_new or ignore_existing or folder):
            raise OperatorError(f"you already own the bucket {name}; add --ignore-existing")
        # MinIO's client succeeds here, and scripts that run at every start rely on that.
        if with_lock and not is_new and await read_retention(bucket) is None:
            click.echo(f"Warning: {name} exists already, and has no object lock.", err=True)
        if with_versioning:
            await set_versioning(bucket, is_on=True)
        if folder:
            await bucket.request("PUT", f"{folder.rstrip('/')}/")

    errors = []
    for target in targets:
        store, name, folder = _split(target)
        try:
            run_on(store, partial(create, name, folder))
        except OperatorError as error:
            errors.append(str(error))
        else:
            click.echo(f"Bucket created successfully `{target}`.")
    if errors:
        raise OperatorError("; ".join(errors))


@mc.command()
@click.argument("target", metavar="ALIAS[/BUCKET[/PREFIX]]")
@click.option("--recursive", "-r", is_flag=True, help="Also list the contents of folders.")
def ls(target: str, recursive: bool) -> None:
    """List buckets or objects."""
    store, name, prefix = _split(target)

    async def command(connection: Connection) -> None:
        if name:
            await _list_objects(connection.bucket(name), prefix, recursive)
            return
        for listed, created in (await list_buckets(connection)).items():
            _print_entry(parse_time_ms(created), 0, f"{listed}/")
            if recursive:
                await _list_objects(connection.bucket(listed), "", recursive, f"{listed}/")

    run_on(store, command)


async def _list_objects(bucket: Bucket, prefix: str, is_recursive: bool, above: str = "") -> None:
    query = {"list-type": "2", "encoding-type": "url", "delimiter": "" if is_recursive else "/"}
    if prefix and not prefix.endswith("/"):  # a folder may be named without its slash
        inside = {**query, "prefix": f"{prefix}/", "max-keys": "1"}
        page = read_page(root_of(await bucket.request("GET", query=inside), "ListBucketResult"))
        prefix += "/" if page.objects or page.prefixes else ""
    start = prefix.rfind("/") + 1
    following: Strings = {"prefix": prefix}
    while following:
        answer = await bucket.request("GET", query={**query, "prefix": prefix, **following})
        page = read_page(root_of(answer, "ListBucketResult"))
        for entry in page.objects:
            _print_entry(entry.modified_ms, entry.size_bytes, above + (entry.key[start:] or "/"))
        for folder in page.prefixes:
            _print_entry(wall_ms(real_world().clock), 0, folder[start:])
        following = page.following


def _print_entry(time_ms: int, size_bytes: int, name: str) -> None:
    time = format_time_ms(time_ms).replace("T", " ").replace("Z", " UTC")
    size = f"{size_bytes}B" if size_bytes < 1024 else format_size(size_bytes).replace(" ", "")
    click.echo(printable(f"[{time}] {size:>7} {name}"))


@mc.group()
def anonymous() -> None:
    """Show and set what anybody may do without a key."""


@anonymous.command("set")
@click.argument("access", type=click.Choice(_ACCESSES))
@click.argument("target", metavar="ALIAS/BUCKET[/PREFIX]")
def set_anonymous(access: str, target: str) -> None:
    """Set the anonymous access to a bucket or prefix."""
    store, name, prefix = _split(target)
    access, prefix = PRIVATE if access == "none" else access, prefix.removesuffix("*")
    run_on(store, lambda connection: set_access(connection.bucket(name), access, prefix))
    click.echo(f"Access permission for `{target}` is set to `{access}`")


@anonymous.command("get")
@click.argument("target", metavar="ALIAS/BUCKET[/PREFIX]")
def get_anonymous(target: str) -> None:
    """Show the anonymous access to a bucket or prefix."""
    store, name, prefix = _split(target)
    access = run_on(store, lambda connection: read_access(connection.bucket(name), prefix))
    click.echo(f"Access permission for `{target}` is `{access}`")


@anonymous.command("set-json")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@click.argument("target", metavar="ALIAS/BUCKET")
def set_json(file: Path, target: str) -> None:
    """Replace a bucket's policy."""
    (store, _, name), body = target.rstrip("/").partition("/"), file.read_bytes()
    query = {"policy": ""}
    run_on(store, lambda connection: connection.bucket(name).request("PUT", "", query, body=body))
    click.echo(f"Access permission for `{target}` is set from `{file}`")


def _split(target: str) -> tuple[str, str, str]:
    """Return the alias, the bucket and the prefix."""
    store, _, path = target.partition("/")
    name, _, prefix = path.partition("/")
    return store, name, prefix


host.add_command(set_alias, "add")
mc.add_command(anonymous, "policy")  # its name until 2022
mc.add_command(admin)

if __name__ == "__main__":
    run(mc, "mc")
