"""The quality of service of a volume: token buckets that can go into debt. No I/O."""

from __future__ import annotations

from dataclasses import fields

from storage.volume.model import Limits, Rate


class Throttle:
    """Tells how long requests have to wait.

    Attributes:
        is_idle: whether there are none.
    """

    def __init__(self, limits: Limits) -> None:
        self.limits = limits
        self.is_idle = not any(getattr(limits, one.name).per_s for one in fields(limits))
        self._full_at: dict[str, float] = {}

    def charge(self, now_s: float, requests: int, size_bytes: int, *, is_write: bool) -> float:
        """Take the tokens of some requests; return in how many seconds they will be there."""
        return max(
            self._charge(f"{direction}_{unit}", amount, now_s)
            for direction in ("total", "write" if is_write else "read")
            for unit, amount in (("iops", requests), ("bytes", size_bytes))
        )

    def debt_s(self, now_s: float) -> float:
        """Return in how many seconds all buckets will be full; no request waits longer."""
        return max([now_s, *self._full_at.values()]) - now_s

    def _charge(self, bucket: str, amount: int, now_s: float) -> float:
        rate: Rate = getattr(self.limits, bucket)
        if not rate.per_s or not amount:
            return 0.0
        full_at = max(self._full_at.get(bucket, now_s), now_s) + amount / rate.per_s
        self._full_at[bucket] = full_at
        return max(0.0, full_at - now_s - (rate.burst or rate.per_s) / rate.per_s)
