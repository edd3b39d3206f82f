"""The format of pack files; `docs/design/packs.md` explains their use.

A pack is named by its ID in hex: a sequence number (u32, big-endian) and four random bytes. It is
a sequence of entries. Version 1 of an entry, with little-endian integers:

    checksum   xxh3-64 of the pack's ID, the entry's offset u64, and the rest of the header
    fields     magic "APK1", name length u8, note length u8, image length u32, payload size u32,
               the image's checksum (16 bytes)
    name       that of the payload file which the entry replaces
    note       for a deferred fragment, the msgpack of its index entry; otherwise empty
    image      the bytes of a payload file; see `storage.device.payload`

An early write that no entry has used keeps a placeholder header, whose name and checksum are zeros.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

import xxhash

from atoll.world import File

PACKED_BYTES_MAX: Final = (1024 + 16) * 1024
"""The largest payload that is packed, whole or in fragments. It fits 1 MiB, even encrypted."""
PACK_ID_BYTES: Final = 8
_MAGIC: Final = b"APK1"
_CHECKSUM_BYTES: Final = 8
_FIELDS: Final = struct.Struct("<4sBBII16s")
FIXED_HEADER_BYTES: Final = _CHECKSUM_BYTES + _FIELDS.size
_HEADER_BYTES_MAX: Final = FIXED_HEADER_BYTES + 2 * 255
_SEARCH_BYTES: Final = 64 * 1024


class PackLocation(NamedTuple):
    """Where a payload is in a pack.

    Attributes:
        offset: that of its image, and so of the payload's first byte. The header ends there.
        size_bytes: the size of the payload.
    """

    pack: bytes
    offset: int
    image_bytes: int
    header_bytes: int
    size_bytes: int
    checksum: bytes

    @property
    def end(self) -> int:
        """The offset of the next entry."""
        return self.offset + self.image_bytes

    @property
    def entry_bytes(self) -> int:
        """The size of header and image."""
        return self.header_bytes + self.image_bytes


class Entry(NamedTuple):
    """The contents of a header."""

    name: bytes
    note: bytes
    place: PackLocation

    @property
    def is_placeholder(self) -> bool:
        """Whether it only covers an unused early write, which was never stored."""
        return not any(self.name) and not any(self.place.checksum)


def encode_header(entry: Entry) -> bytes:
    """Return the bytes that precede an entry's image."""
    name, note, place = entry
    sizes = len(name), len(note), place.image_bytes, place.size_bytes
    checked = _FIELDS.pack(_MAGIC, *sizes, place.checksum) + name + note
    start = (place.offset - place.header_bytes).to_bytes(8, "little")
    return xxhash.xxh3_64_digest(place.pack + start + checked) + checked


def scan(file: File, pack: bytes, start: int = 0, *, resync: bool = False) -> Iterator[Entry]:
    """Yield the entries whose headers are intact, live or not. Images are not checked.

    Args:
        resync: whether to search for the next header after a damaged one, instead of stopping.
    """
    end = file.size()
    while start < end:
        entry = _decode_header(_read(file, start, _HEADER_BYTES_MAX), pack, start)
        if entry is not None:
            yield entry
            start = entry.place.end
        elif resync:
            found = _read(file, start + 1 + _CHECKSUM_BYTES, _SEARCH_BYTES).find(_MAGIC)
            start += 1 + (found if found >= 0 else _SEARCH_BYTES - len(_MAGIC))
        else:
            return


def _decode_header(data: bytes, pack: bytes, start: int) -> Entry | None:
    if len(data) < FIXED_HEADER_BYTES:
        return None
    fields = _FIELDS.unpack_from(data, _CHECKSUM_BYTES)
    _, name_bytes, note_bytes, image_bytes, size_bytes, checksum = fields
    name_end = FIXED_HEADER_BYTES + name_bytes
    end = name_end + note_bytes
    place = PackLocation(pack, start + end, image_bytes, end, size_bytes, checksum)
    entry = Entry(data[FIXED_HEADER_BYTES:name_end], data[name_end:end], place)
    return entry if encode_header(entry) == data[:end] else None


def _read(file: File, start: int, size_bytes: int) -> bytes:
    buffer = bytearray(size_bytes)
    return bytes(buffer[: file.read_into(buffer, start)])
