"""Token buckets that native code and Python charge alike. They can go into debt."""

from __future__ import annotations

from typing import Any

from native._kernels import ffi, lib


class Buckets:
    """The numbered buckets of one volume."""

    def __init__(self) -> None:
        self._limits: Any = ffi.new("struct volume_limits *")

    def configure(
        self,
        index: int,
        per_s: float,
        burst: float,
        *,
        reads: bool,
        writes: bool,
        counts_bytes: bool,
    ) -> None:
        """Replace a bucket with a full one. A rate of 0 is no limit."""
        burst_s = burst / per_s if per_s else 0
        self._limits.buckets[index] = (per_s, burst_s, 0, reads, writes, counts_bytes)

    def delay_s(self, now_s: float, requests: int, size_bytes: int, *, is_write: bool) -> float:
        """Return in how many seconds the buckets will have the tokens for some requests."""
        return lib.volume_limits_delay(self._limits, now_s, is_write, requests, size_bytes)

    def charge(self, now_s: float, requests: int, size_bytes: int, *, is_write: bool) -> float:
        """Take the tokens for some requests, and return their `delay_s`."""
        delay_s = self.delay_s(now_s, requests, size_bytes, is_write=is_write)
        lib.volume_limits_charge(self._limits, now_s, is_write, requests, size_bytes)
        return delay_s

    def debt_s(self, now_s: float) -> float:
        """Return in how many seconds all buckets will be full; no request waits longer."""
        return float(max(now_s, *(bucket.full_at_s for bucket in self._limits.buckets))) - now_s

    def synchronize(self, now_s: float) -> Any:
        """Set the time from which native code counts on; return the `struct volume_limits *`."""
        lib.volume_limits_set_time(self._limits, now_s)
        return self._limits
