"""Copies several SQLite files as of the same moment, while the services keep running."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from atoll.data_folder import DataFolder
from atoll.world import Disk

LOCK_S_MAX = 5.0
"""The longest wait for the write lock, and so the longest time that a service may have to wait."""


def fingerprint(files: Sequence[Path]) -> tuple[tuple[int, int], ...]:
    """Return a value that changes whenever a transaction was committed to one of the files."""
    found = []
    for file in files:
        for path in (file, file.with_name(f"{file.name}-wal")):
            facts = path.stat() if path.exists() else None
            found.append((0, 0) if facts is None else (facts.st_mtime_ns, facts.st_size))
    return tuple(found)


def take_snapshot(files: Sequence[Path], folder: Path) -> None:
    """Copy the files into a folder, each under its name. Blocks.

    All files are locked against writers for the short time in which the read transactions begin.
    Later writes are in none of the copies.

    Raises:
        sqlite3.Error: a file cannot be read, locked or written.
    """
    with ExitStack() as stack:
        with ExitStack() as locks:
            for file in files:
                _begin(locks, file, "BEGIN IMMEDIATE")
            readers = freeze_files(stack, files)
        copy_files(readers, folder)


def freeze_files(stack: ExitStack, files: Sequence[Path]) -> dict[str, sqlite3.Connection]:
    """Return a read transaction on each file, by name, until the stack is closed. Blocks."""
    readers = {file.name: _begin(stack, file, "BEGIN") for file in files}
    for reader in readers.values():
        reader.execute("SELECT count(*) FROM sqlite_schema")  # this fixes what it reads
    return readers


def copy_files(readers: Mapping[str, sqlite3.Connection], folder: Path) -> None:
    """Write what each read transaction sees into a folder. Blocks."""
    for name, reader in readers.items():
        with closing(sqlite3.connect(folder / name)) as copy:
            copy.execute("PRAGMA synchronous=OFF")  # a crash discards the copy anyway
            reader.backup(copy)


@contextmanager
def staging(disk: Disk, tables: Path, name: str = "copy") -> Iterator[Path]:
    """Provide an empty folder for the snapshot of a folder of tables, and empty it afterwards."""
    folder = DataFolder(tables.parent).run / name

    def clear() -> None:
        for entry in disk.entries(folder):
            disk.unlink(folder / entry)

    disk.make_folder(folder)
    clear()
    try:
        yield folder
    finally:
        clear()


def _begin(stack: ExitStack, file: Path, statement: str) -> sqlite3.Connection:
    """Begin a transaction that ends when the stack is closed."""
    made = sqlite3.connect(
        f"{file.as_uri()}?mode=rw",
        uri=True,
        timeout=LOCK_S_MAX,
        isolation_level=None,
        check_same_thread=False,
    )
    connection = stack.enter_context(closing(made))
    connection.execute(statement)
    return connection
