"""``atoll device``: commands for the disks of a running cluster."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click
import trio

from atoll.commands import data_option, json_option
from atoll.config.settings import DEVICE_CLASSES
from atoll.console import format_size, progress, table_lines
from atoll.status import format_duration

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.fleet.devices import Change
    from storage.fleet.preview import Preview
    from storage.node.running import Running

CANCEL_DEADLINE_S = 60.0
preview_option = click.option("--preview", is_flag=True, help="Show what would move; do nothing.")
force_option = click.option(
    "--force", is_flag=True, help="Proceed even if a device would become nearly full, or full."
)
timeout_option = click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(min=1),
    default=86400.0,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for completion; the change continues in the background.",
)
_index_option = click.option(
    "--index-folder",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Folder on an SSD for the device's index and journal; see also `device.index_folders`.",
)
_device_argument = click.argument("device", type=click.IntRange(min=0))


@click.group("device")
def device_group() -> None:
    """List, add, drain, replace and reweight devices of a running cluster.

    Data is copied before it is removed, so no object ever has fewer good copies than before.
    A change is queued while another one runs.
    """


@device_group.command("list")
@data_option
@json_option
def list_devices(data: Path, as_json: bool) -> None:
    """Show all devices of the cluster."""
    import trio

    from atoll.world import real_world
    from storage.fleet.status import device_lines
    from storage.fleet.status_query import look_at_fleet
    from storage.node.running import find_node, keep_quiet, read_config

    world = real_world()
    keep_quiet(world)
    root = find_node(data).root
    fleet = trio.run(look_at_fleet, world, root, read_config(root))
    lines = [json.dumps(fleet["devices"], indent=2)] if as_json else device_lines(fleet)
    for line in lines:
        click.echo(line)


@device_group.command()
@data_option
@click.option(
    "--weight",
    type=float,
    help="Fixed share of the data, relative to other devices; by default it follows the size.",
)
@click.option(
    "--region", type=int, help="Failure region; by default that of the node's other devices."
)
@click.option("--zone", type=int, help="Failure zone; by default that of the node's other devices.")
@click.option(
    "--class",
    "device_class",
    type=click.Choice(DEVICE_CLASSES),
    help="Class of the device; detected by default.",
)
@_index_option
@preview_option
@force_option
@timeout_option
@json_option
def add(
    data: Path,
    weight: float | None,
    region: int | None,
    zone: int | None,
    device_class: str | None,
    index_folder: Path | None,
    preview: bool,
    force: bool,
    timeout_s: float,
    as_json: bool,
) -> None:
    """Add a device to the node in DIR.

    First mount its disk at the folder below DIR/devices that --preview names.
    """
    from atoll.data_folder import DataFolder
    from storage.data_folder import StorageFolder
    from storage.fleet.devices import (
        DeviceSpec,
        add_device,
        prepare_device,
        refuse_repeated_addition,
    )
    from storage.fleet.preview import ask_spaces
    from storage.node.report import ask_supervisor

    async def work(running: Running) -> None:
        status = await ask_supervisor(running.world, DataFolder(running.data))("status")
        location = DeviceSpec(
            weight=1.0 if weight is None else weight,
            region=region,
            zone=zone,
            device_class=device_class,
            listen=status["listen"],
        )
        spaces = await ask_spaces(running) if weight is None else None
        number, change = add_device(running, location, spaces)
        if not preview:
            refuse_repeated_addition(running, number)
        path = StorageFolder(running.data).device(number)

        def prepare() -> None:
            prepare_device(running, number, index_folder)

        facts = {"device": number, "folder": str(path)}
        await carry_out(change, facts, preview, as_json, prepare, force=force)
        if not preview:
            _say(as_json, f"device {number} is in use")

    _run(data, work, timeout_s)


@device_group.command()
@data_option
@_device_argument
@preview_option
@force_option
@timeout_option
@json_option
def drain(
    data: Path, device: int, preview: bool, force: bool, timeout_s: float, as_json: bool
) -> None:
    """Move all data off DEVICE, and report when it is safe to remove.

    DEVICE may be dead, or belong to another node. This supersedes a running change of the rings,
    or is queued behind it.
    """
    from storage.fleet.proof import prove_whole
    from storage.fleet.removal import plan_removal
    from storage.node.planning import known_device

    async def work(running: Running) -> None:
        known_device(running.node.follower.rings, device)
        change = await plan_removal(
            running, [device], lambda line: _say(as_json, line), is_preview=preview
        )
        await carry_out(change, {"device": device}, preview, as_json, force=force)
        if not preview:
            await prove_whole(running, lambda line: _say(as_json, line))
            _say(as_json, f"device {device} is safe to remove")

    _run(data, work, timeout_s)


@device_group.command()
@data_option
@_device_argument
@preview_option
@click.option(
    "--accept-loss",
    is_flag=True,
    help="Use DEVICE with what was copied so far, because most of the other copies are lost, too.",
)
@_index_option
@timeout_option
@json_option
def replace(
    data: Path,
    device: int,
    preview: bool,
    accept_loss: bool,
    index_folder: Path | None,
    timeout_s: float,
    as_json: bool,
) -> None:
    """Replace the disk of DEVICE, which failed, was pulled or was emptied.

    Mount the new disk at the folder of DEVICE, then run this on the node that DEVICE belongs to.
    """
    from storage.fleet.devices import Replacement, restore_weight
    from storage.fleet.proof import prove_whole

    async def work(running: Running) -> None:
        replacement = Replacement(running, device, index_folder)
        if preview:
            folder = str(running.node.folder.device(device))
            _show({"device": device, "folder": folder}, await replacement.preview(), as_json)
            return
        if accept_loss:
            await replacement.accept_loss()
        await replacement.carry_out(lambda line: _say(as_json, line))
        if change := restore_weight(running, device):
            await change.begin(force=True)
            await _follow(change, as_json)
        await prove_whole(running, lambda line: _say(as_json, line))
        click.echo(json.dumps({"device": device, "short": 0}) if as_json else "0 partitions short")

    _run(data, work, timeout_s)


@device_group.command()
@data_option
@_device_argument
@click.argument("weight", type=float, required=False)
@preview_option
@force_option
@timeout_option
@json_option
def weight(
    data: Path,
    device: int,
    weight: float | None,
    preview: bool,
    force: bool,
    timeout_s: float,
    as_json: bool,
) -> None:
    """Change the share of the data that DEVICE holds, relative to other devices.

    Without WEIGHT, it follows the size of the device.
    """
    from storage.fleet.devices import change_weight

    async def work(running: Running) -> None:
        value, change = await change_weight(running, device, weight)
        await carry_out(change, {"device": device}, preview, as_json, force=force)
        if not preview:
            _say(as_json, f"device {device} has weight {value:g}")

    _run(data, work, timeout_s)


@device_group.command()
@data_option
def cancel(data: Path) -> None:
    """Cancel the last queued change of the rings, or else the running one.

    All data stays where it was before that change.
    """
    from storage.fleet.removal import cancel_change
    from storage.node.change import is_partly_removed

    async def run(running: Running) -> None:
        if request := await cancel_change(running):
            title = request.title
            click.echo(f'the queued change "{title}" is cancelled; earlier changes continue')
            return
        click.echo("the change is cancelled; what it had copied is removed in the background")
        if is_partly_removed(running.node.follower.rings):
            click.echo("an earlier removal of devices is already in effect, and continues")

    _run(data, run, CANCEL_DEADLINE_S)


@device_group.command("class")
@data_option
@_device_argument
@click.argument("name", type=click.Choice(DEVICE_CLASSES), required=False)
@preview_option
@force_option
@timeout_option
@json_option
def set_class(
    data: Path,
    device: int,
    name: str | None,
    preview: bool,
    force: bool,
    timeout_s: float,
    as_json: bool,
) -> None:
    """Set the class of DEVICE, or detect it. The data of restricted policies moves accordingly."""
    from storage.fleet.devices import change_class

    async def run(running: Running) -> None:
        device_class, change = change_class(running, device, name)
        await carry_out(
            change, {"device": device, "class": device_class}, preview, as_json, force=force
        )
        if not preview:
            _say(as_json, f"device {device} has class {device_class}")

    _run(data, run, timeout_s)


@device_group.command("move-index")
@data_option
@_device_argument
@click.argument(
    "folder", type=click.Path(exists=True, file_okay=False, path_type=Path), required=False
)
@click.option("--back", is_flag=True, help="Move it back onto the device's own disk.")
def move_index_command(data: Path, device: int, folder: Path | None, back: bool) -> None:
    """Move the index and journal of DEVICE into FOLDER, which is usually on an SSD.

    The node must be stopped. An interrupted move can be repeated.
    """
    from atoll.config import DeviceSettings
    from atoll.world import real_world
    from storage.fleet.index_location import move_index
    from storage.node.running import read_config
    from storage.node.stopped import keep_stopped

    if back == (folder is not None):
        raise click.UsageError("give either FOLDER or --back")
    world, root = real_world(), data.absolute()
    with keep_stopped(world.disk, root), progress("Moving the index"):
        reserve_bytes = read_config(root)[DeviceSettings].reserve_size_bytes
        location = move_index(world, root, device, folder, reserve_bytes)
    click.echo(f"the index of device {device} is in {location}")


async def carry_out(
    change: Change,
    facts: dict[str, object],
    is_preview: bool,
    as_json: bool,
    prepare: Callable[[], None] = lambda: None,
    *,
    force: bool = False,
) -> None:
    """Show what a change does, and then make the change, unless only a preview is wanted."""
    preview = await change.preview()
    _show(facts, preview, as_json)
    if is_preview:
        return
    if not force:
        preview.check_fit()
    await trio.to_thread.run_sync(prepare)
    await change.begin(force=force)
    await _follow(change, as_json)


async def _follow(change: Change, as_json: bool) -> None:
    with progress("Moving data"):
        await change.follow(lambda line: _say(as_json, line))


def _show(facts: dict[str, object], preview: Preview, as_json: bool) -> None:
    if as_json:
        click.echo(json.dumps({**facts, **asdict(preview)}))
        return
    lines = [
        *(f"{name:8}{value}" for name, value in facts.items()),
        f"moves   {format_size(preview.moved_bytes)}, in about {format_duration(preview.seconds)}",
        f"copies  never fewer than {preview.copies_min}",
    ]
    if preview.is_queued:
        lines.append("starts  after the earlier changes; existing devices' space is checked then")
    if preview.shortage:
        lines.append(f"space   {preview.shortage}")
    rows = [
        (
            one.device,
            format_size(one.total_bytes),
            f"{one.used_bytes / one.total_bytes:.0%}",
            f"{one.used_bytes_after / one.total_bytes:.0%}",
        )
        for one in preview.devices
    ]
    if rows:
        header = "DEVICE", "SIZE", "USED NOW", "USED AFTER"
        lines += table_lines(header, rows, right=header[1:])
    click.echo("\n".join(lines))


def _say(as_json: bool, line: str) -> None:
    click.echo(line, err=as_json)


def _run(data: Path, work: Callable[[Running], Awaitable[None]], timeout_s: float) -> None:
    from storage.node.running import run_on_cloud

    run_on_cloud(data, work, timeout_s)
