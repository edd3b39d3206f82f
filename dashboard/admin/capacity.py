"""Estimates how fast devices fill from a week of free-space samples."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from statistics import linear_regression
from typing import Final

from sqlalchemy import Connection, delete, insert, select

from dashboard.admin.model import samples

HOUR_S: Final = 3600
KEPT_HOURS: Final = 7 * 24
SAMPLES_MIN: Final = 6


def record(connection: Connection, hour: int, free_bytes: Mapping[int, int]) -> None:
    """Record each device's free space and delete expired samples."""
    connection.execute(delete(samples).where(~samples.c.hour.between(hour - KEPT_HOURS, hour - 1)))
    for device, free in free_bytes.items():
        connection.execute(insert(samples).values(hour=hour, device=device, free_bytes=free))


def growth(connection: Connection) -> dict[int, float]:
    """Return the growth in bytes per day of each device that has enough samples."""
    series: dict[int, dict[int, int]] = defaultdict(dict)
    for hour, device, free in connection.execute(select(samples)):
        series[device][hour] = free
    return {
        device: -24 * linear_regression(list(free), list(free.values())).slope
        for device, free in series.items()
        if len(free) >= SAMPLES_MIN
    }
