"""Decides in which parts an object is sent, without I/O."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import NamedTuple

from storage.proxy.manifest import SEGMENTS_MAX


class PartLimits(NamedTuple):
    """The limits of the other store; by default those of S3 ("Amazon S3 multipart upload limits").

    Attributes:
        part_bytes_min: smallest size of a part, except for the last one.
        part_bytes_max: largest size of a part, or of an object in a single request.
        part_bytes: size of parts if we choose it.
    """

    part_bytes_min: int = 5 * 2**20
    part_bytes_max: int = 5 * 2**30
    part_bytes: int = 64 * 2**20


class Span(NamedTuple):
    """The bytes of an object from `start` up to `stop`."""

    start: int
    stop: int

    @property
    def size_bytes(self) -> int:
        """The number of bytes."""
        return self.stop - self.start


DEFAULT_LIMITS = PartLimits()


def plan_parts(
    size_bytes: int, segments: Sequence[int], limits: PartLimits = DEFAULT_LIMITS
) -> list[Span]:
    """Return the parts in which to send an object; none if a single request is enough.

    A multipart object keeps its parts, so that its entity tag stays the same. If the other store
    would refuse these parts, and a single request is not enough, it is sent in parts of equal size.

    Args:
        segments: sizes of its parts; none for a plain object.
    """
    can_stay = all(limits.part_bytes_min <= size for size in segments[:-1])
    can_stay &= all(0 < size <= limits.part_bytes_max for size in segments)
    if segments and can_stay:
        stops = list(accumulate(segments))
        return [Span(stop - size, stop) for stop, size in zip(stops, segments, strict=True)]
    if size_bytes <= limits.part_bytes_max:
        return []
    step = max(limits.part_bytes, -(-size_bytes // SEGMENTS_MAX))
    return [Span(start, min(start + step, size_bytes)) for start in range(0, size_bytes, step)]
