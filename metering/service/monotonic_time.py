"""The time axis on which usage is measured. It never jumps.

The wall clock can be set while a server runs, and the monotonic clock restarts with each boot. The
axis follows the monotonic clock within a boot. Across a reboot it advances as far as the wall clock
did, but never backwards. `Anchor.wall_ms` converts back by the current wall clock, so correcting
the clock corrects the timestamps of later readings.
"""

from __future__ import annotations

from dataclasses import dataclass

from atoll.world import Moment


@dataclass(frozen=True, slots=True)
class Anchor:
    """A moment of the machine's clocks, and the corresponding time on the axis."""

    moment: Moment
    axis_ms: int

    def to_axis(self, moment: Moment) -> int:
        """Convert a moment to the axis. The result is exact within this anchor's boot."""
        if moment.boot == self.moment.boot:
            return self.axis_ms + moment.steady_ms - self.moment.steady_ms
        return self.axis_ms + moment.wall_ms - self.moment.wall_ms

    def follow(self, moment: Moment) -> Anchor:
        """Return the anchor of a later moment, maybe after a restart of the machine."""
        return Anchor(moment, max(self.axis_ms, self.to_axis(moment)))

    def wall_ms(self, axis_ms: int) -> int:
        """Convert a time on the axis to the current wall clock."""
        return axis_ms - self.axis_ms + self.moment.wall_ms

    def from_wall_ms(self, wall_ms: int) -> int:
        """Convert a time of the current wall clock to the axis."""
        return wall_ms - self.moment.wall_ms + self.axis_ms


def first(moment: Moment) -> Anchor:
    """Return the first anchor of a new axis, which starts at the wall clock's time."""
    return Anchor(moment, moment.wall_ms)
