"""The names that a device has changed, until the standby site has them.

An entry is written in the transaction of its record. The log has a *token*, which changes whenever
an entry is lost, so a reader can prove that it has missed nothing. The keys are in the table of
events, in a range that older releases never read.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from typing import Final, NamedTuple

import xxhash

from storage.device.events import TABLE
from storage.model.checksum import DamagedError, has_valid_checksum, pack, unpack, unpack_body
from storage.model.container import read_container
from storage.model.index import Batch, Snapshot, walk
from storage.model.mutation import (
    AmendObject,
    DeleteContainer,
    LogVersions,
    Mutation,
    PutAccount,
    PutContainer,
    PutObject,
    RestoreObject,
)
from storage.model.object import FORWARDED
from storage.model.sites import Subject, is_followed

ENTRIES_MAX = 2_000_000
BYTES_MAX = 256 * 1024 * 1024
"""Beyond either limit, the standby has to compare everything."""
FULL_DISK_BYTES_MAX = 256 * 1024
"""Deletions may use a disk's reserve, which their entries must not exhaust."""
SELECTION_BYTES: Final = 8
"""A token starts with a digest of the followed accounts."""
_HEADER: Final = b"\0a"
_ENTRY: Final = b"\0b"
_END: Final = b"\0c"


class LogPage(NamedTuple):
    """A part of a device's log.

    Attributes:
        token: empty if the log is closed or damaged.
        last: the greatest key in the log.
        entries: subjects by key. A key starts with the record's timestamp, on all devices alike.
    """

    token: bytes
    length: int
    last: bytes
    entries: Sequence[tuple[bytes, Subject]]


class ChangeLog:
    """The log within one transaction."""

    def __init__(self, batch: Batch) -> None:
        self._batch = batch
        self._stored = _read_header(batch)
        self.token, self._length, self._accounts, self._size_bytes = self._stored
        self.is_disk_full = False

    def record(self, mutation: Mutation) -> None:
        """Log a mutation that was just applied. The log must be open."""
        if isinstance(mutation, PutObject | AmendObject | RestoreObject):
            record = mutation.record
            subject = Subject(record.account, record.container, record.name, record.version_id)
            self._append(subject, record.changed)
        elif isinstance(mutation, PutContainer | DeleteContainer):
            if container := read_container(self._batch, mutation.name_hash):
                self._append(Subject(container.account, container.name), container.latest)
        elif isinstance(mutation, PutAccount):
            self._append(Subject(mutation.record.name), mutation.record.latest)
        elif isinstance(mutation, LogVersions):
            for version, changed in mutation.versions:
                self._append(Subject(*mutation[:3], version), changed)

    def _append(self, subject: Subject, timestamp: bytes) -> None:
        if subject.version == FORWARDED or not is_followed(self._accounts, subject):
            return
        bytes_max = FULL_DISK_BYTES_MAX if self.is_disk_full else BYTES_MAX
        if self._length >= ENTRIES_MAX or self._size_bytes >= bytes_max:
            self.token = self.token[:SELECTION_BYTES] + xxhash.xxh3_64_digest(self.token)
            return
        key = _ENTRY + timestamp + xxhash.xxh3_64_digest(subject.path.encode() + subject.version)
        value = pack(key, subject)
        if self._batch.get(TABLE, key) is None:
            self._length += 1
            self._size_bytes += len(key) + len(value)
        self._batch.put(TABLE, key, value)

    def update(
        self, cleared: Sequence[bytes], token: bytes | None, accounts: Sequence[str]
    ) -> None:
        """Apply `storage.model.mutation.UpdateChangeLog`."""
        for suffix in cleared:
            key = _ENTRY + suffix
            value = self._batch.get(TABLE, key)
            if value is not None:
                self._length = max(self._length - 1, 0)
                self._size_bytes = max(self._size_bytes - len(key) - len(value), 0)
                self._batch.delete(TABLE, key)
        if token is not None:
            self.token, self._accounts = token, list(accounts)

    def finish(self) -> None:
        """Write the header."""
        header = self.token, self._length, self._accounts, self._size_bytes
        if header != self._stored:
            self._batch.put(TABLE, _HEADER, pack(_HEADER, header))


def read_log(snapshot: Snapshot, after: bytes, limit: int) -> LogPage:
    """Return the entries that follow a key."""
    token, length, _, _ = _read_header(snapshot)
    newest, start = snapshot.seek_before(TABLE, _END), _ENTRY + after + b"\0"
    last = newest[0][len(_ENTRY) :] if newest and newest[0].startswith(_ENTRY) else b""
    try:
        entries = [
            (key[len(_ENTRY) :], Subject(*unpack_body(body)))
            for key, body in islice(walk(snapshot, TABLE, start, _ENTRY), limit)
        ]
    except DamagedError:  # only the keys, so that they can be cleared
        keys = [key for key, _ in islice(snapshot.scan(TABLE, start), limit) if key < _END]
        return LogPage(b"", length, last, [(key[len(_ENTRY) :], Subject("")) for key in keys])
    return LogPage(token, length, last, entries)


def _read_header(snapshot: Snapshot) -> tuple[bytes, int, list[str], int]:
    value = snapshot.get(TABLE, _HEADER)
    if value is None or not has_valid_checksum(_HEADER, value):
        return b"", 0, [], 0
    token, length, accounts, size_bytes = unpack(TABLE, _HEADER, value)
    return token, length, accounts, size_bytes
