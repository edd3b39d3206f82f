"""An entry of the commit log, and its format.

The bytes are the magic number and the version, followed by compressed msgpack, which is encrypted
with the cluster's secret and bound to the entry's sequence number.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import msgpack

from atoll.control.commit_log.errors import DamagedLogError
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.errors import RefusedError
from atoll.sql.changes import LogPosition, SqlStatement

SLOTS = 16_384
"""How many entries the store keeps. It is part of the format."""
FORMAT_VERSION = 1
CONTEXT = "atoll 2026 commit log of the services' tables"
_MAGIC = b"ATOLCLOG"
_HEADER = struct.Struct("<8sH")


class LogCheckpoint(NamedTuple):
    """The name of a copy (`atoll.control.backups`), and the last entry that it contains."""

    copy: str
    sequence: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LogEntry:
    """A group of commits. It also describes the log, so the newest entry is all a reader needs.

    Attributes:
        sequence: its number, from 1. It keeps growing when the history changes.
        term: the sequence number of its writer's first entry.
        history: see `LogPosition`.
        epoch: that of the tables; see `atoll.control.epoch`.
        checkpoint: the newest; None if the store alone cannot rebuild the tables.
        changes: file name → its statements, from `pack_statements`.
    """

    sequence: int
    term: int
    history: str
    epoch: int
    checkpoint: LogCheckpoint | None = None
    changes: Mapping[str, bytes] = field(default_factory=dict)

    @property
    def position(self) -> LogPosition:
        """Its history and sequence number."""
        return LogPosition(self.history, self.sequence)

    def successor(self, slots: int, checkpoint: LogCheckpoint | None = None) -> LogEntry:
        """Return the next entry, without changes, and with a new checkpoint if there is one."""
        sequence, checkpoint = self.sequence + 1, checkpoint or self.checkpoint
        if checkpoint is not None and sequence - checkpoint.sequence > slots:
            checkpoint = None  # an entry that it needs is overwritten
        return replace(self, sequence=sequence, checkpoint=checkpoint, changes={})

    def fence(self, slots: int) -> LogEntry:
        """Return the next entry as the first of a new term."""
        return replace(self.successor(slots), term=self.sequence + 1)


def pack_statements(statements: Sequence[SqlStatement]) -> bytes:
    """Return the bytes of one file's changes."""
    packed: bytes = msgpack.packb(statements)
    return packed


def unpack_statements(data: bytes) -> list[SqlStatement]:
    """Reverse `pack_statements`."""
    return [SqlStatement(*fields) for fields in msgpack.unpackb(data)]


def encode(entry: LogEntry, sealer: Sealer) -> bytes:
    """Return the bytes of an entry."""
    header = _HEADER.pack(_MAGIC, FORMAT_VERSION)
    body = msgpack.packb((entry.term, entry.history, entry.epoch, entry.checkpoint, entry.changes))
    return header + sealer.seal(zlib.compress(body, 1), b"%s%d" % (header, entry.sequence))


def decode(data: bytes, sequence: int, sealer: Sealer) -> LogEntry:
    """Return the entry of a sequence number.

    Raises:
        DamagedLogError: these are not its bytes.
        RefusedError: a newer version of Atoll wrote it.
    """
    header, sealed = data[: _HEADER.size], data[_HEADER.size :]
    if len(header) < _HEADER.size or not header.startswith(_MAGIC):
        raise DamagedLogError(f"entry {sequence} has an unknown format")
    if (version := _HEADER.unpack(header)[1]) != FORMAT_VERSION:
        raise RefusedError(
            f"entry {sequence} of the services' commit log has format version {version}, but this "
            f"program knows {FORMAT_VERSION}; upgrade this node"
        )
    try:
        body = zlib.decompress(sealer.open(sealed, b"%s%d" % (header, sequence)))
    except UnsealError as error:
        raise DamagedLogError(f"entry {sequence} cannot be decrypted") from error
    term, history, epoch, checkpoint, changes = msgpack.unpackb(body)
    return LogEntry(
        sequence=sequence,
        term=term,
        history=history,
        epoch=epoch,
        checkpoint=checkpoint and LogCheckpoint(*checkpoint),
        changes=changes,
    )
