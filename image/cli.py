"""``atoll image``: image operations that the `openstack` command lacks. All are idempotent."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import click
import trio

from atoll.client.glance import Glance
from atoll.client.image_upload import upload_file
from atoll.client.local import cloud_variables
from atoll.client.session import CloudError, read_credentials
from atoll.commands import data_option, json_option
from atoll.console import Progress, print_json, progress
from atoll.errors import OperatorError
from atoll.failures import InvalidError
from atoll.world import real_world
from image.client.replication import replicate
from image.service.catalog import read_catalog

EXIT_SOME_FAILED = 1
_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)
_visibility_option = click.option(
    "--visibility",
    type=click.Choice(["public", "community", "shared", "private"]),
    help="The visibility of a new image.",
)


@click.group("image")
def image_group() -> None:
    """Upload and replicate images, and keep distributions current.

    The cloud and the user are those of the OS_* variables, or else of the data folder.
    """


@image_group.command()
@data_option
@click.argument("file", type=_FILE)
@click.option("--name", help="The image's name; by default the file's name.")
@_visibility_option
def upload(data: Path, file: Path, name: str | None, visibility: str | None) -> None:
    """Upload FILE in parts and print the image's id. Run it again to resume after a failure."""
    attributes = {"name": name or file.name} | ({"visibility": visibility} if visibility else {})
    try:
        with progress(f"Uploading {file.name}", file.stat().st_size, in_bytes=True) as bar:
            image_id = trio.run(
                upload_file, _logged_in(cloud_variables(data)), file, attributes, bar
            )
    except OSError as error:
        raise OperatorError(f"{file}: {error.strerror or error}") from error
    click.echo(image_id)


@image_group.command()
@data_option
@click.argument("names", nargs=-1)
@click.option("--file", type=_FILE, help="A catalogue of your own, instead of the cloud's.")
@click.option("--all", "wants_all", is_flag=True, help="Keep all entries current.")
@_visibility_option
@json_option
def catalog(
    data: Path,
    names: tuple[str, ...],
    file: Path | None,
    wants_all: bool,
    visibility: str | None,
    as_json: bool,
) -> None:
    """Import the newest builds of NAMES and hide older ones. Without NAMES, list the catalog."""
    try:
        own = {name: one.model_dump() for name, one in read_catalog(file).items()} if file else {}
    except InvalidError as error:
        raise OperatorError(str(error)) from error
    listed = (
        []
        if file
        else trio.run(_logged_in(cloud_variables(data)).request, "GET", "/v2/catalog")["entries"]
    )
    entries = own or {one["name"]: one for one in listed}
    if unknown := [name for name in names if name not in entries]:
        raise OperatorError(f"the catalog has no {unknown[0]}; there are {', '.join(entries)}")
    if as_json and (names or wants_all):
        raise OperatorError("--json is for listing the catalog; give it without NAMES or --all")
    if as_json:
        print_json([{**entry, "name": name} for name, entry in entries.items()])
        return
    if not names and not wants_all:
        for name, entry in entries.items():
            click.echo(f"{name:<16} {entry['title']:<20} {entry['url']}")
        return
    glance = _logged_in(cloud_variables(data))

    async def refresh(name: str, bar: Progress) -> str:
        body = {"visibility": visibility, "entry": own.get(name)}
        answer = await glance.request("POST", f"/v2/catalog/{quote(name, safe='')}", body)
        if not answer["is_current"]:
            await glance.wait_for_import(answer["image_id"], bar)
        return f"{'current' if answer['is_current'] else 'imported'} {answer['image_id']}"

    _do_each((name, partial(refresh, name)) for name in (entries if wants_all else names))


@image_group.command("replicate")
@data_option
@click.argument("names", nargs=-1)
@click.option("--to", type=_FILE, required=True, help="The other cloud's credentials.env.")
def replicate_command(data: Path, names: tuple[str, ...], to: Path) -> None:
    """Copy the project's images, or those with NAMES or ids, to another cloud."""
    source, target = _logged_in(cloud_variables(data)), _logged_in(read_credentials(to))
    images = [one for one in trio.run(source.own_images) if one["checksum"]]
    if unknown := set(names).difference(*((one["name"], one["id"]) for one in images)):
        raise OperatorError(f"the project has no active image {min(unknown)}")
    copies = {one["id"]: one for one in trio.run(target.own_images)}

    async def copy(image: dict[str, Any], _bar: Progress) -> str:
        return await replicate(source, target, image, copies.get(image["id"]))

    _do_each(
        (one["name"] or one["id"], partial(copy, one))
        for one in images
        if not names or one["name"] in names or one["id"] in names
    )


def _logged_in(variables: Mapping[str, str]) -> Glance:
    glance = Glance(real_world(), variables)
    trio.run(glance.log_in)
    return glance


def _do_each(operations: Iterable[tuple[str, Callable[[Progress], Awaitable[str]]]]) -> None:
    """Run each operation and print its result. A failure does not stop the remaining ones."""
    has_failed = False
    for name, operation in operations:
        try:
            with progress(f"Transferring {name}", in_bytes=True) as bar:
                result = trio.run(operation, bar)
            click.echo(f"{name}: {result}")
        except CloudError as error:
            click.echo(f"{name}: failed: {error}", err=True)
            has_failed = True
    if has_failed:
        raise SystemExit(EXIT_SOME_FAILED)
