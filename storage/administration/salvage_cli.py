"""Completes ``atoll device`` with ``salvage``, which needs both the store and its volumes."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from atoll.commands import data_option
from atoll.console import progress
from storage.fleet.device_cli import device_group

__all__ = ["device_group"]

EXIT_SALVAGED = 3


@device_group.command()
@data_option
@click.argument("device", type=click.IntRange(min=0))
@click.option(
    "--lost-index",
    is_flag=True,
    help="The index is gone for good: extract all payloads into files, and empty the device.",
)
@progress("Salvaging the device")
def salvage(data: Path, device: int, lost_index: bool) -> None:
    """Recover what is intact on a damaged DEVICE, and list what is lost.

    On a stopped node, it rebuilds the index or journal, and keeps the originals. On a running one,
    it recovers the volumes whose open segments are damaged. An interrupted salvage can be repeated.
    Exits with 0 if nothing is damaged, and with 3 if something was salvaged: data may be lost.
    """
    from atoll.errors import OperatorError
    from atoll.world import real_world
    from storage.device.folder import DeviceFolder
    from storage.node.stopped import keep_stopped
    from storage.salvage.salvage import REPORT, salvage_device

    world = real_world()
    if (root := _running_node(data)) is not None:
        if lost_index:
            raise OperatorError("--lost-index needs a stopped node; first run: atoll down")
        _salvage_volumes(root, device)
        return
    with keep_stopped(world.disk, data.absolute()):
        kept = salvage_device(world, data.absolute(), device, is_index_lost=lost_index)
    if kept is None:
        click.echo(f"the index of device {device} is not damaged")
        click.echo("to check its open volume segments, start the node and repeat this command")
        return
    click.echo((kept / REPORT).read_text(encoding="utf-8"), nl=False)
    click.echo(f"device {device} is salvaged; the originals and this report are in {kept}")
    if (listing := kept / "payloads.jsonl").exists() and listing.stat().st_size:
        click.echo(f"payloads without a record are listed in {listing}")
    folder = DeviceFolder(world.disk, kept.parents[1])
    if (original := folder.index_link / "salvage" / kept.name).exists():
        click.echo(f"the original index is in {original}")
    if not folder.is_filled():
        click.echo("it has no vote until it has been filled from the other replicas")
    sys.exit(EXIT_SALVAGED)


def _running_node(data: Path) -> Path | None:
    from atoll.errors import OperatorError
    from storage.node.running import find_node

    try:
        return find_node(data).root
    except OperatorError:
        return None


def _salvage_volumes(root: Path, device: int) -> None:
    import trio

    from atoll.errors import OperatorError
    from atoll.world import real_world
    from storage.data_folder import StorageFolder
    from storage.device.folder import DeviceFolder
    from storage.node.planning import known_device
    from storage.placement.rings import read_rings
    from storage.volume.client import VolumeClient
    from storage.volume.errors import ERRORS

    world, folder = real_world(), StorageFolder(root)
    known_device(read_rings(world.disk, folder.rings), device)
    if reason := DeviceFolder(world.disk, folder.device(device)).failure():
        raise OperatorError(f"device {device} has failed: {reason}; first run: atoll down")
    try:
        findings = trio.run(VolumeClient(world.network, root).salvage, device)
    except ERRORS as error:
        raise OperatorError(f"{error}; to salvage the index, first run: atoll down") from error
    for one in findings:
        click.echo(f"{one.kind:9}volume {one.volume}: {one.message}")
    if failed := sum(one.kind == "failed" for one in findings):
        raise OperatorError(f"{failed} volumes were not salvaged")
    if findings:
        click.echo(
            "these volumes can be attached again; check the file systems of those with losses"
        )
        sys.exit(EXIT_SALVAGED)
    click.echo(f"no volume is refused for damage on device {device}")
    click.echo("to check its index, stop the node and repeat this command")
