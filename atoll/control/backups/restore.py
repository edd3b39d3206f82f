"""Restores the services' tables from a copy; the services then run on the node that restored them.

1. The services of this node stop, if it has any.
2. The copy is written beside the present tables, and begins a new epoch.
3. It replaces the present tables, which are kept as `sql.before`.
4. The node starts the services and announces itself in the store. Services on other nodes then
   stop, and all nodes use the services of this one.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import trio

from atoll.cluster import secret_of
from atoll.config import Config
from atoll.control.backups.repository import Copy, Repository, time_of
from atoll.control.epoch import renew
from atoll.control.location import (
    FILE_NAME,
    HERE,
    NOWHERE,
    SERVICE,
    Home,
    LocationRecords,
    read_home,
    write_home,
)
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.object_store import ObjectStore
from atoll.sealer import UnsealError
from atoll.sql import DatabaseSettings
from atoll.sql.opening import FOLDER
from atoll.supervisor.answer import ask
from atoll.supervisor.policy import Phase
from atoll.world import World

START_S_MAX = 60.0
LOOK_INTERVAL_S = 0.1
ROLE = "control"
BEFORE = f"{FOLDER}.before"


@dataclass(frozen=True, slots=True)
class Site:
    """The node that the tables are restored to.

    Attributes:
        world: provides disk and network.
        data: the data folder.
        config: the settings.
        store: the object store of the running cloud.
    """

    world: World
    data: Path
    config: Config
    store: ObjectStore

    def repository(self) -> Repository:
        """Return the shelf with the copies."""
        secret = secret_of(self.data, self.world)
        return Repository(self.store.service(SERVICE), secret, self.world)


async def find_copy(repository: Repository, before: datetime | None) -> Copy:
    """Return the newest copy, or the newest one that is not younger than a moment.

    Raises:
        OperatorError: there is no such copy.
    """
    names = await repository.names()
    if before is not None:
        names = [name for name in names if time_of(name) <= before.timestamp() * 1000]
    if not names:
        when = "" if before is None else f" from before {before.isoformat(' ', 'seconds')}"
        raise OperatorError(f"the store has no copy of the services' tables{when}")
    return await repository.read(max(names, key=time_of))


async def restore(site: Site, before: datetime | None, tell: Callable[[str], None]) -> None:
    """Restore a copy and run the services on this node.

    On cancel: the former tables still exist, but it may take another restore to start the services.

    Args:
        site: the node to restore to.
        before: a moment; the newest copy that is not younger than this is restored.
        tell: shows a line to the operator.

    Raises:
        OperatorError: there is no such copy, or the services do not start.
    """
    disk, data = site.world.disk, site.data
    if site.config[DatabaseSettings].url:
        raise OperatorError(
            "the tables are in the database of database.url; restore them there, while no services "
            "run, and then tell the cloud with: atoll control renew"
        )
    try:
        repository = site.repository()
        copy = await find_copy(repository, before)
        made = datetime.fromtimestamp(copy.time_ms / 1000, UTC)
        tell(f"copy of {made:%Y-%m-%d %H:%M:%S} UTC, {len(copy.pieces)} pieces")
        fresh = DataFolder(data).run / "restored"
        _clear(site, fresh / FOLDER)
        disk.make_folder(fresh / FOLDER)
        await repository.bring(copy, fresh / FOLDER)
        disk.sync_folder(fresh / FOLDER)
        newest = await LocationRecords(site.store.service(SERVICE)).newest()
    except (Failure, UnsealError, ValueError) as error:
        raise OperatorError(f"the copy cannot be read: {error}") from error
    note = read_home(disk, data)
    over = max(copy.epoch, *(home.epoch for home in (note, newest) if home is not None), 0)
    reason = f"restored the copy of {made}"
    epoch = await renew(DatabaseSettings(), fresh, site.world, reason, above=over)
    status = await ask(site.world.network, DataFolder(data).socket, "status")
    ran_here = any(role["role"] == ROLE for role in status["roles"])
    await _plan(site, Home(over, NOWHERE), is_there=False)
    _clear(site, data / BEFORE)
    if disk.entries(data / FOLDER):
        disk.rename(data / FOLDER, data / BEFORE)
    disk.rename(fresh / FOLDER, data / FOLDER)
    disk.sync_folder(data)
    # If the services already ran here by the settings, the settings keep deciding.
    await _plan(site, None if ran_here and note is None else Home(epoch, HERE), is_there=True)
    tell(f"epoch {epoch} begins; the services run on this node")


async def _plan(site: Site, home: Home | None, *, is_there: bool) -> None:
    """Have the supervisor start or stop the services; return when it has.

    Raises:
        OperatorError: the supervisor does not get there.
    """
    if home is None:
        site.world.disk.unlink(site.data / FILE_NAME)
    else:
        write_home(site.world.disk, site.data, home)
    network, socket = site.world.network, DataFolder(site.data).socket
    answer = await ask(network, socket, "plan")
    with trio.move_on_after(START_S_MAX):
        while "refused" not in answer:
            phases = [role["phase"] for role in answer["roles"] if role["role"] == ROLE]
            if phases == ([Phase.RUNNING.value] if is_there else []):
                return
            await trio.sleep(LOOK_INTERVAL_S)
            answer = await ask(network, socket, "status")
        raise OperatorError(f"the services cannot be planned: {answer['refused']}")
    word = "start" if is_there else "stop"
    raise OperatorError(f"the services did not {word} within {START_S_MAX:g} s; see the log")


def _clear(site: Site, folder: Path) -> None:
    for name in site.world.disk.entries(folder):
        site.world.disk.unlink(folder / name)
