"""The requests, bytes and latencies of a volume, which native code and Python count alike."""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple

from native._kernels import ffi, lib

LATENCY_BOUNDS_S: Final = tuple((1 << power) / 1e6 for power in range(lib.VOLUME_LATENCIES - 1))


class Operation(IntEnum):
    """The kind of a request. A write with FUA counts as a write and a flush."""

    READ = lib.VOLUME_OP_READ
    WRITE = lib.VOLUME_OP_WRITE
    FLUSH = lib.VOLUME_OP_FLUSH
    TRIM = lib.VOLUME_OP_TRIM


class Totals(NamedTuple):
    """Sums over the successful requests of one kind.

    Attributes:
        histogram: not cumulative; a count for each of `LATENCY_BOUNDS_S`, and one for the rest.
    """

    requests: int
    size_bytes: int
    latency_s: float
    histogram: tuple[int, ...]


class Counters:
    """The counters of one volume."""

    def __init__(self) -> None:
        self.pointer: Any = ffi.new("struct volume_counters *")

    def add(self, operation: Operation, requests: int, size_bytes: int, latency_s: float) -> None:
        """Count requests that each had this latency, and together this size."""
        latency_us = int(latency_s * 1e6)
        lib.volume_count(self.pointer, Operation(operation), requests, size_bytes, latency_us)

    def read(self) -> dict[Operation, Totals]:
        """Return the totals so far."""
        return {operation: _totals(self.pointer.totals[operation]) for operation in Operation}


def _totals(totals: Any) -> Totals:
    histogram = tuple(totals.histogram)
    return Totals(sum(histogram), totals.size_bytes, totals.latency_us / 1e6, histogram)
