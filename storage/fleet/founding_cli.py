"""``atoll cluster init``, ``atoll cluster token`` and ``atoll node join``."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from atoll.commands import data_option
from atoll.config.settings import DEVICE_CLASSES, DeviceSettings
from atoll.errors import OperatorError

if TYPE_CHECKING:  # imported when a command runs, so that `atoll --help` is fast
    from atoll.config import Config
    from storage.node.founding import NewNode

F = TypeVar("F", bound=Callable[..., None])

LISTEN = "0.0.0.0:8080"
"""Where a node serves S3 and Swift if it has no address of its own for that."""

_NODE_OPTIONS = (
    click.option(
        "--address",
        default="",
        metavar="HOST[:PORT]",
        help="Where other nodes reach this one; by default this machine's address, and port 6201.",
    ),
    click.option("--name", default="", help="Name of the node; by default the host name."),
    click.option(
        "--listen",
        default="",
        metavar="HOST:PORT",
        help="Address of S3 and Swift; by default the host of --address, and port 8080.",
    ),
    click.option(
        "--devices",
        type=click.IntRange(0, 1024),
        default=1,
        show_default=True,
        help="Devices of this node.",
    ),
    click.option(
        "--device-class",
        "classes",
        type=click.Choice(DEVICE_CLASSES),
        multiple=True,
        help="Class of the devices; once for all, or once for each. Detected by default.",
    ),
    click.option(
        "--zone",
        type=click.IntRange(min=0),
        default=0,
        help="Failure zone; by default one of its own.",
    ),
    click.option(
        "--no-compute", is_flag=True, help="Do not run servers, routers or their agents here."
    ),
)


def _node_options(command: F) -> F:
    for option in reversed(_NODE_OPTIONS):
        command = option(command)
    return command


@click.command()
@data_option
@_node_options
@click.option(
    "--policy",
    "policies",
    multiple=True,
    default=("3",),
    help='Storage policy: "3" copies, or "ec:4+2"; may be repeated.',
)
@click.option("--no-tls", is_flag=True, help="Do not encrypt the traffic between nodes.")
@click.option("--preview", is_flag=True, help="Show what would change; do nothing.")
def init(data: Path, name: str, policies: tuple[str, ...], no_tls: bool, **options: Any) -> None:
    """Create the first node of a cluster in DIR, and show how others join.

    A stopped cloud that plain `atoll up` created becomes that node, with all its data.
    """
    from atoll.control.location import Member, write_member
    from atoll.world import real_world
    from storage.data_folder import StorageFolder
    from storage.fleet.growth_cli import copies_in, grow
    from storage.node.founding import found_cluster, refuse_used_folder
    from storage.node.growth import Growth, is_standalone
    from storage.node.join_token import create_token
    from storage.node.roster import check_name
    from storage.node.running import read_config

    name = name and check_name(name)
    os.umask(0o077)
    world, folder = real_world(), StorageFolder(data.absolute())
    config = read_config(folder.root)
    options["devices"] = max(1, options["devices"])
    node = _new_node(config, [folder.device(one) for one in range(options["devices"])], options)
    # Scripts written for releases pass HOST:PORT, and rely on the defaults and output of those.
    is_released_form = options["address"] == node.address
    choices = {"uses_tls": not no_tls, "saves_listen": not is_released_form}
    is_host, is_preview = not options["no_compute"], options["preview"]
    if is_standalone(world.disk, folder):
        growth = Growth(
            node=node, name=name, copies=copies_in(policies), is_host=is_host, **choices
        )
        grow(world.disk, folder, config, growth, is_preview=is_preview)
    elif is_preview:
        refuse_used_folder(world, folder)
        click.echo(f"a new, empty cluster would start in {folder.root}, at {node.address}")
    else:
        found_cluster(world, folder, config, node, policies, name, **choices)
        write_member(world.disk, folder.root, Member(name or os.uname().nodename, is_host=is_host))
    if is_preview:
        return
    word = create_token(world, folder.root)
    flags = f"--listen {options['listen'] or LISTEN}" if is_released_form else "--detach"
    click.echo(f"start it  {_start_command(data, flags)}")
    click.echo(f"others    atoll node join {word}")
    if is_released_form:
        click.echo(f"or, for storage only  atoll node join {node.address} --token {word}")


@click.command()
@data_option
@click.option(
    "--lifetime",
    type=click.IntRange(1, 366 * 86_400),
    metavar="SECONDS",
    help="How long the token is valid; by default a day.",
)
def token(data: Path, lifetime: int | None) -> None:
    """Show a token with which nodes join through this one. Treat it like a password.

    Before `atoll upgrade finish`, it contains the cluster's secrets, and does not expire.
    """
    from atoll.world import real_world
    from storage.node.join_token import create_token

    click.echo(create_token(real_world(), data.absolute(), lifetime))


@click.command()
@click.argument("target", metavar="TOKEN", default="")
@data_option
@click.option("--token", default="", envvar="ATOLL_TOKEN", help="The token, instead of TOKEN.")
@_node_options
@click.option("--no-standby", is_flag=True, help="Never run the services here.")
@click.option(
    "--weight", type=float, help="Fixed weight of each device; by default it follows the size."
)
def join(
    target: str, data: Path, token: str, name: str, weight: float | None, **options: Any
) -> None:
    """Create a node in DIR that joins a cluster. TOKEN is the output of `atoll cluster token`.

    The node stores data, is a standby for the services, and runs servers if it has QEMU. With the
    HOST:PORT of a node in the place of TOKEN, and --token, it joins only the store.
    """
    import trio

    from atoll.config import DeviceSettings
    from atoll.control.location import Member, write_member
    from atoll.crypto.node_tls import NodesSettings
    from atoll.feature_record import extend_record
    from atoll.world import real_world
    from storage.data_folder import StorageFolder
    from storage.device.index_home import choose_parent
    from storage.device.space import measure_new_folder
    from storage.node.endpoints import check_own
    from storage.node.founding import refuse_used_folder, settle_in
    from storage.node.join_token import read_token, seed_of
    from storage.node.joining import join_cluster
    from storage.node.roster import check_name
    from storage.node.running import keep_quiet, read_config

    is_store_only = ":" in target
    token = token if is_store_only else target or token
    if not token:
        raise OperatorError("the token is missing; atoll cluster token shows it on any node")
    if is_store_only and (options["no_standby"] or options["no_compute"]):
        raise OperatorError("--no-standby and --no-compute need the form: atoll node join TOKEN")
    name = name and check_name(name)
    os.umask(0o077)
    world, folder = real_world(), StorageFolder(data.absolute())
    keep_quiet(world)
    refuse_used_folder(world, folder)
    parsed = read_token(token)
    seed = target if is_store_only else seed_of(parsed)
    config = read_config(folder.root)
    choose_parent(world.disk, config[DeviceSettings].index_folders)
    node = _new_node(config, [folder.devices] * options["devices"], options, seed)
    if not is_store_only:
        check_own(node.address, seed)
    space = measure_new_folder(world, folder.root) if weight is None else None
    node = node if weight is None else replace(node, weight=weight)
    desired_name = "" if is_store_only else check_name(name or os.uname().nodename)
    cluster, identity, welcome = trio.run(
        join_cluster,
        world,
        parsed,
        seed,
        node,
        click.echo,
        config[NodesSettings],
        space,
        desired_name,
    )
    choose_parent(world.disk, config[DeviceSettings].index_folders, welcome.features)
    if is_store_only:
        identity = replace(identity, name=name)
    else:  # first, because a node without its roles would start services of its own
        identity = replace(identity, listen=node.listen)
        world.disk.make_folder(folder.root)
        member = Member(identity.name, not options["no_standby"], not options["no_compute"])
        write_member(world.disk, folder.root, member)
    rings, users, numbers = welcome.rings, welcome.users, welcome.devices
    settle_in(world, folder, config, cluster, identity, rings, users, numbers)
    extend_record(world.disk, folder.root, welcome.features)
    shown = identity.number if is_store_only else f"{identity.name} ({identity.address})"
    click.echo(f"node {shown} has joined; its devices are filled once it runs")
    flags = f"--listen {options['listen'] or LISTEN}" if is_store_only else "--detach"
    click.echo(f"start it  {_start_command(data, flags)}")


def _new_node(
    config: Config, folders: list[Path], options: dict[str, Any], seed: str = ""
) -> NewNode:
    """Return the node that the options describe, with its devices in or below `folders`."""
    from storage.node.endpoints import front_address, node_address
    from storage.node.founding import NewNode
    from storage.placement.device_classes import choose_classes

    address = node_address(options["address"], seed)
    return NewNode(
        address=address,
        listen=front_address(options["listen"], address),
        devices=len(folders),
        zone=options["zone"],
        classes=choose_classes(options["classes"] or config[DeviceSettings].classes, folders),
    )


def _start_command(data: Path, flags: str) -> str:
    return f"atoll up --data {shlex.quote(str(data))} {flags}"
