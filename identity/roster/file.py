"""The roster's file: an LMDB environment that one process writes and all others read.

Each process opens it once, after exec, and never keeps it across a fork. A read transaction must
not await. A power cut may undo the last commits, but each commit is atomic. The tables still have
the lost changes, and the roster is then updated from them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

import lmdb
import msgpack

from identity.roster.entries import FORMAT_VERSION

MAP_SIZE_BYTES = 8 * 2**30
"""Size of the address space, not of the file: enough for twenty million users."""
READERS_MAX = 1022
READ_MAX = 100_000
"""Limit for the entries that a process caches."""
_STATE = b"\x00state"

T = TypeVar("T")


class RosterError(Exception):
    """The file cannot be used: the disk is at fault, or the file does not exist yet."""


class RosterView:
    """A read transaction. It lasts as long as its `with` block, which must not await.

    Attributes:
        read: cache of the entries read since the roster's last change, by key, and of results
            derived from them.
    """

    __slots__ = ("_transaction", "read")

    def __init__(self, transaction: lmdb.Transaction, read: dict[object, Any]) -> None:
        self._transaction = transaction
        self.read = read

    def __enter__(self) -> RosterView:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._transaction.abort()

    def get(self, key: bytes) -> bytes | None:
        """Return an entry's bytes."""
        return self._transaction.get(key)  # type: ignore[return-value]  # not opened for buffers

    def ids(self, kind: str) -> Iterator[str]:
        """Yield the ids of all entries of a kind."""
        cursor, prefix = self._transaction.cursor(), kind.encode()
        is_valid = cursor.set_range(prefix)
        while is_valid and (key := bytes(cursor.key())).startswith(prefix):
            yield key.removeprefix(prefix).decode()
            is_valid = cursor.next()

    def find(self, key: str, make: Callable[[bytes], T]) -> T | None:
        """Return an entry. It is cached until the roster changes.

        Args:
            key: the letter of its kind and its id.
            make: decodes its bytes.
        """
        entry: T | None = self.read.get(key)
        if entry is None:
            data = self.get(key.encode())
            if data is not None:
                entry = self.read[key] = make(data)
        return entry

    def once(self, key: tuple[str, ...], make: Callable[[], T]) -> T:
        """Return a result derived from entries. It is cached until the roster changes.

        Args:
            key: the result's key, which must differ from the keys of entries.
            make: computes the result with this view.
        """
        result: T | None = self.read.get(key)
        if result is None:
            result = self.read[key] = make()
        return result


class RosterFile:
    """The LMDB file that holds the data needed to validate tokens and access keys.

    Args:
        folder: the folder of the LMDB environment; the writer creates it.
        is_writer: whether this process writes.

    Raises:
        RosterError: the roster cannot be opened.
    """

    def __init__(self, folder: Path, *, is_writer: bool = False) -> None:
        self._state: object = None
        self._last_state = -1, b""
        self._read: dict[object, Any] = {}
        try:
            self._environment = lmdb.open(
                str(folder),
                map_size=MAP_SIZE_BYTES,
                max_readers=READERS_MAX,
                readonly=not is_writer,
                create=is_writer,
                readahead=False,
                metasync=False,
                max_spare_txns=4,
                mode=0o600,
            )
        except lmdb.Error as error:
            raise RosterError(f"{folder}: {error}") from error

    def view(self) -> RosterView:
        """Open a read transaction on the roster."""
        transaction = self._environment.begin()
        state = transaction.get(_STATE)
        if state != self._state or len(self._read) > READ_MAX:
            self._state, self._read = state, {}
        return RosterView(transaction, self._read)

    def state(self) -> bytes:
        """Return a version marker that differs after every update of the roster.

        It is empty before the first one.
        """
        commit, state = self._last_state
        # A transaction changes the mapped lock file, which would keep an idle disk from sleeping.
        if commit != self._environment.info()["last_txnid"]:
            with self._environment.begin() as transaction:
                state = transaction.get(_STATE) or b""
                self._last_state = transaction.id(), state
        return state

    def revision(self) -> int:
        """Return the last revision of the tables in the roster; -1 if all must be written again."""
        return _revision_of(self.state())

    def update(
        self,
        entries: Iterable[tuple[bytes, bytes | None]],
        revision: int,
        *,
        is_all: bool = False,
        after: int | None = None,
    ) -> None:
        """Write entries durably, all or none.

        Args:
            entries: keys and encoded entries; None deletes an entry.
            revision: the revision of the tables that the roster then has.
            is_all: whether to delete all other entries.
            after: if given, nothing is written unless the roster still has this revision.

        Raises:
            RosterError: the disk failed, or is full.
        """
        try:
            with self._environment.begin(write=True) as transaction:
                if after is not None and after != _revision_of(transaction.get(_STATE)):
                    return
                if is_all:
                    transaction.drop(self._environment.open_db(), delete=False)
                for key, data in entries:
                    if data is None:
                        transaction.delete(key)
                    else:
                        transaction.put(key, data)
                transaction.put(_STATE, msgpack.packb((FORMAT_VERSION, revision)))
        except lmdb.Error as error:
            raise RosterError(str(error)) from error

    def free_readers(self) -> int:
        """Free the slots of readers whose processes have died; return their number."""
        return int(self._environment.reader_check())

    def close(self) -> None:
        """Close the environment."""
        self._environment.close()


def _revision_of(state: bytes | memoryview | None) -> int:
    version, revision = msgpack.unpackb(state) if state else (0, 0)
    return int(revision) if version == FORMAT_VERSION else -1
