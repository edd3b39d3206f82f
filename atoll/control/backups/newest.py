"""Finds the newest sound state of the services' tables, while no node runs the services."""

from __future__ import annotations

import sqlite3
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from atoll.control.backups.repository import Repository, time_of
from atoll.control.commit_log import CommitLog, DamagedLogError
from atoll.control.commit_log.lineage import read_lineage
from atoll.errors import OperatorError
from atoll.sql import DatabaseError
from atoll.sql.journal import AHEAD_NAME
from atoll.sql.snapshot import take_snapshot
from atoll.times import format_time_ms
from atoll.world import Disk, World

COPIES_TRIED_MAX = 100


async def fetch_newest(
    world: World,
    log: CommitLog,
    repository: Repository,
    local: Path,
    folder: Path,
    warn: Callable[[str], None],
    *,
    skips_damaged_log: bool,
) -> None:
    """Write the newest tables into a folder: those of the commit log, of this node, or of a copy.

    Args:
        local: this node's folder of tables.
        warn: is called if changes may be missing, because only a copy is left.
        skips_damaged_log: whether to fall back to a copy then. Some node may still have newer
            tables, which only the operator may give up.

    Raises:
        OperatorError: nothing sound is left, or the log is damaged.
    """

    async def from_log() -> bool:
        if not await log.is_ready():
            return await from_node()
        if AHEAD_NAME in world.disk.entries(local):
            if await is_usable(from_node):
                return True
            warn("this node's tables are damaged; changes made while it was stopped are lost")
            clear(world.disk, folder)
        try:
            await log.rebuild(folder)
            if await is_sound():
                return True
        except (DatabaseError, sqlite3.Error) as error:
            raise DamagedLogError(f"this node cannot rebuild its tables: {error}") from error
        raise DamagedLogError("SQLite finds damage in its tables")

    async def from_node() -> bool:
        lineage = await world.threads.run(read_lineage, local)
        if lineage is None or not lineage.outranks_copies(names):
            return False
        expected = (await repository.read(names[0])).files if names else {}
        await world.threads.run(take_snapshot, _files(local), folder)
        return expected.keys() <= set(world.disk.entries(folder)) and await is_sound()

    async def from_copy(name: str) -> bool:
        await repository.bring(await repository.read(name), folder)
        return await is_sound()

    async def is_sound() -> bool:
        return await world.threads.run(are_sound, _files(folder))

    async def is_usable(source: Callable[[], Awaitable[bool]]) -> bool:
        clear(world.disk, folder)
        try:
            return await source()
        except DamagedLogError:
            if not skips_damaged_log:
                raise
            return False
        except (DatabaseError, sqlite3.Error):
            return False

    names = sorted(await repository.names(), key=time_of, reverse=True)
    if await is_usable(from_log):
        return
    for name in names[:COPIES_TRIED_MAX]:
        if await is_usable(partial(from_copy, name)):
            warn(await _add_latest(world, repository, name, folder))
            return
    raise OperatorError("the store has no sound copy of the services' tables")


async def _add_latest(world: World, repository: Repository, name: str, folder: Path) -> str:
    """Update a fetched copy with the files that were written through; return the warning."""
    copy = await repository.read(name)
    warning = (
        "warning: the newest tables are lost or damaged, so changes after "
        f"{format_time_ms(copy.time_ms)} are unknown"
    )
    if newer := await repository.bring_latest(copy, folder):
        with suppress(sqlite3.Error):
            if await world.threads.run(are_sound, [folder / file for file in newer]):
                return f"{warning}, except those of {', '.join(Path(file).stem for file in newer)}"
        clear(world.disk, folder)
        await repository.bring(copy, folder)
    return f"{warning}; revoke access again if you did since"


def are_sound(files: Iterable[Path]) -> bool:
    """Return whether SQLite finds no damage in some files, and fold their WALs in. Blocks."""
    for file in files:
        with closing(sqlite3.connect(file)) as connection:
            if connection.execute("PRAGMA quick_check(1)").fetchone() != ("ok",):
                return False
    return True


def clear(disk: Disk, folder: Path) -> None:
    """Create a folder, or delete the files in it."""
    disk.make_folder(folder)
    for name in disk.entries(folder):
        disk.unlink(folder / name)


def _files(folder: Path) -> list[Path]:
    return sorted(folder.glob("*.sqlite"))
