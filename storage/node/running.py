"""Gives a command access to a running cloud, through an engine of its own beside the cloud's."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import trio

from atoll import log
from atoll.config import Config, LogSettings, load_config
from atoll.config.cluster_settings import inherit
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.registry import load_registry
from atoll.supervisor.lock import holder
from atoll.supervisor.node_list import read_nodes
from atoll.together import together
from atoll.world import World, real_world
from storage.model.errors import StoreError
from storage.model.index import IndexFailedError
from storage.node.node import Node, open_node
from storage.node.site_record import SiteGuard

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Running:
    """A node of a running cloud.

    Attributes:
        world: the real one.
        data: folder of the node.
        config: the configuration as the node would read it now.
        node: the open node.
    """

    world: World
    data: Path
    config: Config
    node: Node


def read_config(data: Path) -> Config:
    """Return the configuration in a node's folder, or in the one above, with the cluster's."""
    paths = [folder / DataFolder(data).config_file.name for folder in (data, data.parent)]
    path = next((one for one in paths if one.exists()), None)
    own = load_config(path, sections=load_registry().CONFIG_SECTIONS)
    return inherit(own, real_world().disk, data).config


def keep_quiet(world: World) -> None:
    """Let a command show errors only, and not what the engine writes to a cloud's log."""
    log.configure(LogSettings(level="error", format="text"), "atoll", world.clock)


def find_node(data: Path) -> DataFolder:
    """Return the folder of a running node: the given one, or one of several nodes in it.

    Raises:
        OperatorError: no node is running.
    """
    folder = DataFolder(data.absolute())
    several = [folder.node(index) for index in range(len(read_nodes(folder.nodes)))]
    for one in several or [folder]:
        if holder(one.lock) is not None:
            return one
    raise NotRunningError(folder.root)


async def _follow_encryption(node: Node) -> None:
    """Encrypt what a command writes if the running node does, which may be due to a flag."""
    with suppress(ConnectionError, trio.TooSlowError, KeyError):
        settings = (await node.features.ask("config"))["settings"]
        node.store.encryption.is_default |= settings["storage"]["object_encryption"]


def run_on_cloud(
    data: Path, work: Callable[[Running], Awaitable[T]], timeout_s: float = math.inf
) -> T:
    """Run a function on a running cloud.

    Args:
        data: its folder.
        work: the function; what it started in the cloud may continue after the timeout.
        timeout_s: for everything.

    Raises:
        OperatorError: no node is running, it does not answer in time, or `work` raised this.
    """
    folder = find_node(data)
    config = read_config(folder.root)
    world = real_world()
    keep_quiet(world)

    async def main() -> tuple[list[T], OperatorError | StoreError | None]:
        """Return the result or the error; raised through the nursery, it would become a group."""
        async with together(), open_node(world, folder.root, config) as node:
            node.store.guard = SiteGuard(node.store).check
            await node.peers.meet_all()
            await _follow_encryption(node)
            try:
                with trio.move_on_after(timeout_s):
                    return [await work(Running(world, folder.root, config, node))], None
                return [], OperatorError(
                    f"not done within {timeout_s:g} s; what was begun goes on, see atoll status"
                )
            except (OperatorError, StoreError) as error:
                return [], error

    try:
        done, failure = trio.run(main)
    except IndexFailedError as error:
        raise OperatorError(f"the cloud on {folder.root} cannot be read: {error}") from error
    if isinstance(failure, StoreError):
        raise OperatorError(f"the cloud on {folder.root} does not answer: {failure}") from failure
    if failure is not None:
        raise failure
    return done[0]
