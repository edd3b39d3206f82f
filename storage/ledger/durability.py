"""Formats the results of `atoll durability` and `atoll fsck` as text."""

from __future__ import annotations

from collections.abc import Mapping

from storage.ledger.copy_count import CopyCounts

_AGES = (("d", 86400), ("h", 3600), ("min", 60))


def durability_lines(
    counts: CopyCounts, reasons: Mapping[int, str], now_s: float | None
) -> list[str]:
    """Return how many failures away from loss the data is.

    Args:
        counts: the counted copies.
        reasons: why a device cannot be read, by its number.
        now_s: seconds since 1970; None if everything was read just now, so that no dates are shown.
    """
    lines = [f"{'FAILURES FROM LOSS':<20}{'OBJECTS':>12}"]
    for distance in sorted({0, *counts.distances}):
        name = f"{distance}  (lost)" if distance == 0 else str(distance)
        lines.append(f"{name:<20}{counts.distances[distance]:>12,}")
    head = f"{'RING':<14}{'PARTITIONS':>11}{'IN USE':>9}{'SHORT':>8}"
    lines += ["", head if now_s is None else f"{head}  OLDEST PROOF"]
    for ring in counts.rings:
        line = f"{ring.name:<14}{ring.partitions:>11}{len(ring.copies):>9}{len(ring.short):>8}"
        lines.append(line if now_s is None else f"{line}  {_oldest(ring.proven_s, now_s)}")
    lines += [
        f"device {number} cannot be read: {reason}" for number, reason in sorted(reasons.items())
    ]
    if counts.open.count:
        lines += ["", f"open segments of volumes: {counts.open.count}"]
    for volume, copies in sorted(counts.open.short.items()):
        fate = f"lack a copy, and have {copies}" if copies else "are lost"
        lines.append(f"volume {volume}: some of its newest writes {fate}")
    if counts.open.unknown:
        lines.append(f"not all open segments of volumes can be counted: {counts.open.unknown}")
    if counts.unreadable:
        lines.append(f"partitions of which no device can be read: {counts.unreadable}")
    lines += ["", f"partitions that lack a copy or fragment: {counts.short}"]
    return lines


def _oldest(proven_s: Mapping[int, int], now_s: float) -> str:
    """Return the age of the oldest verification, and how many partitions were never verified."""
    dates = [at_s for at_s in proven_s.values() if at_s]
    never = len(proven_s) - len(dates)
    parts = [f"{_age(now_s - min(dates))} ago"] if dates else []
    parts += [f"{never} never"] if never else []
    return ", ".join(parts) or "-"


def _age(seconds: float) -> str:
    for unit, size_s in _AGES:
        if seconds >= 2 * size_s:
            return f"{seconds / size_s:.0f} {unit}"
    return f"{max(0.0, seconds):.0f} s"
