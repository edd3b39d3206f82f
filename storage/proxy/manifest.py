"""The manifest of a composite object: the list of segments whose bytes make up the object.

It is stored in place of a payload. The stored form is a magic, the version, an xxh3-128 over all
other bytes, and a msgpack body. The body states container names, and the common prefix of all
segment names, only once. Version 2 adds inline bytes and a note to version 1. The manifest has a
checksum of its own because a wrong segment name would be served as part of the object.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate, takewhile
from typing import Any, NamedTuple

import msgpack
import xxhash

from atoll.invariant import invariant

SEGMENTS_MAX = 10_000
MAGIC = b"ATOLLCM"
VERSION = 1
VERSION_WITH_INLINE = 2
_HEAD_SIZE_BYTES = len(MAGIC) + 1
_CHECKSUM_SIZE_BYTES = 16
_MD5_HEX_LENGTH = 32


class ManifestDamagedError(Exception):
    """This program cannot read the manifest: the disk damaged it, or Atoll wrote it wrongly."""


class Segment(NamedTuple):
    """One piece of a composite: an object of the same account, or a range of one.

    Attributes:
        number: the part number of the upload, or the place counted from 1; ascending in a manifest.
        container: the container of the object; empty if the bytes are inline in the manifest.
        write_id: the id that the object must have, so that no other version is read; empty if any
            object with this ETag will do.
        size_bytes: how much it contributes to the composite.
        checksum: the checksum of the object, raw, in the composite's algorithm; empty for none.
        start: first byte used, counted in the object or in the inline bytes.
    """

    number: int
    container: str
    name: str
    write_id: bytes
    size_bytes: int
    etag: str
    checksum: bytes = b""
    start: int = 0

    @property
    def is_inline(self) -> bool:
        """Whether the manifest itself holds the bytes."""
        return not self.container


class Span(NamedTuple):
    """The range of one segment that a range of the composite covers.

    Attributes:
        segment: the segment.
        start: first byte, counted in the segment's object.
        stop: the byte after the last, counted in the segment's object.
    """

    segment: Segment
    start: int
    stop: int


class Manifest:
    """The segments of a composite, in order.

    Args:
        segments: at least one, at most `SEGMENTS_MAX`.
        inline: bytes of segments that have no object.
        note: data that a front door stores with the manifest.

    Attributes:
        segments: as given.
        inline: as given.
        note: as given.
    """

    __slots__ = ("_stops", "inline", "note", "segments", "size_bytes")

    def __init__(self, segments: Sequence[Segment], inline: bytes = b"", note: bytes = b"") -> None:
        invariant(0 < len(segments) <= SEGMENTS_MAX, "a manifest's size", segments=len(segments))
        self.segments = tuple(segments)
        self.inline = inline
        self.note = note
        self._stops = list(accumulate(segment.size_bytes for segment in segments))
        self.size_bytes = self._stops[-1]

    def spans(self, start: int, stop: int) -> Iterator[Span]:
        """Yield the segment ranges that make up the bytes from `start` up to `stop`, in order."""
        place = bisect_right(self._stops, start)
        while start < stop and place < len(self.segments):
            segment = self.segments[place]
            offset = segment.start - (self._stops[place] - segment.size_bytes)
            end = min(stop, self._stops[place])
            if start < end:
                yield Span(segment, start + offset, end + offset)
                start = end
            place += 1

    def part(self, place: int) -> tuple[int, int] | None:
        """Return where a part begins and ends in the composite; None if there is none.

        Args:
            place: from 1. Readers count parts this way, whatever part numbers the upload used.
        """
        segment = self.segment(place)
        if segment is None:
            return None
        stop = self._stops[place - 1]
        return stop - segment.size_bytes, stop

    def segment(self, place: int) -> Segment | None:
        """Return the segment at a place, counted from 1; None if there is none."""
        return self.segments[place - 1] if 1 <= place <= len(self.segments) else None

    def pack(self) -> bytes:
        """Return the stored form."""
        containers = sorted({segment.container for segment in self.segments})
        places = {name: place for place, name in enumerate(containers)}
        common = _common_beginning([segment.name for segment in self.segments])
        rows = [
            (
                segment.number,
                places[segment.container],
                segment.name[len(common) :],
                segment.write_id,
                segment.size_bytes,
                _pack_etag(segment.etag),
                segment.checksum,
                segment.start,
            )
            for segment in self.segments
        ]
        more = (self.inline, self.note) if self.inline or self.note else ()
        head = MAGIC + bytes([VERSION_WITH_INLINE if more else VERSION])
        body: bytes = msgpack.packb((containers, common, rows, *more))
        return head + _checksum(head, body) + body

    @classmethod
    def unpack(cls, data: bytes) -> Manifest:
        """Return the manifest in its stored form.

        Raises:
            ManifestDamagedError: it is no manifest, it is damaged, or its version is unknown.
        """
        head, body_at = data[:_HEAD_SIZE_BYTES], _HEAD_SIZE_BYTES + _CHECKSUM_SIZE_BYTES
        if head[: len(MAGIC)] != MAGIC or len(data) < body_at:
            raise ManifestDamagedError("there is no manifest")
        body = data[body_at:]
        if data[_HEAD_SIZE_BYTES:body_at] != _checksum(head, body):
            raise ManifestDamagedError("the manifest's checksum is another")
        if head[-1] not in (VERSION, VERSION_WITH_INLINE):
            raise ManifestDamagedError(f"manifest version {head[-1]} is unknown")
        containers, common, rows, *more = msgpack.unpackb(body)
        return cls([_unpack_row(containers, common, row) for row in rows], *more)


def _unpack_row(containers: list[str], common: str, row: list[Any]) -> Segment:
    number, place, rest, write_id, size_bytes, etag, checksum, start = row
    text = etag.hex() if isinstance(etag, bytes) else etag
    return Segment(
        number, containers[place], common + rest, write_id, size_bytes, text, checksum, start
    )


def _common_beginning(names: Sequence[str]) -> str:
    least, greatest = min(names), max(names)
    pairs = zip(least, greatest, strict=False)
    return least[: sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))]


def _pack_etag(etag: str) -> bytes | str:
    """Return the ETag as raw bytes if it is an MD5, otherwise unchanged."""
    if len(etag) != _MD5_HEX_LENGTH:
        return etag
    try:
        raw = bytes.fromhex(etag)
    except ValueError:
        return etag
    return raw if raw.hex() == etag else etag


def _checksum(head: bytes, body: bytes) -> bytes:
    return xxhash.xxh3_128_digest(body, xxhash.xxh3_64_intdigest(head))
