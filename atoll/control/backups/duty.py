"""The duty that copies the services' tables to the store, and notices when they have moved away."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import trio

from atoll.bus import BusSettings
from atoll.control.backups.repository import Repository
from atoll.control.chassis import Chassis
from atoll.control.commit_log import ActiveLog
from atoll.control.location import SERVICE, Home, LocationRecords, write_home
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.data_folder import DataFolder
from atoll.failures import ConflictError
from atoll.log import get_logger
from atoll.reconciler import Report
from atoll.roles import RoleContext
from atoll.sql import DatabaseSettings
from atoll.sql.opening import FOLDER
from atoll.sql.snapshot import fingerprint, staging, take_snapshot
from atoll.supervisor.answer import ask
from atoll.world import World, wall_ms

START_DELAY_S = 5.0
"""Delay of the first copy, so that opening the store does not slow down the start of a cloud."""

log = get_logger()


class BackupDuty:
    """Copies the tables whenever they have changed.

    Args:
        world: provides disk and threads.
        data: the data folder.
        repository: stores the copies.
        homes: tells which node runs the services.
        here: this node, as announced to the other nodes.
        is_first: whether the tables were never restored from a copy.
        days: how long copies are kept.
        leave: called with the new home when another node has taken over the services.
        commit_log: while it is on, the copies are its checkpoints.
        has_several_nodes: whether another node could restore the tables, and store copies.
    """

    def __init__(
        self,
        world: World,
        data: Path,
        repository: Repository,
        homes: LocationRecords,
        here: Home,
        is_first: bool,
        days: int,
        leave: Callable[[Home], Awaitable[None]],
        commit_log: ActiveLog | None = None,
        has_several_nodes: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        self._world = world
        self._data = data
        self._repository = repository
        self._homes = homes
        self._here = here
        self._is_first = is_first
        self._days = days
        self._leave = leave
        self._commit_log = commit_log
        self._has_several_nodes = has_several_nodes
        self._copied: tuple[tuple[int, int], ...] = ()
        self._begins_at = trio.current_time() + START_DELAY_S

    async def run_once(self) -> Report:
        """Copy the tables, unless nothing has changed since the last copy."""
        await trio.sleep_until(self._begins_at)
        newest = await self._homes.newest()
        if newest is not None and newest.epoch > self._here.epoch:
            log.warning("the services were restored on another node", url=newest.url)
            await self._leave(newest)
            return {"is_superseded": True}
        is_logged = self._commit_log is not None and self._commit_log.is_on
        if self._is_first and not is_logged and await self._is_stray():
            log.warning(
                "database backup skipped: the store has backups of a different database; start "
                "this node with --services storage, or make its database the cluster's with: "
                "atoll control renew"
            )
            return {"is_stray": True}
        if not self._is_first and newest != self._here:
            await self._homes.announce(self._here)
        if self._commit_log is None:
            return await self._copy()
        async with self._commit_log.copying:
            return await (self._commit_log.checkpoint() if self._commit_log.is_on else self._copy())

    async def _copy(self) -> Report:
        files = sorted((self._data / FOLDER).glob("*.sqlite"))
        state = await self._world.threads.run(fingerprint, files)
        if state == self._copied:
            return {"is_unchanged": True}
        with staging(self._world.disk, self._data / FOLDER) as folder:
            time_ms = wall_ms(self._world.clock)
            await self._world.threads.run(take_snapshot, files, folder)
            copy = await self._repository.put(
                folder, self._here.epoch, self._days, time_ms, self._confirm_alone
            )
        self._copied = state
        return {"files": len(copy.files), "pieces": len(copy.pieces)}

    async def _confirm_alone(self) -> None:
        """Refuse deletions once a node has joined, because only the commit log fences them then."""
        if self._has_several_nodes and await self._has_several_nodes():
            raise ConflictError("Old copies of the tables are kept until the commit log starts.")

    async def _is_stray(self) -> bool:
        """Return whether the store has copies of other tables than these."""
        own = f"{self._here.epoch:012}-"
        return any(not name.startswith(own) for name in await self._repository.names())


def copy_tables(context: RoleContext, chassis: Chassis, url: str) -> None:
    """Copy the tables from now on, if they are our own SQLite files.

    Args:
        context: the control process's context.
        chassis: provides duties, store and epoch.
        url: the address of all services, for other machines.
    """
    settings, world, data = context.config[DatabaseSettings], context.world, context.data
    if settings.url or not settings.copy_interval_s:
        return
    account = chassis.store.service(SERVICE)
    duty = BackupDuty(
        world,
        data,
        Repository(account, ClusterSecret(data, world), world),
        LocationRecords(account),
        Home(chassis.epoch, url, context.config[BusSettings].listen),
        chassis.is_first_epoch,
        settings.copy_days,
        partial(_leave, world, data),
        chassis.commit_log,
        chassis.store.has_several_nodes,
    )
    chassis.duties.add("copies", duty.run_once, interval_s=settings.copy_interval_s)


async def _leave(world: World, data: Path, home: Home) -> None:
    """Have the supervisor stop the services of this node and use those that run elsewhere."""
    write_home(world.disk, data, home)
    await ask(world.network, DataFolder(data).socket, "plan")
