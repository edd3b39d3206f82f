"""Log lines as entries: parsed, filtered, and formatted for people. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, TypeAlias

import click

from atoll.console import printable
from atoll.errors import OperatorError
from atoll.log import LEVELS, timestamp
from atoll.times import parse_datetime

Entry: TypeAlias = dict[str, Any]

_UNITS_S: Final = {"s": 1, "m": 60, "min": 60, "h": 3600, "d": 86400}
_TEXT_LINE: Final = re.compile(rf"[\d:.]+Z ({'|'.join(LEVELS)}) +(\S+) (.*)")
_COLORS: Final = {"warning": "yellow", "error": "red"}
_HEAD: Final = ("time", "level", "process", "event", "exception")


def parse_lines(lines: Iterable[bytes]) -> Iterator[Entry]:
    """Yield an entry for each line.

    A line that Atoll did not format, such as Python's own report of a crash, counts as an error
    at the time of the line before it.
    """
    time = ""
    for line in lines:
        text = line.decode(errors="replace").rstrip("\r\n")
        try:
            entry = json.loads(text)
        except (ValueError, RecursionError):
            entry = None
        if isinstance(entry, dict) and "event" in entry:
            time = str(entry.get("time", time))
            yield {"level": "info", **entry, "time": time}
        elif match := _TEXT_LINE.fullmatch(text):  # written with log.format = "text"
            yield {"time": "", "level": match[1], "process": match[2], "event": match[3]}
        elif text:
            yield {"time": time, "level": "error", "event": text}


def parse_since(text: str, now_s: float) -> str:
    """Return the log's timestamp for an age such as "10m", or for a local time in ISO 8601.

    Raises:
        OperatorError: it is neither.
    """
    if (match := re.fullmatch(r"(\d{1,9}) ?([a-z]+)", text)) and match[2] in _UNITS_S:
        return timestamp(int(max(now_s - int(match[1]) * _UNITS_S[match[2]], 0) * 1e9))
    try:
        return timestamp(int(max(datetime.fromisoformat(text).timestamp(), 0) * 1000) * 10**6)
    except (ValueError, OverflowError, OSError) as error:
        raise OperatorError(
            f"--since {text!r}: must be an age such as 30s, 10m, 2h or 1d, or a time such as "
            "2026-12-24T08:00"
        ) from error


@dataclass(frozen=True, slots=True, kw_only=True)
class Filter:
    """Selects entries. An empty field selects all.

    Attributes:
        since: the earliest timestamp.
        level: the least level.
        request: a request's id.
    """

    since: str = ""
    level: str = "debug"
    request: str = ""

    def matches(self, entry: Entry) -> bool:
        """Return whether an entry is selected. One without a date is never too old."""
        return (
            (not entry["time"] or entry["time"] >= self.since)
            and LEVELS.get(_level(entry), 0) >= LEVELS[self.level]
            and (not self.request or self._is_of_request(entry))
        )

    def _is_of_request(self, entry: Entry) -> bool:
        return self.request == entry.get("request_id") or self.request in str(entry["event"])


def _level(entry: Entry) -> str:
    """Return an entry's level; that of a request follows from its status."""
    status = entry.get("status")
    if entry["event"] == "request" and isinstance(status, int) and status >= 400:
        return "error" if status >= 500 else "warning"
    return str(entry["level"])


def format_entry(entry: Entry) -> str:
    """Return an entry as one line in local time, followed by its traceback if it has one."""
    time, level = entry["time"], _level(entry)
    with suppress(ValueError, OverflowError):
        time = f"{parse_datetime(time).astimezone():%Y-%m-%d %H:%M:%S}"
    facts = {name: value for name, value in entry.items() if name not in _HEAD and value != ""}
    event = str(entry["event"])
    if event == "request" and {"method", "target", "status"} <= facts.keys():
        event = f"{facts.pop('method')} {facts.pop('target')} {facts.pop('status')}"
    details = " ".join(f"{name}={_as_word(value)}" for name, value in facts.items())
    parts = (
        printable(time),
        click.style(f"{printable(level):7}", fg=_COLORS.get(level)),
        printable(f"{entry.get('process', '-')!s:10}"),
        printable(f"{event}  {details}".rstrip()),
    )
    traceback = str(entry.get("exception", "")).splitlines()
    return "\n".join((" ".join(parts).strip(), *(f"    {printable(one)}" for one in traceback)))


def _as_word(value: object) -> str:
    if isinstance(value, str) and " " not in value:
        return value
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
