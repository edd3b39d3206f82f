"""Restores the services' tables; the services then run on the node that restored them.

1. With a time, that time's copy is fetched.
2. The services stop. In a cluster this command holds the lease, so no standby takes over.
3. The newest tables are fetched. With a time, they are stored as a copy, so that the restore can be
   undone, and each service corrects its older tables from them (`atoll.restoration`).
4. The tables start a new epoch, and become the cluster's: by one write to the commit log or, on a
   lone node, by a rename. Until then, a failure changes nothing.
5. This node starts the services.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import trio

from atoll.config import Config
from atoll.control.backups.merging import format_report, merge_tables
from atoll.control.backups.newest import clear, fetch_newest
from atoll.control.backups.repository import Copy, Repository, time_of
from atoll.control.commit_log import CommitLog
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.epoch import record_recovery, renew
from atoll.control.failover.handover import suspend_services
from atoll.control.location import (
    FILE_NAME,
    HERE,
    NOWHERE,
    SERVICE,
    Home,
    LocationRecords,
    read_home,
    uses_lease,
    write_home,
)
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.crypto.sealer import UnsealError
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.object_store import ObjectStore
from atoll.registry import SERVICES, load
from atoll.sql import DatabaseError, DatabaseSettings
from atoll.sql.opening import FOLDER
from atoll.supervisor.answer import ask
from atoll.supervisor.policy import Phase
from atoll.times import format_time
from atoll.world import World
from atoll.world.ownership import share

START_S_MAX = 60.0
LOOK_INTERVAL_S = 0.1
ROLE = "control"
BEFORE = f"{FOLDER}.before"
REPORT = "restore-report.txt"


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

    @property
    def staged(self) -> Path:
        """Like a data folder with the tables that are being restored."""
        return DataFolder(self.data).run / "restored"

    def repository(self) -> Repository:
        """Return the copies in the store."""
        secret = ClusterSecret(self.data, self.world)
        return Repository(self.store.service(SERVICE), secret, self.world)


def format_copy_time(time_ms: int) -> str:
    """Return a copy's time, rounded up to the first second for which `--at` selects it."""
    return format_time(math.ceil(time_ms / 1000))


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


async def restore(
    site: Site,
    before: datetime | None,
    tell: Callable[[str], None],
    *,
    revives_access: bool = False,
    salvages: bool = False,
) -> None:
    """Restore the tables and run the services on this node.

    On cancel: the tables are the previous or the restored ones. On a lone node it may take another
    restore to start the services.

    Args:
        before: restore the newest copy from this time or earlier; None for the newest state.
        tell: shows a line to the operator.
        revives_access: whether access that was revoked after `before` comes back.
        salvages: whether to accept a commit log with gaps.

    Raises:
        OperatorError: there is no such copy, or the services do not start.
    """
    if site.config[DatabaseSettings].url:
        raise OperatorError(
            "the tables are in the database of database.url; restore them there, while no services "
            "run, and then run: atoll control renew"
        )
    for _, path in SERVICES.values():
        load(path)  # this blocks for seconds, in which the lease could not be renewed
    try:
        copy = None if before is None else await find_copy(site.repository(), before)
        if copy is not None:
            tell(f"copy of {format_copy_time(copy.time_ms)}, {len(copy.pieces)} pieces")
            clear(site.world.disk, site.staged / FOLDER)
            await site.repository().bring(copy, site.staged / FOLDER)
        async with _suspended(site):
            epoch = await _replace_tables(site, copy, tell, revives_access, salvages)
    except (DatabaseError, Failure, UnsealError, ValueError) as error:
        raise OperatorError(f"the tables cannot be restored: {error}") from error
    tell(f"epoch {epoch} begins; the services run on this node")


