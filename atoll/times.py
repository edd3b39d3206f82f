"""Formats and parses ISO 8601 times. All times are in UTC, and numbers count from 1970."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from enum import StrEnum

_EPOCH = datetime.fromtimestamp(0, UTC)


class TimeFormat(StrEnum):
    """The variants of ISO 8601 that OpenStack's APIs use."""

    SECONDS = "%Y-%m-%dT%H:%M:%SZ"
    MICROSECONDS = "%Y-%m-%dT%H:%M:%S.%fZ"
    MICROSECONDS_NO_ZONE = "%Y-%m-%dT%H:%M:%S.%f"


def format_time(time_s: float, time_format: TimeFormat = TimeFormat.SECONDS) -> str:
    """Format a time in seconds, by default as "2026-12-24T08:00:00Z"."""
    return datetime.fromtimestamp(time_s, UTC).strftime(time_format)


def format_time_ms(time_ms: int, time_format: TimeFormat = TimeFormat.SECONDS) -> str:
    """Format a time in milliseconds."""
    return (_EPOCH + timedelta(milliseconds=time_ms)).strftime(time_format)  # floats would round


def parse_datetime(text: str) -> datetime:
    """Parse any ISO 8601 time. A time without a zone is in UTC.

    Raises:
        ValueError: the text is not such a time.
    """
    parsed = datetime.fromisoformat(text)
    return parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)


def parse_time(text: str) -> float:
    """Parse a time as `parse_datetime` does, and return it in seconds."""
    return parse_datetime(text).timestamp()


def parse_time_ms(text: str) -> int:
    """Parse a time as `parse_datetime` does, and return it in milliseconds."""
    return int(parse_time(text) * 1000)


def earlier(text: str, seconds: float) -> str:
    """Return the time some seconds before a formatted time, in the default format."""
    return format_time(parse_time(text) - seconds)
