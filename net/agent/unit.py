"""Runs the network agent as a separate root service, for a cloud that an ordinary user runs.

That user owns the data folder, so the agent writes nothing there and reads no settings from it.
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
from atoll.errors import NotRunningError, OperatorError
from atoll.roles import RoleContext
from atoll.supervisor.lock import HeldError, Lock
from atoll.world import World
from net.agent.process import main
from net.preflight import check_programs
from net.protocol.host_names import run_folder, unit_lock

NAME = "net"


def root_config(path: Path) -> Config:
    """Load the settings from a file that only root can change; the defaults if it is missing.

    Raises:
        OperatorError: another user can change the file, and so could give guests any interface.
    """
    if not path.exists():
        return Config()
    real = path.resolve()
    for one in (real, *real.parents):
        status = one.stat()
        is_sticky = one.is_dir() and status.st_mode & stat.S_ISVTX
        if status.st_uid or (status.st_mode & (stat.S_IWGRP | stat.S_IWOTH) and not is_sticky):
            raise OperatorError(f"{path}: users other than root can change {one}")
    return load_config(real)


def run_unit(data: Path, config: Config, world: World) -> None:
    """Run the agent until SIGTERM or SIGINT. The networks keep working afterwards.

    Raises:
        OperatorError: there is no cloud, its agent is already running, or this host cannot support
            networks.
    """
    cluster = read_cluster(world.disk, data)
    if cluster is None:
        raise NotRunningError(data)
    if os.geteuid():
        raise OperatorError("only root can create networks")
    if problem := check_programs():
        raise OperatorError(problem)
    os.umask(0o022)  # other users read the lock to detect the agent
    log.configure(config[LogSettings], NAME, world.clock)
    run_folder(cluster.cluster_id).mkdir(parents=True, exist_ok=True)
    try:
        lock = Lock(unit_lock(cluster.cluster_id))
    except HeldError as error:
        raise OperatorError(f"an agent is already running: process {error.pid}") from error
    try:
        trio.run(_live, RoleContext(config=config, data=data, world=world, name=NAME))
    finally:
        lock.release()


async def _live(context: RoleContext) -> None:
    """Run the agent until a signal arrives."""
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(main, context)
            async for _ in signals:
                context.stopping.set()
                return
