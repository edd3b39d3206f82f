"""The core of volumes: its map against plain arrays, its entries, and what C may not be given."""

from __future__ import annotations

import subprocess
from array import array
from pathlib import Path

import numpy as np
import pytest

import native
from atoll.invariant import InvariantError
from native.build import LIBRARIES
from native.volume import (
    BLOCK_BYTES,
    BLOCKS_MAX,
    LAG_MAX,
    SEGMENT_BLOCKS_MAX,
    Kind,
    Marks,
    PageMap,
    Place,
    count_intact,
    read_entries,
    write_blocks,
    write_mark,
)

SOURCES = Path(native.__file__).parent / "src"
FLAGS = ("-std=gnu11", "-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all")
LINKED = [f"-l{name}" for name in LIBRARIES]
VOLUME_SOURCES = [
    path
    for folder in ("system", "kernels", "connection", "volume_log", "block", "volume")
    for path in sorted(SOURCES.glob(f"{folder}/*.c"))
    # Volumes use neither, and their vector code takes long to compile with sanitizers.
    if not path.name.startswith(("rs", "md5"))
]
KEY = 0x1122334455667788
DATA = bytes(range(256)) * 16 + bytes(4096)


@pytest.mark.slow
@pytest.mark.parametrize("check", ["volume_check.c", "volume_deferred.c"])
@pytest.mark.sample(check=["volume_check.c"])
def test_maps_are_what_was_written_to_them(check: str, tmp_path: Path) -> None:
    """Thousands of random changes, copies and stored pages, in C with sanitizers."""
    program = tmp_path / "check"
    sources = [Path(__file__).with_name(check), *VOLUME_SOURCES]
    subprocess.run(
        ["gcc", *FLAGS, f"-I{SOURCES}", *sources, *LINKED, "-o", str(program)], check=True
    )
    done = subprocess.run([str(program), "60"], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")


def test_entries_are_a_stored_format() -> None:
    entries, places = write_blocks(KEY, Place(5, 7), 3, Kind.DATA, 0x123456789, 2, DATA)
    assert entries.hex() == ("218003907856341232fe719caf369fe8310004a0785634128941f9985acb45ee")
    assert [hex(place) for place in places] == ["0x5003c71fe32", "0x50040f94189"]
    assert write_mark(KEY, 0, Kind.START, 0, 1 << 40).hex() == "04000000000000001000000067b612a6"
    assert (
        write_mark(KEY, 1, Kind.ZEROES, 5000, 17, 1 << 31).hex()
        == "f27f00100100000000000080cf0ca70b"
    )
    assert write_mark(KEY, 2, Kind.NOTE, 0).hex() == "050000000000000000000000c0411ba1"


def test_entries_tell_what_was_written() -> None:
    table = bytearray(16 * 8)
    table[:16] = write_mark(KEY, 0, Kind.START, 0, (1 << 63) + 5)
    table[16:32] = write_mark(KEY, 1, Kind.ZEROES, 5000, BLOCKS_MAX - 1, 77)
    entries, places = write_blocks(KEY, Place(9, 0), 2, Kind.DATA, 1000, 3, DATA)
    table[32:64] = entries
    found = read_entries(table, KEY, 9)
    assert found["kind"].tolist() == [4, 2, 1, 1, 0, 0, 0, 0]
    assert found["address"].tolist()[:4] == [(1 << 63) + 5, BLOCKS_MAX - 1, 1000, 1001]
    assert found["count"].tolist()[:4] == [0, 77, 1, 1]
    assert found["lag"].tolist()[:4] == [0, LAG_MAX, 3, 4]
    assert found["place"].tolist()[2:4] == places.tolist()


def test_entries_count_under_their_key_and_at_their_index_only() -> None:
    entries, _ = write_blocks(KEY, Place(1, 0), 0, Kind.DATA, 0, 0, DATA)
    assert read_entries(entries, KEY, 1)["kind"].tolist() == [1, 1]
    assert read_entries(entries, KEY + 1, 1)["kind"].tolist() == [0, 0]
    assert read_entries(entries[16:], KEY, 1)["kind"].tolist() == [0]
    for bit in range(128):
        flipped = bytearray(entries[:16])
        flipped[bit // 8] ^= 1 << bit % 8
        assert read_entries(flipped, KEY, 1)["kind"].tolist() == [0]


def test_a_place_tells_a_block_from_others() -> None:
    _, places = write_blocks(KEY, Place(1, 0), 0, Kind.DATA, 0, 0, DATA)
    assert count_intact(DATA, places) == 2
    assert count_intact(DATA[4096:] + DATA[:4096], places) == 0
    assert count_intact(DATA[:4096] * 2, places) == 1
    assert count_intact(DATA[:4096] * 2, [places[0], 0]) == 2  # nothing is known of zeroes


def test_a_map_refuses_what_it_cannot_know() -> None:
    stored = PageMap(Place(1, 2).segment << 40)
    gap = stored.gap(5, 1)
    assert gap is not None
    with pytest.raises(MemoryError):
        stored.read(5, 1)
    with pytest.raises(MemoryError):
        stored.write(5, array("Q", [1]))
    assert stored.gap(0, BLOCKS_MAX, clears=True) is None
    for address, count in ((-1, 1), (0, 0), (BLOCKS_MAX, 1), (1, BLOCKS_MAX)):
        with pytest.raises(InvariantError):
            stored.gap(address, count)


def test_what_memory_safety_needs_is_checked() -> None:
    with pytest.raises(InvariantError):
        write_blocks(KEY, Place(1, 0), 0, Kind.DATA, 0, 0, bytes(BLOCK_BYTES - 1))
    with pytest.raises(InvariantError):
        write_blocks(KEY, Place(1, SEGMENT_BLOCKS_MAX - 1), 0, Kind.DATA, 0, 0, DATA)
    with pytest.raises(InvariantError):
        count_intact(DATA, [1])


def test_marks() -> None:
    marks = Marks([9, 3])
    page = np.array([0, 3 << 40 | 5 << 27 | 1, 4 << 40, 9 << 40, 3 << 40 | 5 << 27 | 1], np.uint64)
    assert marks.add(page).tolist() == [page[1], page[3]]
    assert marks.add(page).tolist() == []
    used = np.unpackbits(marks.used, axis=1, bitorder="little")
    assert [np.flatnonzero(row).tolist() for row in used] == [[5], [0]]
