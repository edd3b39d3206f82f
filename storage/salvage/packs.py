"""Rebuilds what the index stores about packs, from its surviving entries and from the packs.

Each pass reads a snapshot and yields changes. An entry that nothing refers to is an *orphan*; it is
noted in the new index until `extract_orphans` has copied it out of the way of compaction.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import chain, islice
from pathlib import Path

import msgpack

from atoll.world import UnreadableError
from storage.device.journal import Change
from storage.device.pack_format import Entry, PackLocation, scan
from storage.device.pack_index import (
    NAMES,
    PREFIXES,
    QUEUE,
    TABLE,
    PackUpdates,
    find_place,
    read_state,
    walk_entries,
)
from storage.device.payload import PayloadFolder, is_intact
from storage.device.references import all_references
from storage.model.checksum import DamagedError, pack, unpack_body
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import Fragment, encode_fragment
from storage.model.index import Index, Snapshot, walk
from storage.model.trash import walk_trash
from storage.writer.pack_holes import PAGE_BYTES

BATCH_ENTRIES = 10_000
_CANDIDATES = b"salvage-candidate"  # ‖ length ‖ name ‖ checksum -> name and place
_ORPHANS = b"salvage-orphan"  # ‖ pack ‖ name -> place


def find_candidates(view: Snapshot, payloads: PayloadFolder) -> Iterator[Change]:
    """Replace the index of packs by a list of the entries that may be live.

    A pack is scanned only as far as the index does not account for it.
    """
    for prefix in set(PREFIXES) - {QUEUE}:
        yield from ((TABLE, key, None) for key, _ in walk(view, TABLE, prefix, prefix))
    packs = payloads.list_packs()
    existing = set(packs)
    for key, body in walk(view, TABLE, NAMES, NAMES):
        if (place := PackLocation(*unpack_body(body))).pack in existing:
            yield _candidate(key[len(NAMES) :], place)
    for pack_id in packs:
        indexed_bytes = read_state(view, pack_id).size_bytes
        start = indexed_bytes if _is_accounted_for(view, pack_id) else 0
        for entry in _intact_entries(payloads, pack_id, start):
            if not entry.is_placeholder:
                yield _candidate(entry.name, entry.place)
            if entry.note and entry.place.offset > indexed_bytes:
                fragment = Fragment(*msgpack.unpackb(entry.note))
                yield FRAGMENTS, fragment.key, encode_fragment(fragment)


def _candidate(name: bytes, place: PackLocation) -> Change:
    key = _CANDIDATES + bytes([len(name)]) + name + place.checksum
    return TABLE, key, pack(key, (name, place))


def _is_accounted_for(view: Snapshot, pack_id: bytes) -> bool:
    try:
        live_bytes = sum(place.entry_bytes for _, place in walk_entries(view, pack_id))
    except DamagedError:
        return False
    return live_bytes == read_state(view, pack_id).live_bytes


def _intact_entries(payloads: PayloadFolder, pack_id: bytes, start: int) -> Iterator[Entry]:
    """Yield the entries whose images are intact, and the placeholders."""
    with closing(payloads.disk.open(payloads.pack_path(pack_id))) as file:
        while start < file.size():
            try:
                for entry in scan(file, pack_id, start, resync=True):
                    start = entry.place.end
                    if entry.is_placeholder or _read(payloads, entry.place) is not None:
                        yield entry
                return
            except UnreadableError:
                start += PAGE_BYTES - start % PAGE_BYTES


def _read(payloads: PayloadFolder, place: PackLocation) -> memoryview | None:
    with suppress(UnreadableError):
        if is_intact(image := payloads.read_image(place), place.checksum):
            return image
    return None


def index_candidates(index: Index, payloads: PayloadFolder) -> None:
    """Index all packs, and the candidates that a record, a fragment or the trash refers to."""
    packs = iter(payloads.list_packs())
    while some := list(islice(packs, BATCH_ENTRIES)):
        with index.batch() as batch:
            updates = PackUpdates(batch)
            for pack_id in some:
                with closing(payloads.disk.open(payloads.pack_path(pack_id))) as file:
                    updates.resize(pack_id, file.size())
            updates.finish()
    with index.snapshot() as view:
        references = chain(
            ((entry.name, b"") for entry in walk_trash(view)),
            ((reference.name, reference.checksum) for reference in all_references(view)),
        )
        while page := list(islice(references, BATCH_ENTRIES)):
            with index.batch() as batch:
                updates = PackUpdates(batch)
                for name, checksum in page:
                    prefix = _CANDIDATES + bytes([len(name)]) + name + checksum
                    for _, body in islice(walk(view, TABLE, prefix, prefix), 1):
                        updates.add(name, PackLocation(*unpack_body(body)[1]))
                updates.finish()


def find_orphans(view: Snapshot) -> Iterator[Change]:
    """Delete the list of candidates, and note those that were not indexed."""
    for key, body in walk(view, TABLE, _CANDIDATES, _CANDIDATES):
        yield TABLE, key, None
        name, place = unpack_body(body)
        if find_place(view, name) is None:
            orphan = _ORPHANS + PackLocation(*place).pack + name
            yield TABLE, orphan, pack(orphan, place)


def extract_orphans(index: Index, payloads: PayloadFolder, target: Path) -> None:
    """Turn the orphans into payload files in a folder; safe to repeat.

    A pack without live entries is then removed, so that a lost index needs no second disk.
    """
    disk = payloads.disk
    for pack_id in payloads.list_packs():
        prefix = _ORPHANS + pack_id
        with index.snapshot() as view:
            orphans, state = list(walk(view, TABLE, prefix, prefix)), read_state(view, pack_id)
        for key, body in orphans:
            if (image := _read(payloads, PackLocation(*unpack_body(body)))) is not None:
                disk.replace(target / key[len(prefix) :].hex(), bytes(image))
        if orphans:
            with index.batch() as batch:
                for key, _ in orphans:
                    batch.delete(TABLE, key)
        if not state.live_bytes:  # compaction removes it from the index
            _keep_remains(payloads, pack_id, state.size_bytes, target)


def _keep_remains(payloads: PayloadFolder, pack_id: bytes, size_bytes: int, target: Path) -> None:
    """Delete a pack, except for what is not an intact entry: that stays as a sparse file."""
    disk, path = payloads.disk, payloads.pack_path(pack_id)
    runs: dict[int, int] = {}  # end -> start
    for _, _, place in _intact_entries(payloads, pack_id, 0):
        start = place.end - place.entry_bytes
        runs[place.end] = runs.pop(start, start)
    if runs == {size_bytes: 0}:
        disk.unlink(path)
    else:
        with closing(disk.open_blocks(path)) as file:
            for end, start in runs.items():
                file.free(start, end - start)
        disk.rename(path, target / f"{path.name}.pack")
        disk.sync_folder(target)
    disk.sync_folder(payloads.packs)