async def restore_survivor(site: Site, tell: Callable[[str], None]) -> None:
    """Run the services here after the store lost a majority, if it had their tables."""
    if site.config[DatabaseSettings].url:
        tell("the services' tables are in the database of database.url, and stay as they are")
    elif site.world.disk.entries(site.data / FOLDER) or await site.repository().names():
        await restore(site, None, tell, salvages=True)
    else:
        tell("no services were recovered: neither this node nor the store has their tables")


async def _replace_tables(
    site: Site, copy: Copy | None, tell: Callable[[str], None], revives_access: bool, salvages: bool
) -> int:
    """Take steps 3 and 4, and return the new epoch."""
    world, data, repository = site.world, site.data, site.repository()
    log = CommitLog(site.store, site.config, data, world)
    newest = site.staged if copy is None else site.staged.with_name("newest")
    folders = data / FOLDER, newest / FOLDER
    if salvages:
        await log.salvage(newest / FOLDER, tell)
    else:
        await fetch_newest(world, log, repository, *folders, tell, skips_damaged_log=bool(copy))
    lineage = await world.threads.run(read_lineage, newest / FOLDER)
    homes = read_home(world.disk, data), await LocationRecords(site.store.service(SERVICE)).newest()
    above = max(one.epoch for one in (lineage, copy, *homes) if one is not None)
    reason, report = "restored the newest tables", []
    if copy is not None:
        reason = f"restored the copy of {format_copy_time(copy.time_ms)}"
        undo_ms = (await repository.add(newest / FOLDER, above, None)).time_ms
        differences = await merge_tables(
            world, data, site.staged, newest, revives_access=revives_access
        )
        undo = f"atoll control restore --at {format_copy_time(undo_ms)} --revive-access"
        report = [*format_report(differences), f"to undo this restore: {undo}"]
        await trio.sleep(1)  # so that no later copy has the same time in seconds
    epoch = await renew(DatabaseSettings(), site.staged, world, reason, above=above)
    if salvages:
        await record_recovery(site.staged, world)
    if await log.publish(site.staged / FOLDER, epoch):
        clear(world.disk, site.staged / FOLDER)
    else:
        _install(site)
    if report:
        world.disk.replace(data / REPORT, "".join(f"{line}\n" for line in report).encode())
        for line in (*report, f"this report is also in {data / REPORT}"):
            tell(line)
    clear(world.disk, newest / FOLDER)
    return epoch


def _install(site: Site) -> None:
    """Make the staged tables this node's, and keep the present ones beside them."""
    disk, data = site.world.disk, site.data
    for name in disk.entries(site.staged / FOLDER):
        share(site.staged / FOLDER / name)  # the services cannot write what SQLite creates for root
    disk.sync_folder(site.staged / FOLDER)
    clear(disk, data / BEFORE)
    if disk.entries(data / FOLDER):
        disk.rename(data / FOLDER, data / BEFORE)
    disk.rename(site.staged / FOLDER, data / FOLDER)
    disk.sync_folder(data)


def _suspended(site: Site) -> AbstractAsyncContextManager[None]:
    """Stop the services everywhere while the block runs, and then run them on this node."""
    if uses_lease(site.config, site.world.disk, site.data):
        return suspend_services(site.world, site.data, site.config, site.store)
    return _suspended_here(site)


@asynccontextmanager
async def _suspended_here(site: Site) -> AsyncIterator[None]:
    """Stop a lone node's services. After a failure they run again if they did before."""
    home = read_home(site.world.disk, site.data)
    status = await ask(site.world.network, DataFolder(site.data).socket, "status")
    ran_here = any(role["role"] == ROLE for role in status["roles"])
    epoch = home.epoch if home else 0
    await _plan(site, Home(epoch, NOWHERE), is_there=False)
    try:
        yield
    except Exception:
        await _plan(site, home, is_there=ran_here)
        raise
    # If the services already ran here by the settings, the settings keep deciding.
    await _plan(site, None if ran_here and home is None else Home(epoch, HERE), is_there=True)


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
