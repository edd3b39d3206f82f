"""Moves payloads into packs that are in the index or in files of their own.

One pass over a device's records and fragments queues those that an earlier release wrote. The
writer queues the files that repairs and streamed uploads add later.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import islice
from typing import Final

from atoll.branch import Branch
from atoll.world import FileTooLargeError, UnreadableError, read_file
from storage.device.pack_format import PACKED_BYTES_MAX
from storage.device.pack_index import CURSOR, QUEUE, TABLE, find_place
from storage.device.payload import is_intact, payload_size
from storage.device.transaction import Transaction
from storage.model.checksum import DamagedError, has_valid_checksum, pack, unpack, verified_body
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import fragment_of
from storage.model.index import Snapshot
from storage.model.object import PREFIX_SIZE_BYTES, Where, describe_payload
from storage.model.object import TABLE as OBJECTS
from storage.model.versions import decode_entry
from storage.writer.compaction import STEP_BYTES

STEP_RECORDS: Final = 512
STEP_PAYLOADS: Final = 32
"""Each may cost a hard disk several seeks, while writes wait."""
_NEXT_TABLE: Final = {OBJECTS: FRAGMENTS, FRAGMENTS: ""}
_FROM_FILE: Final = Branch("packs: a payload file was converted")
_FROM_INDEX: Final = Branch("packs: a payload in the index was converted")


def is_converted(snapshot: Snapshot) -> bool:
    """Return whether the pass has ended and the queue is empty."""
    return not _read_cursor(snapshot)[0] and not _read_queue(snapshot)


def convert_some(txn: Transaction) -> None:
    """Pack the first payloads of the queue or, if it is empty, continue the pass."""
    queued, size_bytes = _read_queue(txn.batch), 0
    if not queued:
        _continue_pass(txn)
    for key, value in queued:
        name = key[len(QUEUE) :]
        details = unpack(TABLE, key, value) if has_valid_checksum(key, value) else None
        if isinstance(details, bytes):
            size_bytes += _convert_file(txn, name, details)
        else:
            txn.packs.dequeue(name)
            size_bytes += 0 if details is None else _convert_inline(txn, name, details)
        if size_bytes >= STEP_BYTES:
            return


def _convert_inline(txn: Transaction, name: bytes, description: dict[str, str]) -> int:
    value = txn.batch.get("inline", name)
    if value is None or not has_valid_checksum(name, value):
        return 0
    txn.pack_inline(name, verified_body("inline", name, value), description)
    _FROM_INDEX.reached()
    return len(value)


def _convert_file(txn: Transaction, name: bytes, checksum: bytes) -> int:
    """Pack a file, or delete it if an earlier transaction has packed it."""
    payloads = txn.payloads
    if find_place(txn.batch, name) is not None:
        payloads.remove(name)
        txn.folders.add(payloads.folder(name))
    else:
        image = b""
        with suppress(FileNotFoundError, FileTooLargeError, UnreadableError):  # left to the audit
            image = read_file(payloads.disk, payloads.path(name), 2 * PACKED_BYTES_MAX)
        if is_intact(image, checksum):
            txn.put_image(name, image, payload_size(image), checksum)
            _FROM_FILE.reached()
            return len(image)
    txn.packs.dequeue(name)
    return 0


def _continue_pass(txn: Transaction) -> None:
    table, start = _read_cursor(txn.batch)
    if not table:
        return
    entries = list(islice(txn.batch.scan(table, start), STEP_RECORDS))
    last = b""
    for key, value in entries:
        with suppress(DamagedError):  # left to the audit
            (_visit_record if table == OBJECTS else _visit_fragment)(txn, key, value)
            last = key
    has_more = len(entries) == STEP_RECORDS and last > start
    cursor = (table, last + b"\0") if has_more else (_NEXT_TABLE[table], b"")
    txn.batch.put(TABLE, CURSOR, pack(CURSOR, cursor))


def _visit_record(txn: Transaction, key: bytes, value: bytes) -> None:
    record = decode_entry(key, unpack(OBJECTS, key, value))
    if record is None or find_place(txn.batch, record.payload_id) is not None:
        return
    where, size_bytes = record.location.where, record.stored_size_bytes
    if where == Where.FILE:
        txn.pack_later(record.payload_id, size_bytes, record.location.checksum)
    elif where == Where.INLINE and txn.belongs_in_pack(size_bytes):
        txn.packs.enqueue(record.payload_id, describe_payload(key[:PREFIX_SIZE_BYTES], record))


def _visit_fragment(txn: Transaction, key: bytes, value: bytes) -> None:
    fragment = fragment_of(key, value)
    if not fragment.is_damaged and find_place(txn.batch, fragment.file_name) is None:
        txn.pack_later(fragment.file_name, fragment.size_bytes, fragment.checksum)


def _read_cursor(snapshot: Snapshot) -> tuple[str, bytes]:
    """Return the table and key at which the pass continues; no table once it has ended."""
    value = snapshot.get(TABLE, CURSOR)
    if value is None or not has_valid_checksum(CURSOR, value):
        return OBJECTS, b""
    table, key = unpack(TABLE, CURSOR, value)
    return table, key


def _read_queue(snapshot: Snapshot) -> list[tuple[bytes, bytes]]:
    first = islice(snapshot.scan(TABLE, QUEUE), STEP_PAYLOADS)
    return [(key, value) for key, value in first if key.startswith(QUEUE)]
