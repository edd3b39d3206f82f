"""The quality of service of a volume: its limits as token buckets. No I/O."""

from __future__ import annotations

from dataclasses import fields

from native.volume_limits import Buckets
from storage.volume.model import Limits, Rate


class Throttle(Buckets):
    """Computes how long requests have to wait.

    Attributes:
        is_idle: whether nothing is limited.
    """

    def __init__(self) -> None:
        super().__init__()
        self._known = Limits()
        self.is_idle = True

    def set_limits(self, limits: Limits) -> None:
        """Apply the volume's limits. If they have changed, their buckets start full."""
        if limits is not self._known and limits != self._known:
            self.is_idle = True
            for index, field in enumerate(fields(limits)):
                rate: Rate = getattr(limits, field.name)
                direction, unit = field.name.split("_")
                self.configure(
                    index,
                    rate.per_s,
                    rate.burst or rate.per_s,
                    reads=direction != "write",
                    writes=direction != "read",
                    counts_bytes=unit == "bytes",
                )
                self.is_idle &= not rate.per_s
        self._known = limits
