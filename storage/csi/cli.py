"""``atoll csi``: the processes of the CSI driver."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from atoll.errors import OperatorError
from storage.volume.cli_context import remote_options

if TYPE_CHECKING:
    import trio

    from atoll.world import World
    from storage.volume.client import VolumeClient

_PATH = click.Path(path_type=Path)
_socket_option = click.option("--socket", type=_PATH, required=True, help="Where to serve CSI.")
_state_option = click.option(
    "--state",
    type=_PATH,
    default="/run/atoll-csi",
    show_default=True,
    help="Folder that the node service and the connector share.",
)


@click.group("csi")
def csi_group() -> None:
    """Run the CSI driver, which provides volumes to Kubernetes."""


@csi_group.command()
@_socket_option
@remote_options
def controller(socket: Path, **remote: Any) -> None:
    """Create, attach, expand and snapshot volumes."""

    async def start(world: World, nursery: trio.Nursery) -> None:
        from storage.csi.controller import Controller
        from storage.csi.identity import Identity
        from storage.csi.server import serve

        service = Controller(_client(world, **remote))
        services = {"csi.v1.Identity": Identity(), "csi.v1.Controller": service}
        await nursery.start(serve, socket, services)

    _run(start)


@csi_group.command()
@_socket_option
@click.option("--name", required=True, help="The node's name, unique among the pool's users.")
@click.option("--register", type=_PATH, help="Socket to create in the kubelet's plugins_registry.")
@_state_option
def node(socket: Path, name: str, register: Path | None, state: Path) -> None:
    """Format and mount this node's volumes. They stay mounted when it stops."""

    async def start(world: World, nursery: trio.Nursery) -> None:
        from storage.csi.arguments import node_id_for
        from storage.csi.identity import Identity, Registration
        from storage.csi.node import Node
        from storage.csi.server import serve

        service = Node(world.network, node_id_for(name), state)
        await nursery.start(serve, socket, {"csi.v1.Identity": Identity(), "csi.v1.Node": service})
        if register:
            services = {"pluginregistration.Registration": Registration(socket)}
            await nursery.start(serve, register, services)

    if not name:
        raise click.UsageError("--name cannot be empty")
    _run(start)


@csi_group.command()
@remote_options
@_state_option
def connector(state: Path, **remote: Any) -> None:
    """Connect this node's block devices to the cluster. All of their I/O passes through it."""

    async def start(world: World, nursery: trio.Nursery) -> None:
        from atoll.linux import set_io_flusher
        from atoll.log import get_logger
        from storage.csi.connector import Connector

        client = _client(world, **remote)
        try:
            set_io_flusher()  # before any thread or program starts, so that they inherit it
        except OSError as error:
            get_logger().warning(
                "cannot set PR_SET_IO_FLUSHER; I/O may deadlock when memory is short",
                reason=str(error),
            )
        nursery.start_soon(Connector(world, client, state, nursery).run)

    _run(start)


def _client(
    world: World, endpoint: str | None, token_file: Path | None, ca_file: Path | None
) -> VolumeClient:
    from storage.volume.remote.client import RemoteClient, read_token

    if endpoint is None:
        raise click.UsageError("--endpoint is required")
    token = read_token(token_file)
    # A file is read for each request, so that the token can be replaced without a restart.
    current = partial(read_token, token_file) if token_file else partial(str, token)
    return RemoteClient(world, endpoint, current, ca_file)


def _run(start: Callable[[World, trio.Nursery], Awaitable[None]]) -> None:
    """Start tasks, and run them until SIGTERM or SIGINT."""
    import trio

    from atoll.config.settings import LogSettings
    from atoll.log import configure
    from atoll.together import together
    from atoll.world import real_world

    async def main() -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
            async with together() as nursery:
                await start(world, nursery)
                await anext(signals)
                nursery.cancel_scope.cancel()

    world = real_world()
    configure(LogSettings(), "csi", world.clock)
    os.umask(0o077)
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"  # children only execute other programs
    try:
        trio.run(main)
    except ModuleNotFoundError as error:
        raise OperatorError(
            f"{error}; install Atoll with its extra: pip install '.[csi]'"
        ) from error
