"""Copies several SQLite files as of the same moment, while the services keep running."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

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
            readers = [_begin(stack, file, "BEGIN") for file in files]
            for reader in readers:
                reader.execute("SELECT count(*) FROM sqlite_schema")  # this fixes what it reads
        for file, reader in zip(files, readers, strict=True):
            copy = stack.enter_context(closing(sqlite3.connect(folder / file.name)))
            copy.execute("PRAGMA synchronous=OFF")  # a crash discards the copy anyway
            reader.backup(copy)


def _begin(stack: ExitStack, file: Path, statement: str) -> sqlite3.Connection:
    """Begin a transaction that ends when the stack is closed."""
    made = sqlite3.connect(
        f"{file.as_uri()}?mode=rw", uri=True, timeout=LOCK_S_MAX, isolation_level=None
    )
    connection = stack.enter_context(closing(made))
    connection.execute(statement)
    return connection
