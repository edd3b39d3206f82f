"""Returns the space of large deleted entries to the file system without copying their pack."""

from __future__ import annotations

from contextlib import closing
from itertools import islice
from typing import Final

from atoll.branch import Branch
from storage.device.pack_index import PackState, read_state, walk_entries
from storage.device.payload import PayloadFolder
from storage.model.index import Snapshot

PAGE_BYTES: Final = 4096
HOLE_BYTES_MIN: Final = 32 * 1024
"""Smaller holes would fragment the file system's free space."""
ENTRIES_MAX: Final = 4096
_PUNCHED: Final = Branch("packs: holes were punched")


def punch_holes(snapshot: Snapshot, payloads: PayloadFolder, pack: bytes) -> int:
    """Free the garbage of a closed pack. Blocks, and must run between the writer's batches.

    Returns:
        The total size of its holes; 0 if the pack should be copied instead.
    """
    state = read_state(snapshot, pack)
    if 8 * state.live_bytes < state.size_bytes:  # copying is cheap, and frees one large extent
        return 0
    wanted_bytes = state.hole_bytes + (state.held_bytes - state.live_bytes) // 2
    gaps = _find_gaps(snapshot, pack, state)
    if sum(size for _, size in gaps) <= wanted_bytes:
        return 0
    with closing(payloads.disk.open_blocks(payloads.pack_path(pack))) as file:
        for offset, size_bytes in gaps:
            if not file.is_pinned(offset, size_bytes):
                file.free(offset, size_bytes)
        # Not every file system has holes.
        hole_bytes = state.size_bytes - max(file.held_bytes(), state.live_bytes)
    _PUNCHED.reached()
    return hole_bytes if hole_bytes > state.hole_bytes else 0


def _find_gaps(snapshot: Snapshot, pack: bytes, state: PackState) -> list[tuple[int, int]]:
    """Return the offsets and sizes of the runs of whole pages between live entries."""
    places = [place for _, place in islice(walk_entries(snapshot, pack), ENTRIES_MAX)]
    if sum(place.entry_bytes for place in places) != state.live_bytes:
        return []  # there are too many, or the index has lost some
    starts = [0, *(place.end + -place.end % PAGE_BYTES for place in places)]
    stops = [*(place.offset - place.header_bytes for place in places), state.size_bytes]
    gaps = ((at, stop - stop % PAGE_BYTES - at) for at, stop in zip(starts, stops, strict=True))
    return [(at, size_bytes) for at, size_bytes in gaps if size_bytes >= HOLE_BYTES_MIN]
