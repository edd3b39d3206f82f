"""The agent as a unit of its own: root runs it for a cloud whose other processes are a user's.

The data folder is that user's too. So nothing is written there, and no setting is read from there.
"""

from __future__ import annotations

import os
import signal
import stat
from pathlib import Path

import trio

from atoll import log
from atoll.cluster import read_cluster
from atoll.config import Config, LogSettings, load_config
from atoll.errors import OperatorError
from atoll.roles import RoleContext
from atoll.supervisor.lock import HeldError, Lock
from atoll.world import World
from net.agent.process import main
from net.preflight import lack_of_programs
from net.protocol.host_names import run_folder, unit_lock

NAME = "net"


def root_config(path: Path) -> Config:
    """Return the settings in a file of root's; without the file, the defaults.

    Raises:
        OperatorError: another user can change it, and so could hand any interface to guests.
    """
    if not path.exists():
        return Config()
    real = path.resolve()
    for one in (real, *real.parents):
        found = one.stat()
        is_sticky = one.is_dir() and found.st_mode & stat.S_ISVTX
        if found.st_uid or (found.st_mode & (stat.S_IWGRP | stat.S_IWOTH) and not is_sticky):
            raise OperatorError(f"{path}: others than root can change {one}")
    return load_config(real)


def run_unit(data: Path, config: Config, world: World) -> None:
    """Look after a cloud's networks until a signal ends this; the networks stay.

    Raises:
        OperatorError: there is no cloud, another agent looks after it, or this host cannot have
            networks.
    """
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        raise OperatorError(f"{data}: there is no cloud yet; start it first: atoll up")
    if os.geteuid():
        raise OperatorError("only root can make networks")
    if lack := lack_of_programs():
        raise OperatorError(lack)
    os.umask(0o022)  # by the lock, others see that there is an agent
    log.configure(config[LogSettings], NAME, world.clock)
    run_folder(cluster.cluster_id).mkdir(parents=True, exist_ok=True)
    try:
        lock = Lock(unit_lock(cluster.cluster_id))
    except HeldError as error:
        raise OperatorError(f"an agent runs already: process {error.pid}") from error
    try:
        trio.run(_live, RoleContext(config=config, data=data, world=world, name=NAME))
    finally:
        lock.release()


async def _live(context: RoleContext) -> None:
    """Run the agent until a signal comes."""
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(main, context)
            async for _ in signals:
                context.stopping.set()
                return
