"""Encodes segments into pieces and decodes them. Pure; large amounts belong in a thread."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from atoll.buffers import allocate
from native import ReedSolomon
from storage.model.fragments import Layout

CODES_KNOWN_MAX = 64


@lru_cache(maxsize=CODES_KNOWN_MAX)
def code(data_count: int, parity_count: int) -> ReedSolomon:
    """Return the Reed-Solomon code for k data and m parity pieces."""
    return ReedSolomon(data_count, parity_count)


def split(chunks: Sequence[memoryview], layout: Layout) -> list[memoryview]:
    """Return k + m buffers. The first k have the data pieces of some segments; see `add_parity`.

    Args:
        chunks: the bytes of whole segments, or of the last segment, cut anywhere.
        layout: with their total size.
    """
    data_count, piece_bytes, size_bytes = (
        layout.data_count,
        layout.piece_bytes_of(0),
        layout.archive_bytes,
    )
    if len(chunks) == 1 and len(chunks[0]) == data_count * piece_bytes:  # one segment, unpadded
        data = [chunks[0][at : at + piece_bytes] for at in range(0, len(chunks[0]), piece_bytes)]
        return data + [allocate(size_bytes) for _ in range(layout.parity_count)]
    buffers = [allocate(size_bytes) for _ in range(layout.fragment_count)]
    at = 0
    for chunk in (*chunks, memoryview(bytes(data_count * size_bytes - layout.size_bytes))):
        rest = chunk
        while rest:
            piece, offset = divmod(at, piece_bytes)
            segment, number = divmod(piece, data_count)
            start, count = segment * piece_bytes + offset, min(len(rest), piece_bytes - offset)
            buffers[number][start : start + count] = rest[:count]
            rest, at = rest[count:], at + count
    return buffers


def add_parity(buffers: Sequence[memoryview], data_count: int) -> None:
    """Fill the last m buffers with the parity of the first k."""
    parity = buffers[data_count:]
    code(data_count, len(parity)).encode_into(buffers[:data_count], parity)
