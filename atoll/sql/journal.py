"""The databases' side of the commit log (`atoll.control.commit_log`; docs/design/failover.md).

A folder of SQLite files that follows the log has a *mark*. Nothing may change such files except
through the log, unless it first creates the file `AHEAD_NAME`; the next writer then publishes them.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import NamedTuple, Protocol, TypeVar

import trio
from sqlalchemy import Connection

from atoll.errors import RefusedError
from atoll.sql.changes import LogPosition, SqlStatement, apply_changes, check_changes, read_position
from atoll.sql.errors import DatabaseError
from atoll.world import Disk, FileTooLargeError, Threads, read_file

MARK_NAME = "commit-log.json"
AHEAD_NAME = "commit-log.ahead"
MARK_VERSION = 1
MARK_SIZE_BYTES_MAX = 65_536

T = TypeVar("T")


class Journal(Protocol):
    """Makes changes durable on other machines before they are committed on this one."""

    @property
    def is_on(self) -> bool:
        """Whether changes must be appended. It may become true at any time, and stays so."""

    def turn(self, file: Path) -> trio.Lock:
        """Return the lock to hold from the start of a transaction until its commit."""

    def start_soon(self, task: Callable[[], Awaitable[None]]) -> None:
        """Run a task for as long as the journal is open; raises ClosedError after that."""

    def append(
        self, file: Path, statements: Sequence[SqlStatement]
    ) -> AbstractAsyncContextManager[LogPosition]:
        """Enter once the changes are durable, however long that takes. The block must commit them.

        If it does not, or on cancel, the journal fails, because the file may now be behind it.

        Raises:
            DatabaseError: the changes are too large, or the journal has ended.
        """


class Committer(Protocol):
    """Commits one database's transactions while its folder follows the log."""

    @property
    def is_on(self) -> bool:
        """Whether the folder follows the log. Any thread may read this."""

    async def write(self, function: Callable[[Connection], T]) -> T:
        """Do what `atoll.sql.Database.write` does."""

    async def migrate(self, statements: Sequence[SqlStatement]) -> None:
        """Commit the statements of a migration."""


async def commit_statements(
    journal: Journal, threads: Threads, file: Path, statements: Sequence[SqlStatement]
) -> None:
    """Append changes that were recorded and rolled back, and apply them. The turn must be taken."""
    await threads.run(check_changes, file, statements)  # no node gets past an entry that fails
    async with journal.append(file, statements) as position:
        await threads.run(apply_changes, file, [(position, statements)])


class Mark(NamedTuple):
    """What a folder of files contains.

    Attributes:
        position: the entry up to which all files are complete.
        files: name → the number of the entry that last changed the file by then, or 0.
    """

    position: LogPosition
    files: Mapping[str, int]


def read_mark(disk: Disk, folder: Path) -> Mark | None:
    """Return a folder's mark, if it has one.

    Raises:
        RefusedError: the mark is damaged, or a newer version wrote it.
    """
    path = folder / MARK_NAME
    try:
        match json.loads(read_file(disk, path, MARK_SIZE_BYTES_MAX)):
            case {"version": 1, "history": str(history), "sequence": int(sequence), **others}:
                files = others.get("files", {})
                if sequence > 0 and type(files) is dict and {*map(type, files.values())} <= {int}:
                    return Mark(LogPosition(history, sequence), files)
        raise ValueError(f"it is not a mark of version {MARK_VERSION}")
    except FileNotFoundError:
        return None
    except (ValueError, RecursionError, FileTooLargeError) as error:
        raise RefusedError(
            f"{path}: damaged: {error}; move {folder} away, and the node rebuilds it from the store"
        ) from error


def write_mark(
    disk: Disk, folder: Path, position: LogPosition, changed: Mapping[str, int] | None = None
) -> None:
    """Record that all files of a folder are complete up to an entry. Blocks.

    Args:
        changed: what has changed in `Mark.files`. A folder's first mark takes that from the files.
    """
    if (mark := read_mark(disk, folder)) is not None:
        files = {**mark.files, **(changed or {})}
    else:
        positions = {file.name: read_position(file) for file in folder.glob("*.sqlite")}
        files = {name: last.sequence if last else 0 for name, last in positions.items()}
    text = json.dumps({"version": MARK_VERSION, **position._asdict(), "files": files})
    disk.replace(folder / MARK_NAME, text.encode() + b"\n")


def find_incomplete_file(folder: Path, mark: Mark) -> str | None:
    """Return the name of a file that is missing, unreadable or older than the mark says. Blocks."""
    for name, sequence in mark.files.items():
        try:
            last = read_position(folder / name)
        except DatabaseError:
            return name
        is_later = last and last.history == mark.position.history and last.sequence > sequence
        if not is_later and (last.sequence if last else 0) != sequence:
            return name
    return None


def last_sequence(disk: Disk, folder: Path) -> int:
    """Return the last entry that a folder has; 0 if it is unmarked or incomplete. Blocks."""
    mark = read_mark(disk, folder)
    if mark is None or find_incomplete_file(folder, mark):
        return 0
    positions = [mark.position, *(read_position(folder / name) for name in mark.files)]
    return max(one.sequence for one in positions if one and one.history == mark.position.history)


def remove_mark(disk: Disk, folder: Path) -> None:
    """Detach a folder from the log. Blocks."""
    if MARK_NAME in disk.entries(folder):
        disk.unlink(folder / MARK_NAME)
        disk.unlink(folder / AHEAD_NAME)
        disk.sync_folder(folder)
