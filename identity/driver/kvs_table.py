"""The directory of the driver `kvs`: keys and values in a table of identity's database.

Earlier versions kept them in LMDB, where neither the commit log nor the copies reach them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from pathlib import Path

import msgpack
from blake3 import blake3
from sqlalchemy import Connection, delete, insert, select

from identity.driver.kvs import KeyValueDirectory, KeyValues, KvsDirectory
from identity.model.people import directory_entries

_IMPORTED = b"i"


class TableKeyValues:
    """`KeyValues` within a transaction of the database."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def get(self, key: bytes) -> bytes | None:
        """Return a value."""
        query = select(directory_entries.c.value).where(directory_entries.c.hex_key == key.hex())
        value: bytes | None = self._connection.scalar(query)
        return value

    def put(self, key: bytes, value: bytes) -> None:
        """Store a value."""
        self.delete(key)
        self._connection.execute(insert(directory_entries).values(hex_key=key.hex(), value=value))

    def delete(self, key: bytes) -> bool:
        """Delete a key; return whether it existed."""
        statement = delete(directory_entries).where(directory_entries.c.hex_key == key.hex())
        return bool(self._connection.execute(statement).rowcount)

    def below(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys with a prefix, and their values."""
        is_below = directory_entries.c.hex_key.between(prefix.hex(), prefix.hex() + "g")
        query = select(directory_entries).where(is_below)
        for key, value in self._connection.execute(query).all():
            yield bytes.fromhex(key), value


class KvsTableDirectory(KeyValueDirectory):
    """The directory within a transaction of the database."""

    def __init__(self, connection: Connection) -> None:
        self._entries = TableKeyValues(connection)

    def transaction(self, *, write: bool = False) -> AbstractContextManager[KeyValues]:
        """Return the table."""
        return nullcontext(self._entries)


def import_lmdb(connection: Connection, folder: Path) -> None:
    """Copy an earlier version's directory into the table. Repeating that changes nothing."""
    with closing(KvsDirectory(folder)) as old, old.transaction() as source:
        entries = list(source.below(b""))
    table, receipt = TableKeyValues(connection), _IMPORTED + blake3(msgpack.packb(entries)).digest()
    if table.get(receipt) is None:
        for key, value in (*entries, (receipt, b"")):
            if table.get(key) is None:
                table.put(key, value)
