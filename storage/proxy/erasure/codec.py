"""Encodes segments into pieces and decodes them. Pure; large amounts belong in a thread."""

from __future__ import annotations

from functools import lru_cache

from typing_extensions import Buffer

from native import ReedSolomon

THREAD_SIZE_BYTES_MIN = 256 * 1024
CODES_KNOWN_MAX = 64


@lru_cache(maxsize=CODES_KNOWN_MAX)
def code(data_count: int, parity_count: int) -> ReedSolomon:
    """Return the Reed-Solomon code for k data and m parity pieces."""
    return ReedSolomon(data_count, parity_count)


def encode(segment: bytes, data_count: int, parity_count: int) -> list[Buffer]:
    """Return the pieces of a segment, data first. Data is sliced without copying where possible.

    Args:
        segment: at least one byte.
        data_count: k.
        parity_count: m.
    """
    size = -(-len(segment) // data_count)
    if len(segment) < size * data_count:
        segment = segment.ljust(size * data_count, b"\0")
    view = memoryview(segment)
    data: list[Buffer] = [view[at * size : (at + 1) * size] for at in range(data_count)]
    return [*data, *code(data_count, parity_count).encode(data)]
