"""``atoll encryption``: the master keys, and what they wrap."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import click

from atoll.commands import data_option, json_option
from atoll.console import print_json, print_table, printable, progress
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.administration.rotation import Census, Rotation
    from storage.node.running import Running

T = TypeVar("T")
_preview_option = click.option("--preview", is_flag=True, help="Show the effect; change nothing.")


@click.group("encryption")
def encryption_group() -> None:
    """Rotate the master keys, and count what each one wraps."""


@encryption_group.command()
@data_option
@json_option
def status(data: Path, as_json: bool) -> None:
    """Count the objects, volumes and backups under each version of each master key.

    It reads every device's index. Exits with 1 if the counts may be too low.
    """
    census = _run(data, lambda rotation: rotation.count())
    if as_json:
        print_json({"keys": [usage._asdict() for usage in census.usages], "gaps": census.gaps})
    else:
        _print(census)
    sys.exit(1 if census.gaps else 0)


@encryption_group.command()
@data_option
@_preview_option
def rotate(data: Path, preview: bool) -> None:
    """Add a version to the cluster's master key, and rewrap all data keys with it.

    All nodes must be up. Exits with 1 if something may still need an old version.
    """
    from storage.administration.rotation import MISSING
    from storage.s3.encryption.keyring import CLUSTER_KEY

    async def add(rotation: Rotation) -> str:
        version, census = await rotation.next_version(), await rotation.count(is_exact=False)
        own = [usage for usage in census.usages if usage.key == CLUSTER_KEY]
        if any(usage.state == MISSING and (usage.version or 0) >= version for usage in own):
            raise OperatorError(
                "data uses a newer version than cluster.json has; restore that file"
            )
        url = rotation.running.config.value("transit.url")
        new = f"version {version}, " + (f"wrapped by {url}" if url else "stored in cluster.json")
        if preview:
            return f"Would add {new}, and rewrap {sum(usage.total for usage in own)} data keys."
        await rotation.add_version(version)
        return f"Added {new}. Back it up now: atoll cluster backup-keys FILE"

    click.echo(_run(data, add))
    if not preview:
        _rewrap(data)


@encryption_group.command()
@data_option
@_preview_option
def rewrap(data: Path, preview: bool) -> None:
    """Rewrap all data keys with the current versions of their master keys.

    Use it to finish a rotation, or after adding a version to the KMS key file of every node. Exits
    with 1 if something may still need an old version.
    """
    if not preview:
        _rewrap(data)
    census = _run(data, lambda rotation: rotation.count(is_exact=False))
    _print(census)
    click.echo(f"Would rewrap {census.outdated()} data keys.")


@encryption_group.command()
@data_option
@_preview_option
def retire(data: Path, preview: bool) -> None:
    """Erase the old versions of the cluster's master key on all nodes, if nothing needs them."""
    versions = _run(data, lambda rotation: rotation.retire(preview=preview))
    for version in versions:
        click.echo(f"{'Would erase' if preview else 'Erased'} version {version}.")
    if not versions:
        click.echo("There is no old version.")


def _rewrap(data: Path) -> None:
    census = _run(data, lambda rotation: rotation.rewrap())
    _print(census)
    if census.error:
        click.echo(printable(f"Cannot rewrap {census.error}"))
    if census.outdated() or census.gaps or census.error:
        click.echo("Old versions may still be needed. To continue, run: atoll encryption rewrap")
        sys.exit(1)
    click.echo("Nothing needs an old version.")
    sys.exit(0)


def _run(data: Path, step: Callable[[Rotation], Awaitable[T]]) -> T:
    from storage.administration.rotation import Rotation
    from storage.node.running import run_on_cloud

    async def run(running: Running) -> T:
        return await step(await Rotation.open(running, bar.update))

    with progress("Reading the master keys") as bar:
        return run_on_cloud(data, run)


def _print(census: Census) -> None:
    header = "KEY", "VERSION", "STATE", "OBJECTS", "VOLUMES", "BACKUPS"
    print_table(header, [usage._replace(state=usage.state or "-") for usage in census.usages])
    for gap in census.gaps:
        click.echo(printable(f"The counts may be too low: {gap}"))
