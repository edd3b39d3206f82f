"""The commands of ``atoll node`` that remove, rename and readdress nodes, and for maintenance."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from atoll.commands import data_option
from atoll.console import progress
from storage.fleet.device_cli import carry_out, force_option, preview_option, timeout_option
from storage.fleet.host_cli import empty_host

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from storage.node.roster import Roster
    from storage.node.running import Running

ROSTER_DEADLINE_S = 60.0


@click.command()
@data_option
@force_option
@timeout_option
def leave(data: Path, force: bool, timeout_s: float) -> None:
    """Move servers and data off the node in DIR, and report when it can be switched off."""
    from storage.fleet.removal import devices_of, plan_removal
    from storage.node.running import run_on_cloud

    async def run(running: Running) -> None:
        address, _ = await _find(running, None)
        if numbers := devices_of(running, address):  # a node that cannot leave stays a standby
            change = await plan_removal(running, numbers, click.echo, is_preview=True)
            if not force:
                (await change.preview()).check_fit()
        await _stop_being_standby(running)
        await _remove(running, None, force=force)
        click.echo("this node can be switched off, and its folder removed")

    empty_host(data)
    run_on_cloud(data, run, timeout_s)


@click.command()
@data_option
@click.argument("name")
@preview_option
@force_option
@timeout_option
def remove(data: Path, name: str, preview: bool, force: bool, timeout_s: float) -> None:
    """Remove the node with this NAME or address, even if it is dead; run it on any node.

    Its data is rebuilt on the other nodes. Unlike `leave`, this does not move servers.
    Its keys stay valid until `atoll cluster rotate-keys`.
    """
    from storage.node.running import run_on_cloud

    async def run(running: Running) -> None:
        if preview:
            await _preview_removal(running, name)
            return
        await _remove(running, name, force=force)
        click.echo(f"node {name} is removed; do not start it again with its old folder")

    run_on_cloud(data, run, timeout_s)


@click.command()
@data_option
@click.argument("mode", type=click.Choice(("on", "off")))
@click.argument("name", required=False)
def maintenance(data: Path, mode: str, name: str | None) -> None:
    """Begin or end the maintenance of the node NAME, by default the one in DIR.

    While any node is in maintenance, automatic repair starts no change of the rings.
    """
    is_on = mode == "on"
    shown = _edit(data, name, lambda roster, address: roster.set_maintenance(address, is_on=is_on))
    click.echo(f"node {shown} is {'in' if is_on else 'not in'} maintenance")


@click.command()
@data_option
@click.argument("name")
@click.argument("new_name")
def rename(data: Path, name: str, new_name: str) -> None:
    """Rename the node with this NAME or address."""
    _edit(data, name, lambda roster, address: roster.rename(address, new_name))
    click.echo(f"node {name} is now named {new_name}")


@click.command()
@data_option
@click.argument("new_address", metavar="HOST:PORT")
@click.option(
    "--peer",
    "peers",
    multiple=True,
    metavar="OLD=NEW",
    help="The old and new HOST:PORT of a node that moves at the same time; repeatable.",
)
def address(data: Path, new_address: str, peers: tuple[str, ...]) -> None:
    """Change the cluster address of the node in DIR, which must be stopped.

    The node informs the cluster at its next start. If several nodes move at once, give each of
    them the same list of --peer options.
    """
    from atoll.data_folder import DataFolder
    from atoll.errors import OperatorError
    from atoll.world import real_world
    from storage.node.addresses import set_address
    from storage.node.stopped import keep_stopped

    disk, data = real_world().disk, data.absolute()
    if DataFolder(data.parent).nodes.exists():
        raise OperatorError(f"{data}: the addresses of the nodes of atoll up --nodes are fixed")
    with keep_stopped(disk, data):
        set_address(disk, data, new_address, peers)
    click.echo(f"the node has the address {new_address} from its next start on")
    if not peers:
        click.echo("if other nodes move at the same time, repeat this with --peer OLD=NEW for each")


async def _stop_being_standby(running: Running) -> None:
    """Hand the services over for good, unless they would then run nowhere."""
    from atoll.control.failover.handover import set_standby
    from atoll.data_folder import DataFolder
    from atoll.status import failover_view
    from atoll.supervisor.answer import ask

    roles = (await ask(running.world.network, DataFolder(running.data).socket, "status"))["roles"]
    view = failover_view(role for role in roles if role["role"] == "control")
    if view is None or view["is_shared"]:
        return
    if view["is_active"] and not view["standbys"]:
        click.echo("no standby can take over the services; see atoll control standby --help")
    else:
        await set_standby(running.world, running.data, running.config, is_standby=False)


async def _find(running: Running, name: str | None) -> tuple[str, str]:
    """Return the address and the name of a node; None stands for this one."""
    from storage.fleet.registrar import current_roster, own_address

    node = running.node
    roster = await current_roster(node, os.uname().nodename)
    address = own_address(node) if name is None else roster.find(name, node.follower.rings.members)
    return address, roster.name(address)


def _edit(data: Path, name: str | None, edit: Callable[[Roster, str], Roster]) -> str:
    """Change a node's entry in the roster; return the name that the node had."""
    from storage.node.roster import change_roster
    from storage.node.running import run_on_cloud

    async def run(running: Running) -> str:
        address, shown = await _find(running, name)
        members = running.node.follower.rings.members
        with running.node.epochs.request():
            await change_roster(running.node.store, lambda one: edit(one.of(members), address))
        return shown

    return run_on_cloud(data, run, ROSTER_DEADLINE_S)


async def _preview_removal(running: Running, name: str) -> None:
    from storage.fleet.removal import devices_of, plan_removal

    address, shown = await _find(running, name)
    if numbers := devices_of(running, address):
        change = await plan_removal(running, numbers, click.echo, is_preview=True)
        await carry_out(change, {"node": shown}, is_preview=True, as_json=False)
    else:
        click.echo(f"node {shown} has no devices, so nothing moves")


async def _remove(running: Running, name: str | None, *, force: bool) -> None:
    from storage.fleet.proof import prove_whole
    from storage.fleet.removal import devices_of, forget_node, plan_removal

    address, _ = await _find(running, name)
    if numbers := devices_of(running, address):
        change = await plan_removal(running, numbers, click.echo)
        if not force:
            (await change.preview()).check_fit()
        await change.begin(force=force)
        with progress("Moving data"):
            await change.follow(click.echo)
    await forget_node(running, address)
    await prove_whole(running, click.echo)
