"""The core of volumes under one name. docs/design/volume-log.md has the formats."""

from __future__ import annotations

from native.volume_files import Files
from native.volume_log import (
    BLOCK_BYTES,
    BLOCKS_MAX,
    ENTRY,
    ENTRY_BYTES,
    HEIGHT,
    LAG_MAX,
    PAGE_WORDS,
    SEGMENT_BLOCKS_MAX,
    SEGMENT_SHIFT,
    SEGMENTS_MAX,
    SUM_BITS,
    Kind,
    Place,
    count_intact,
    find_damaged,
    read_entries,
    write_blocks,
    write_mark,
)
from native.volume_map import Gap, Marks, PageMap
from native.volume_serve import (
    INLINE_SYNC_ENTRIES,
    SERVE_BYTES,
    Front,
    LineState,
    Outcome,
    Syncs,
    Tail,
)

__all__ = [
    "BLOCKS_MAX",
    "BLOCK_BYTES",
    "ENTRY",
    "ENTRY_BYTES",
    "HEIGHT",
    "INLINE_SYNC_ENTRIES",
    "LAG_MAX",
    "PAGE_WORDS",
    "SEGMENTS_MAX",
    "SEGMENT_BLOCKS_MAX",
    "SEGMENT_SHIFT",
    "SERVE_BYTES",
    "SUM_BITS",
    "Files",
    "Front",
    "Gap",
    "Kind",
    "LineState",
    "Marks",
    "Outcome",
    "PageMap",
    "Place",
    "Syncs",
    "Tail",
    "count_intact",
    "find_damaged",
    "read_entries",
    "write_blocks",
    "write_mark",
]
