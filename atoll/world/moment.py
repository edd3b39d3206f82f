"""A moment on both clocks of a machine, so that the time between two is right whatever was set."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from pathlib import Path

from atoll.world.interface import Clock

_BOOT = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, slots=True)
class Moment:
    """When something happened.

    Attributes:
        wall_ms: physical time since 1970. It may jump in either direction.
        steady_ms: time on the monotonic clock; it can be compared within one boot.
        boot: the machine's boot id; empty if the system has none.
    """

    wall_ms: int
    steady_ms: int
    boot: str


def moment(clock: Clock) -> Moment:
    """Return the present moment."""
    return Moment(clock.wall_ns() // 1_000_000, round(clock.monotonic_s() * 1000), _boot())


@cache
def _boot() -> str:
    try:
        return _BOOT.read_text().strip()
    except OSError:  # not Linux, or hidden from a container
        return ""
