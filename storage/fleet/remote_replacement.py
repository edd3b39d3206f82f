"""Starts the replacement of a disk from any node, by asking the node that the disk is in."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from atoll.errors import OperatorError
from atoll.features import require
from atoll.world import DiskError
from storage.data_folder import StorageFolder
from storage.model.features import REMOTE_REPLACEMENT
from storage.node.running import Running
from storage.placement.node_file import rpc_address
from storage.rpc.connection import Reply
from storage.rpc.errors import CallRefusedError, RpcError
from storage.rpc.hello import announced_in
from storage.rpc.server import Handler
from storage.rpc.session import Session

if TYPE_CHECKING:
    from storage.fleet.devices import Replacement

REPLACE = "replace"
"""The method that takes a device's number and whether to only check, and returns a `Slot`."""
START_S = 3.0
"""How long a replacement is followed; the node's keeper finishes it afterwards."""
DEADLINE_S = 20.0


class Slot(NamedTuple):
    """The data folder of a device's node, and the mount point of the device."""

    data: str
    folder: str


async def start_replacement(running: Running, number: int, *, is_preview: bool) -> Slot:
    """Format a device's new disk and start filling it. A preview only checks the device.

    Raises:
        OperatorError: the device is unknown or works, its folder is not empty or not writable, or
            its node does not respond or is too old.
    """
    from storage.node.planning import known_device  # only now, because it loads numpy

    node = running.node
    known_device(node.follower.rings, number)
    device = node.follower.rings.devices[number]
    if node.identity.owns(device):
        return await _start_here(running, number, is_preview)
    address = rpc_address(device)
    try:
        peer = node.peers.known[address].peer
        require([REMOTE_REPLACEMENT], {address: announced_in(await peer.meet(DEADLINE_S))})
        return Slot(*(await peer.call(REPLACE, (number, is_preview), DEADLINE_S)).value)
    except CallRefusedError as error:
        raise OperatorError(f"the node at {address} refuses: {error}") from error
    except (KeyError, RpcError) as error:
        raise OperatorError(f"the node at {address} does not respond") from error


def _prepare(running: Running, number: int) -> Replacement:
    """Runs in a thread, so that the worker keeps answering while numpy is imported."""
    from storage.fleet.devices import Replacement

    return Replacement(running, number)


async def _start_here(running: Running, number: int, is_preview: bool) -> Slot:
    scope = trio.CancelScope()

    def on_formatted(_line: str) -> None:
        scope.deadline = trio.current_time() + START_S

    try:
        replacement = await running.world.threads.run(_prepare, running, number)
        if not is_preview:
            with scope:
                await replacement.carry_out(on_formatted)
    except DiskError as error:  # such as a new disk that only root may write to
        raise OperatorError(f"the new disk cannot be used: {error}") from error
    data = running.data.absolute()
    return Slot(str(data), str(StorageFolder(data).device(number)))


def replacement_handlers(running: Running) -> dict[str, Handler]:
    """Return the handler for other nodes' calls."""
    return {REPLACE: Handler(partial(_handle, running))}


async def _handle(
    running: Running, _session: Session, arguments: tuple[Any, ...], _data: bytes | memoryview
) -> Reply:
    number, is_preview = arguments
    try:
        return Reply(tuple(await _start_here(running, number, is_preview)))
    except (OperatorError, OSError, trio.TooSlowError) as error:
        raise CallRefusedError(str(error)) from error
