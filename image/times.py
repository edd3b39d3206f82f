"""Times as the Images API has them."""

from __future__ import annotations

from datetime import UTC, datetime


def iso(seconds: float) -> str:
    """Return a time as "2026-12-24T05:00:00Z"."""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%SZ}"


def earlier(time: str, seconds: float) -> str:
    """Return the time so many seconds before another."""
    return iso(datetime.fromisoformat(time).timestamp() - seconds)
