"""One axis of time that never jumps, for all that is counted.

A machine's wall clock can be set while a server runs, and the monotonic clock begins anew with each
boot. The axis follows the monotonic clock within a boot. From one boot to the next it goes on by as
much as the wall clock did, and never back. Where something is shown, `Axis.wall_ms` leads to the
present wall clock, so that a corrected clock corrects what is shown from then on.
"""

from __future__ import annotations

from dataclasses import dataclass

from atoll.world import Moment


@dataclass(frozen=True, slots=True)
class Anchor:
    """A moment whose place on the axis is known.

    Attributes:
        moment: of some boot.
        axis_ms: its place.
    """

    moment: Moment
    axis_ms: int

    def place(self, moment: Moment) -> int:
        """Return the place of another moment; one of this boot is exact."""
        if moment.boot == self.moment.boot:
            return self.axis_ms + moment.steady_ms - self.moment.steady_ms
        return self.axis_ms + moment.wall_ms - self.moment.wall_ms

    def follow(self, moment: Moment) -> Anchor:
        """Return the anchor of a later moment, maybe after a restart of the machine."""
        return Anchor(moment, max(self.axis_ms, self.place(moment)))

    def wall_ms(self, axis_ms: int) -> int:
        """Return when something was, by the wall clock as it goes now."""
        return axis_ms - self.axis_ms + self.moment.wall_ms

    def seen_ms(self, wall_ms: int) -> int:
        """Return the place of a time of the wall clock as it goes now."""
        return wall_ms - self.moment.wall_ms + self.axis_ms


def first(moment: Moment) -> Anchor:
    """Return the beginning of an axis, which shows the wall clock's time."""
    return Anchor(moment, moment.wall_ms)
